//! Handlers for the operations on a cluster's membership.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    DrainNode, GetCluster, InviteNode, NodeInvitation, RemoveNode, RotateClusterKeys,
    TransferLeadership,
};
use nexus_kernel::{Error, Result};

use super::Table;
use crate::app::offered;
use crate::audit::note_wait;
use crate::local::Call;
use crate::{ClusterAdmin, ClusterChange};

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

/// Returns the cluster, if the caller may administer it.
async fn cluster(call: &Call) -> Result<Arc<dyn ClusterAdmin>> {
    let (root, zones) = call.zone()?.zones()?;
    let permitted = zones.entries().permit_life_cycle(call.context()).await;
    permitted.map_err(|_| {
        Error::denied(
            "only administrators of the root zone may manage the cluster, and agents never may; \
             use such a key, without --zone",
        )
    })?;
    offered(
        root.services.cluster.clone(),
        "this node is not a member of a cluster; create one with `nexus-node cluster init`",
    )
}
