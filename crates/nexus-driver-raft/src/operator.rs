//! [`Operator`], a client that inspects and administers a running cluster with the credentials of
//! one of its members.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::Entropy;
use tokio::time::{Instant, sleep, timeout};

use crate::config::{ELECTION_TICKS, TICK};
use crate::credentials::Credentials;
use crate::disk::ROOT;
use crate::error::answer;
use crate::peers::{Dialer, Peer};
use crate::trust::Trust;
use crate::wire::{self, Finding, Membership, NodeId, Nothing, Rotation, Status, ZoneId, shown};

/// How long to look for the leader. `ANSWER_WITHIN` is the timeout for each member's response.
const PATIENCE: Duration = Duration::from_secs(15);
const ANSWER_WITHIN: Duration = Duration::from_secs(7);
/// How long a drain waits for the next zone to get another leader.
const DRAIN_PATIENCE: Duration = Duration::from_secs(30);

/// The status of a cluster, as reported by the leader or, if there is none, by the local member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The leader's id. If there is no leader, the members' replication progress is unknown.
    pub leader: Option<String>,
    /// The Raft term, which increases with each election.
    pub term: u64,
    /// The index of the last entry that is known to be committed.
    pub committed: u64,
    /// The members, in the order in which they joined.
    pub members: Vec<MemberStatus>,
    /// The number of zones that have not yet applied a membership change.
    pub zones_behind: u64,
}

/// The status of one cluster member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member's id, which is never reused.
    pub id: String,
    /// The address at which the other members reach this member.
    pub address: String,
    /// Whether the member is a voter. A new member is a learner until it has caught up.
    pub votes: bool,
    /// Whether the member has caught up, but does not vote because the root zone has nine voters.
    pub is_spare: bool,
    /// The number of placed zones that would lose their quorum if the member stopped.
    pub needed_by_zones: u64,
    /// Whether the member is being removed.
    pub is_leaving: bool,
    /// Whether the member is a witness, which stores the Raft log but no files.
    pub is_witness: bool,
    /// Whether the member is drained, as far as the leader knows.
    pub is_drained: bool,
    /// Whether the leader has heard from the member in the last half second. If there is no leader,
    /// whether the member responded to the status request.
    pub answers: bool,
    /// The number of committed root zone entries that the member lacks.
    pub behind: u64,
    /// The ids of the zones whose replica on the member is damaged and is being rebuilt.
    pub damaged_zones: Vec<String>,
    /// Whether the member has a key of its own that is newer than the last rotation.
    pub has_current_key: bool,
    /// The id of the member's site, or 0 unless the group spans sites.
    #[doc(hidden)]
    pub site: u64,
}

/// The result of a consistency check of one zone on one member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Checked {
    /// The member's address in the cluster.
    pub address: String,
    /// The reason why the member could not be checked, if it could not.
    pub failure: Option<String>,
    /// The checksum of all rows, taken at the same log entry on every member.
    pub checksum: Vec<u8>,
    /// The number of blobs that were read.
    pub blobs: u64,
    /// The number of damaged or missing blobs that were repaired from another member.
    pub mended: u64,
    /// The number of damaged blobs of which no reachable member has an intact copy.
    pub lost: u64,
    /// Whether the member was stopped permanently because its rows differ from those of the
    /// majority.
    pub is_quarantined: bool,
}

impl From<Finding> for Checked {
    fn from(found: Finding) -> Self {
        Self {
            address: found.member.unwrap_or_default().address,
            failure: found.failure,
            checksum: found.checksum.into(),
            blobs: found.blobs,
            mended: found.mended,
            lost: found.lost,
            is_quarantined: found.is_quarantined,
        }
    }
}

/// An administrative client for a cluster. Every call returns `Unavailable` if the member whose
/// credentials it uses is not running.
pub struct Operator {
    credentials: Credentials,
    dialer: Dialer,
}

