//! The interface to the driver that runs the Raft groups of zones that span sites.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::CopyStatus;
use nexus_federation::mechanisms::SiteId;
use nexus_kernel::Result;
use nexus_services::zones::ListedZone;
use serde::{Deserialize, Serialize};
use tokio::io::DuplexStream;

/// The groups of one node. A zone must be closed while it is founded, joined or detached, and each
/// of these can be repeated until the list of zones records it.
#[async_trait]
pub trait SiteGroups: Send + Sync + 'static {
    /// Checks that the node's settings allow a group.
    async fn check_node(&self) -> Result<()> {
        Ok(())
    }

    /// Fails unless the zone's own bucket, or else the node's, responds within a few seconds.
    async fn check_bucket(&self, _zone: &ListedZone) -> Result<()> {
        Ok(())
    }

    /// Checks that the node's settings and the zone's stores allow a group.
    async fn check(&self, zone: &ListedZone) -> Result<()>;

    /// Prepares a group whose only member is this site, with the zone's present data.
    async fn found(&self, zone: &ListedZone, site: SiteId) -> Result<()>;

    /// Joins a group, and then discards the zone's present data.
    async fn join(&self, zone: &ListedZone, token: &str, is_witness: bool) -> Result<()>;

    /// Stops this site's member for good, and leaves its data as the stores of an ordinary zone.
    async fn detach(&self, zone: &ListedZone) -> Result<()>;

    /// Returns this site's member, after starting it if necessary, or the reason why it has stopped.
    async fn member(&self, zone: &ListedZone) -> Result<Arc<dyn SiteMember>>;

    /// In a cluster or on a database, returns whether this node has the replica with this id, even if
    /// it has been detached.
    fn has_copy(&self, id: &str) -> bool;

    /// Returns the ids of all such replicas.
    fn stored(&self) -> Vec<String>;

    /// Stops the member of the replica with this id, and deletes its folder.
    async fn discard(&self, id: &str) -> Result<()>;

    /// Waits for a connection from another site, and returns it with the name of its zone.
    async fn accept(&self) -> Option<(String, DuplexStream)>;

    /// Stops all members for a shutdown, and closes their stores.
    async fn close(&self);
}

/// This site's running member of one group.
#[async_trait]
pub trait SiteMember: Send + Sync + 'static {
    /// Returns the leader, if this member is in contact with one. It may be this site.
    fn leader(&self) -> Option<SiteId>;

    /// Returns whether this member has caught up and votes.
    fn votes(&self) -> bool;

    /// Returns whether the stores with which the zone was last opened are still valid.
    fn is_current(&self) -> bool;

    /// Returns a connection to the leader, which ends when that site no longer leads.
    fn connect(self: Arc<Self>) -> DuplexStream;

    /// Returns the token with which a site may join.
    async fn invite(&self, site: SiteId) -> Result<String>;

    /// Removes a site, if it is a member.
    async fn remove(&self, site: SiteId) -> Result<()>;

    /// Begins to remove a site without a quorum, if it is the only other voter and there is no leader.
    /// That site must have given up its member.
    async fn evict(&self, site: SiteId) -> Result<()>;

    /// Describes the members, each named by its address.
    async fn copies(&self) -> Result<Vec<(SiteId, CopyStatus)>>;
}

/// What the leader of a cluster's root zone asks of the member that holds a zone's replica.
#[derive(Serialize, Deserialize)]
pub(crate) enum HolderCall {
    /// The payload is a message from this site.
    Answer(SiteId),
    Remove(SiteId),
    CatchUp,
    AwaitVote,
    Status,
    /// On a database, the payload is the staged zone, and the response is not empty if it was filled.
    Return,
    /// The payload is the zone's id. The response is empty if the member has that replica.
    LacksCopy,
    /// The payload is the zone's id.
    Evict(SiteId),
}
