//! The part of [`Cluster`] with which a coordinator spreads zones over the members.

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_kernel::Result;

use super::Cluster;
use crate::group::Role;
use crate::leadership::Leadership;
use crate::peers::Connection;
use crate::peers::lanes::Lane;
use crate::placement::Assignment;

/// A member, as the root zone lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// The member's id, which is never reused.
    pub id: u64,
    /// The address at which the other members reach it.
    pub address: String,
    /// Whether it stores Raft logs but no files.
    pub is_witness: bool,
    /// Whether it is being removed.
    pub is_leaving: bool,
    /// Whether it has yet to catch up with the root zone for the first time.
    pub is_joining: bool,
    /// The id of its site, or 0 unless the group spans sites.
    pub site: u64,
}

#[doc(hidden)]
#[nexus_macros::compile_once]
impl Cluster {
    /// Returns this member's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.host.id
    }

    /// Returns the root zone's leader as far as this member knows, which may be this member.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        match &*self.host.root.role.borrow() {
            Role::Nobody => None,
            Role::Leads(_) => Some(self.id()),
            Role::Follows(leader) => Some(leader.id),
        }
    }

    /// Returns the members, in the order in which they joined.
    #[must_use]
    pub fn members(&self) -> Vec<MemberInfo> {
        let cluster = self.host.root.members.borrow();
        Vec::from_iter(cluster.members.iter().map(|it| MemberInfo {
            id: it.id,
            address: it.address.clone(),
            is_witness: it.is_witness,
            is_leaving: it.is_leaving,
            is_joining: it.is_joining(),
            site: it.site,
        }))
    }

    /// Begins to remove the member of `site`, if the group has no leader and this member is the only
    /// other voter. That site must have given its member up for good, and must never evict this one.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this member has stopped.
    pub async fn evict_site(&self, site: u64) -> Result<()> {
        self.host.root.ask(move |group| group.evict(site)).await
    }

    /// Irreversibly stops the zones from following the root zone's members and leader. Every member
    /// must run this version. Returns the remaining members that all zones had at the first call.
    ///
    /// # Errors
    ///
    /// `Conflict` if a member is joining or leaving, `Unavailable` if the term has ended.
    pub async fn begin_placement(&self, root: &Leadership) -> Result<Vec<u64>> {
        self.host.begin_placement(root).await
    }

    /// Returns whether this member knows that placement has begun.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.host.is_placed()
    }

    /// Records in memory where a zone is, or with `None` that it is gone. An older epoch is ignored.
    /// A member that is no holder erases its replica, so `holders` may shrink only after
    /// [`set_replicas`](Self::set_replicas) or [`recover_zone`](Self::recover_zone), in a later epoch.
    pub fn assign(&self, zone: &str, assignment: Option<Assignment>) {
        self.host.assign(zone, assignment);
    }

    /// Records that every zone has been [assigned](Self::assign). The root zone's leader removes no
    /// member until this has been called in its term.
    pub fn assignments_complete(&self) {
        self.host.assignments_complete();
    }

    /// Records how many zones still need a replica from one of the `considered` members. After the first
    /// call, only such a member finishes joining, and only while no zone needs one.
    pub fn note_lacking(&self, zones: usize, considered: Vec<u64>) {
        self.host.root.placement.lock().lacking = Some((zones as u64, considered));
    }

    /// Waits until `member` has nearly all entries of a zone that this member leads.
    ///
    /// # Errors
    ///
    /// `Unavailable` after five seconds.
    pub async fn until_caught_up(&self, zone: &str, member: u64) -> Result<()> {
        self.host
            .replica(zone)
            .await?
            .until(move |group| Ok(group.is_near(member)))
            .await
    }

    /// Works like [`found_zone`](Self::found_zone), but only on `members`, which include this one.
    ///
    /// # Errors
    ///
    /// The errors of `found_zone`, and `Unavailable` if one of the members is not known here.
    pub async fn found_zone_on(&self, zone: &str, epoch: u64, members: &[u64]) -> Result<()> {
        self.host.found_on(zone, epoch, members).await
    }

    /// Becomes the leader of a placed zone, for a term that is independent of the root zone's. The term
    /// ends when this is called again, or when a later assignment's leader takes over.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a later assignment names another leader, or after 15 seconds without a quorum
    /// that has the zone's data.
    pub async fn lead_zone(&self, zone: &str) -> Result<Leadership> {
        self.host.lead_zone(zone, true).await
    }

    /// Makes exactly `members` the voters of a zone that this member is assigned to lead. Afterwards the
    /// other members may erase their copies. The call can be cancelled and repeated.
    ///
    /// # Errors
    ///
    /// `Conflict` if the zone has seen a later epoch. `Unavailable` if a new member is unreachable,
    /// if the reachable `members` are no majority, or if another member takes over.
    pub async fn set_replicas(&self, zone: &str, epoch: u64, members: &[u64]) -> Result<()> {
        self.host.set_replicas(zone, epoch, members).await
    }

    /// Makes this member the only voter of a zone that has permanently lost its quorum, and skips
    /// [revisions](crate::REVISIONS_LEFT_OUT). Changes that only other replicas have are lost.
    ///
    /// # Errors
    ///
    /// `Conflict` if this member has no data of the zone, or if the zone has seen a later epoch.
    pub async fn recover_zone(&self, zone: &str, epoch: u64) -> Result<()> {
        self.host.recover(zone, epoch).await
    }

    /// Returns the zones whose replica on this member is being rebuilt.
    #[must_use]
    pub fn damaged_zones(&self) -> Vec<String> {
        self.host.root.placement.lock().damaged_zones()
    }

    /// Opens a stream to a member. A `Members` stream ends when the key of either end is revoked.
    ///
    /// # Errors
    ///
    /// `Unavailable` within two seconds, with the fact `refused` if nothing listens at the member's
    /// address. `Unsupported` for a `Members` stream to an older version.
    pub async fn connect(&self, member: u64, lane: Lane) -> Result<Box<dyn Connection>> {
        self.lanes.connect(member, lane).await
    }

    /// Returns the streams that members open to this one. From now on they include the tunnels that
    /// [`clients`](Self::clients) would return, whatever this member's role.
    #[must_use]
    pub fn connections(&self) -> BoxStream<'static, (Lane, Box<dyn Connection>)> {
        let mut accepted = self.lanes.open();
        stream::poll_fn(move |context| accepted.poll_recv(context)).boxed()
    }
}