#[nexus_macros::compile_once]
impl Operator {
    /// # Errors
    ///
    /// `Corrupt` if the credentials are unusable.
    pub fn new(credentials: Credentials) -> Result<Self> {
        Ok(Self {
            dialer: Dialer::new(
                credentials.client()?,
                Trust::of_keys(credentials.as_member()?.keys),
            ),
            credentials,
        })
    }

    async fn status_at(&self, address: &str, id: u64) -> Result<Status> {
        let mut peer = self.dialer.peer(address, Some(id));
        answered(peer.get_status(Nothing {})).await
    }

    async fn own_status(&self) -> Result<Status> {
        let own = &self.credentials.0;
        let status = self
            .status_at(&own.address, own.id)
            .await
            .map_err(|cause| {
                Error::unavailable(
                    "this node is not responding; start it, or run the command on another \
                 member's machine",
                )
                .with("address", &own.address)
                .with("cause", cause)
            })?;
        self.dialer.trust.learn(Membership {
            members: members_of(&status).cloned().collect(),
            ..Membership::default()
        });
        Ok(status)
    }

    /// # Errors
    ///
    /// `Unavailable` if the local member is not running.
    pub async fn status(&self) -> Result<ClusterStatus> {
        let mut status = self.own_status().await?;
        let leader = members_of(&status).find(|member| member.id == status.leader);
        if let Some(leader) = leader.cloned()
            && let Ok(theirs) = self.status_at(&leader.address, leader.id).await
        {
            status = theirs;
        }
        let members = status
            .members
            .iter()
            .map(|one| self.member_status(&status, one));
        let members = futures::future::join_all(members.collect::<Vec<_>>()).await;
        Ok(ClusterStatus {
            leader: (status.leader == status.id).then(|| shown(status.id)),
            term: status.term,
            committed: status.commit,
            members,
            zones_behind: status.zones_behind,
        })
    }

    async fn member_status(&self, status: &Status, one: &wire::MemberStatus) -> MemberStatus {
        let (member, is_from_leader) = (
            one.member.clone().unwrap_or_default(),
            status.leader == status.id,
        );
        // A follower hears only from the leader, and the leader is not told of damaged replicas.
        let own = match !is_from_leader || one.answers && (one.declines || status.is_placed) {
            true => self.status_at(&member.address, member.id).await.ok(),
            false => None,
        };
        let answers = own.is_some() || is_from_leader && one.answers;
        let damaged_zones = own.map(|own| own.damaged).unwrap_or_default();
        MemberStatus {
            id: shown(member.id),
            address: member.address,
            votes: member.votes,
            site: member.site,
            is_spare: member.is_spare,
            needed_by_zones: one.needed_by_zones,
            is_leaving: member.is_leaving,
            is_witness: member.is_witness,
            is_drained: one.declines
                && !member.is_witness
                && (status.is_placed || damaged_zones.is_empty()),
            answers,
            behind: status.commit.saturating_sub(one.matched),
            damaged_zones,
            has_current_key: member.keys.len() == 1 && member.rotation >= status.rotation,
        }
    }

    /// Makes all members begin to replace their keys. This includes the key of this `Operator`, so
    /// create another from the new credentials to see [when they have finished](MemberStatus::has_current_key).
    ///
    /// # Errors
    ///
    /// `Conflict` if a member is unreachable or runs an older version.
    pub async fn rotate_keys(&self) -> Result<()> {
        let status = self.own_status().await?;
        let rotation = Rotation {
            number: status.rotation + 1,
        };
        self.ask_leader(&status, move |mut peer| async move {
            peer.rotate_keys(rotation).await
        })
        .await
        .map(drop)
    }

