//! Decides which requests a follower [relays](Itinerary::relayed).

use nexus_api::NextTask;
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;

use super::{Route, Router};
use crate::mounts::itinerary::Itinerary;
use crate::records::Target;

#[compile_once]
impl Router {
    /// Declines a request unless all of it belongs to one mounted zone of this cluster.
    pub(super) async fn prepare_relay(
        &self,
        caller: &Caller,
        request: &mut AnyRequest,
    ) -> Result<()> {
        // A wait for a task could outlast this copy of the zone, which then misses revocations.
        let is_eligible = request.policy.at_mount.crosses()
            && request.get::<NextTask>().is_none()
            && request.parts().resource.is_none();
        if !is_eligible {
            return Err(Itinerary::decline());
        }
        match self.preview_route(caller, request).await {
            Ok(Route::Through(point)) if matches!(point.mount.target, Target::Zone(_)) => {}
            _ => return Err(Itinerary::decline()),
        }
        // A sync reaches only the mounts at which the leader has counted relaxed changes.
        if let Some(durability) = request.parts().durability {
            *durability = Durability::Sync;
        }
        Ok(())
    }

    /// Finds the route of a request without making its paths relative.
    async fn preview_route(&self, caller: &Caller, request: &mut AnyRequest) -> Result<Route> {
        let who = &caller.context;
        if let Some(first) = caller.via.first() {
            return self.space.point(who, *first).await.map(Route::Through);
        }
        self.descend_keys(who, request).await?;
        let originals = Vec::from_iter(
            request
                .parts()
                .paths
                .into_iter()
                .map(|(path, _)| path.clone()),
        );
        let route = self.locate(who, request).await;
        for ((path, _), original) in request.parts().paths.into_iter().zip(originals) {
            *path = original;
        }
        route
    }
}
