//! The first decision about every request: which tree its caller sees.

use std::sync::Arc;

use nexus_api::{ErasePath, EraseReport, TRASH_DIRECTORY, Undo};
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_kernel::Error;

use crate::mounts::root_space::RootSpace;
use crate::mounts::router::Router;
use crate::mounts::splitting::Narrowing;
use crate::site::Site;
use crate::transactions;

impl Dispatcher for Site {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        if self.state.is_for_leader(&request) {
            return Box::pin(self.forward_to_leader(caller, request));
        }
        if let Some(guest) = caller.context.principal.guest() {
            return Box::pin(self.serve_guest(caller, guest, request));
        }
        if let Some(table) = self.state.root_of(&caller.context) {
            let router = Router::new(Arc::new(RootSpace::new(self.clone(), table)));
            return Box::pin(async move { router.route(caller, request).await });
        }
        if request.path_within(TRASH_DIRECTORY).is_some() {
            return Box::pin(self.serve_trash(caller, request));
        }
        self.serve_tree(caller, request)
    }
}

impl Site {
    /// Serves a request with the paths of this zone. A zone without mounts allocates nothing here.
    pub(crate) fn serve_tree<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRequest,
    ) -> Answering<'a> {
        let (narrowing, erases) = (
            Narrowing::of(&request),
            request.get::<ErasePath>().is_some(),
        );
        if !self.state.has_mounts()
            && caller.via.is_empty()
            && narrowing.is_none()
            && !erases
            && (request.get::<Undo>().is_none() || self.state.roots.all().is_empty())
            && !transactions::is_from_coordinator(&request)
        {
            return self.own.dispatch(caller, request);
        }
        Box::pin(async move {
            let router = Router::new(Arc::new(self.clone()));
            let mut answer = router.route(caller, request).await?;
            if let Some(report) = answer.get_mut::<EraseReport>() {
                for (parent, _) in self.split_from().await.map_err(Error::outcome_unknown)? {
                    report.out_of_reach.push(format!(
                        "The history from before this zone was split off is in the zone {parent}; erase the path that the files had there."
                    ));
                }
            }
            if let Some(narrowing) = narrowing {
                self.narrow_history(&caller.context, narrowing).await?;
            }
            if self.state.zone.mount_points().take_removal() {
                self.release_removed_mounts().await;
            }
            Ok(answer)
        })
    }
}