    async fn ask_leader<T, F>(&self, status: &Status, call: impl Fn(Peer) -> F) -> Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        with_the_leader(&addresses(status), |at| call(self.dialer.peer(at, None))).await
    }

    /// Returns a token with which one node may [join](crate::join) the cluster before `until`.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the local member is not running.
    pub async fn invite(&self, until: Timestamp, entropy: &dyn Entropy) -> Result<String> {
        self.invite_with(until, entropy.id().to_be_bytes().into())
            .await
    }

    pub(crate) async fn invite_with(&self, until: Timestamp, nonce: Vec<u8>) -> Result<String> {
        let addresses = addresses(&self.own_status().await?);
        self.credentials
            .invite(addresses, &self.dialer.trust, until, nonce.into())
    }

    /// Permanently removes a member, given its id or address.
    ///
    /// # Errors
    ///
    /// `NotFound` if the node is not a member, `Conflict` if the remaining reachable voters would
    /// not form a quorum.
    pub async fn remove(&self, node: &str) -> Result<()> {
        let status = self.own_status().await?;
        let id = find(&status, node)?;
        let mut behind = 0;
        loop {
            let remove = move |mut peer: Peer| async move { peer.remove(id).await };
            let Err(error) = self.ask_leader(&status, remove).await else {
                return Ok(());
            };
            // A member that has removed itself can no longer be told so in any other way.
            if id.id == self.credentials.0.id && error.kind() == Kind::PermissionDenied {
                return Ok(());
            }
            // With many zones, removal outlasts the timeout. Keep waiting while it makes progress.
            let now = self.status().await.map_or(0, |status| status.zones_behind);
            if error.kind() != Kind::Unavailable || now == 0 {
                return Err(error);
            }
            if now == std::mem::replace(&mut behind, now) {
                let message = "zones are still moving off the member, which is removed once they all \
                     have; keep it running, and see `nexus zones placement`";
                return Err(match status.is_placed {
                    true => Error::unavailable(message).with("zones", now),
                    false => error,
                });
            }
        }
    }

    /// Drains a member until it is restarted: it transfers leadership, leads only when no other
    /// member can, and refuses new clients. Returns once it leads no zone.
    ///
    /// # Errors
    ///
    /// `NotFound` if the node is not a member, `Conflict` if the cluster could not operate without
    /// it, `Unavailable` if some of its zones get no other leader.
    pub async fn drain(&self, node: &str) -> Result<()> {
        let id = find(&self.own_status().await?, node)?.id;
        // The leader needs this long to notice a member that has just stopped.
        sleep(TICK * (ELECTION_TICKS as u32 + 2)).await;
        let (drained, others): (Vec<_>, Vec<_>) = self
            .status()
            .await?
            .members
            .into_iter()
            .partition(|member| member.id == shown(id));
        let voters = drained
            .iter()
            .chain(&others)
            .filter(|member| member.votes)
            .count();
        let left = others
            .iter()
            .filter(|member| member.votes && member.answers && !member.is_drained)
            .filter(|member| member.damaged_zones.is_empty())
            .collect::<Vec<_>>();
        if left.len() <= voters / 2 || left.iter().all(|member| member.is_witness) {
            return Err(Error::conflict(
                "the cluster cannot operate without this node; first start the stopped \
                 members, or restart the drained ones",
            ));
        }
        for member in drained {
            if let zones @ 1.. = member.needed_by_zones {
                let message = "some zones would lose their quorum without this node; first start their \
                     other replicas or move them, see `nexus zones placement`";
                return Err(Error::conflict(message).with("zones", zones));
            }
            answered(
                self.dialer
                    .peer(&member.address, Some(id))
                    .drain(Nothing {}),
            )
            .await?;
            self.until_leading_nothing(&member.address, id).await?;
        }
        Ok(())
    }

    async fn until_leading_nothing(&self, address: &str, id: u64) -> Result<()> {
        let mut peer = self.dialer.peer(address, Some(id));
        let (mut fewest, mut since) = (u64::MAX, Instant::now());
        while since.elapsed() < DRAIN_PATIENCE {
            match answered(peer.get_status(Nothing {})).await?.zones_led {
                0 => return Ok(()),
                led if led < fewest => (fewest, since) = (led, Instant::now()),
                _ => {}
            }
            sleep(Duration::from_millis(100)).await;
        }
        let message = "the member is drained but still leads zones; find them with `nexus zones \
             placement`, and start their other replicas or move them with `nexus zones move`";
        Err(Error::unavailable(message).with("zones", fewest))
    }

    /// Returns the ids of all zones, with the root zone first.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the local member is not running or no leader can be reached.
    pub async fn zones(&self) -> Result<Vec<String>> {
        let list = |mut peer: Peer| async move { peer.list_zones(Nothing {}).await };
        let listing = self.ask_leader(&self.own_status().await?, list).await?;
        Ok([ROOT.to_owned()].into_iter().chain(listing.zones).collect())
    }

    /// Runs a consistency check of a zone. Each member verifies and repairs its blobs, the members'
    /// rows are compared, and a member whose rows differ from the majority is quarantined.
    ///
    /// # Errors
    ///
    /// `Unavailable` if there is no leader, or if the leader changes during the check.
    pub async fn check(&self, zone: &str) -> Result<Vec<Checked>> {
        let (mut status, end) = (self.own_status().await?, Instant::now() + PATIENCE);
        while status.leader == raft::INVALID_ID && Instant::now() < end {
            sleep(Duration::from_millis(100)).await;
            status = self.own_status().await?;
        }
        let mut leader = self.dialer.peer(&addresses(&status)[0], None);
        let found = answer(leader.check_zone(ZoneId { id: zone.into() }).await)?;
        Ok(found.findings.into_iter().map(Checked::from).collect())
    }

    /// Transfers leadership to a member, given its id or address.
    ///
    /// # Errors
    ///
    /// `NotFound` if the node is not a member, `Conflict` if it is not a reachable voter.
    pub async fn transfer(&self, node: &str) -> Result<()> {
        let status = self.own_status().await?;
        let id = find(&status, node)?;
        self.ask_leader(
            &status,
            move |mut peer| async move { peer.transfer(id).await },
        )
        .await
        .map(drop)
    }
}

