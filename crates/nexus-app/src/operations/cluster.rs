//! Handlers for the operations on a cluster's members and on the placement of its zones.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    DrainNode, GetCluster, GetPlacement, InviteNode, MoveZone, NodeInvitation, ROOT_ZONE,
    RemoveNode, RotateClusterKeys, TransferLeadership,
};
use nexus_kernel::{Error, Result};

use super::Table;
use crate::audit::note_wait;
use crate::errors::offered;
use crate::local::Call;
use crate::{ClusterAdmin, ClusterChange, ServedZone, Zones};

const VALID_SECONDS: u64 = 3600;
const VALID_SECONDS_MAX: u64 = 24 * 3600;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, _: GetCluster| async move { cluster(&call).await?.status().await });
    table.serve(|call, request: InviteNode| async move {
        let (cluster, seconds) = (
            cluster(&call).await?,
            request.valid_seconds.unwrap_or(VALID_SECONDS),
        );
        if !(1..=VALID_SECONDS_MAX).contains(&seconds) {
            let message = "an invitation must be valid for between a second and a day";
            return Err(Error::invalid(message).with("valid_seconds", seconds));
        }
        let token = cluster.invite(Duration::from_secs(seconds)).await?;
        let actor = call.context().principal.actor();
        tracing::info!(actor, seconds, "created an invitation to the cluster");
        Ok(NodeInvitation { token })
    });
    table.serve(|call, it: RemoveNode| change(call, ClusterChange::Remove(it.node)));
    table.serve(|call, it: TransferLeadership| change(call, ClusterChange::Transfer(it.node)));
    table.serve(|call, it: DrainNode| change(call, ClusterChange::Drain(it.node)));
    table.serve(|call, _: RotateClusterKeys| change(call, ClusterChange::RotateKeys));
    table.serve(|call, _: GetPlacement| async move {
        Ok(permitted(&call).await?.1.coordinator()?.placement())
    });
    table.serve(|call, request: MoveZone| async move {
        let (root, zones) = permitted(&call).await?;
        let (coordinator, actor) = (zones.coordinator()?, call.context().principal.actor());
        if request.name == ROOT_ZONE {
            return Err(Error::invalid(
                "the root zone is on every node; to change its leader, use `nexus cluster transfer`, \
                 or on a database, restart that leader",
            ));
        }
        tracing::info!(actor, ?request, "the move of a zone was requested");
        note_wait(true);
        root.until_closing(coordinator.move_zone(request)).await
    });
}

async fn change(call: Call, change: ClusterChange) -> Result<nexus_api::ClusterInfo> {
    let (cluster, actor) = (cluster(&call).await?, call.context().principal.actor());
    tracing::info!(actor, ?change, "a change to the cluster was requested");
    note_wait(true);
    // The change may end the term in which this request is served.
    nexus_services::task::run_to_completion(async move {
        cluster.change(change).await?;
        cluster.status().await
    })
    .await
}

/// Returns the zones, if the caller may administer the cluster.
async fn permitted(call: &Call) -> Result<(ServedZone, Arc<Zones>)> {
    let (root, zones) = call.zone()?.zones()?;
    let permitted = zones.entries().permit_life_cycle(call.context()).await;
    permitted.map_err(|_| {
        Error::denied(
            "only administrators of the root zone may manage the cluster, and agents never may; \
             use such a key, without --zone",
        )
    })?;
    Ok((root, zones))
}

async fn cluster(call: &Call) -> Result<Arc<dyn ClusterAdmin>> {
    offered(
        permitted(call).await?.0.services.cluster.clone(),
        "this node is not a member of a cluster; create one with `nexus-node cluster init`, or \
         set `cluster.address` on nodes that share a database",
    )
}