fn members_of(status: &Status) -> impl Iterator<Item = &wire::Member> {
    status.members.iter().filter_map(|one| one.member.as_ref())
}

/// Returns the members' addresses, with the leader's first.
fn addresses(status: &Status) -> Vec<String> {
    let mut members: Vec<_> = members_of(status).cloned().collect();
    members.sort_by_key(|member| member.id != status.leader);
    members.into_iter().map(|member| member.address).collect()
}

fn find(status: &Status, node: &str) -> Result<NodeId> {
    members_of(status)
        .find(|member| member.address == node || shown(member.id).eq_ignore_ascii_case(node))
        .map(|member| NodeId { id: member.id })
        .ok_or_else(|| {
            Error::not_found(
                "no member has this id or address; `nexus-node cluster status` lists them",
            )
            .with("node", node.escape_debug())
        })
}

async fn answered<T>(
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T> {
    let answered = timeout(ANSWER_WITHIN, call).await;
    answer(answered.map_err(|_| Error::unavailable("the request timed out"))?)
}

/// Tries `call` on each address in turn until it reaches the leader. The call must be idempotent.
pub(crate) async fn with_the_leader<
    T,
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
>(
    addresses: &[String],
    call: impl Fn(&str) -> F,
) -> Result<T> {
    let end = Instant::now() + PATIENCE;
    loop {
        let mut failed = Error::unavailable(
            "cannot reach the cluster's leader; run `nexus-node cluster status` on a member",
        );
        for address in addresses {
            match answered(call(address)).await {
                Err(error) if error.kind() == Kind::Unavailable => {
                    failed = failed.with("node", format_args!("{address}: {error}"));
                }
                answer => return answer,
            }
        }
        if Instant::now() >= end {
            return Err(failed);
        }
        sleep(Duration::from_millis(100)).await;
    }
}
