//! Asking and changing a running cluster, with the credentials of one of its members.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::Entropy;
use tokio::time::{Instant, sleep, timeout};

use crate::credentials::Credentials;
use crate::disk::ROOT;
use crate::error::answer;
use crate::peers::Dialer;
use crate::wire::{Finding, NodeId, Nothing, Status, ZoneId, shown};

/// How long the leader is looked for, and how long each node has to answer.
const PATIENCE: Duration = Duration::from_secs(15);
const ANSWER_WITHIN: Duration = Duration::from_secs(7);

/// A cluster as one of its nodes sees it: the leader, if there is one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The leader's id. Without one, it is not known how far the members are.
    pub leader: Option<String>,
    /// Grows with each election.
    pub term: u64,
    /// The last entry that is known to be committed.
    pub committed: u64,
    /// In the order in which they joined.
    pub members: Vec<MemberStatus>,
    /// How many zones have yet to follow a change of the members.
    pub zones_behind: u64,
}

/// One node of a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Never used again.
    pub id: String,
    /// Where the others reach it.
    pub address: String,
    /// False until it has caught up.
    pub votes: bool,
    /// It is being removed.
    pub is_leaving: bool,
    /// It keeps the log, and no files.
    pub is_witness: bool,
    /// As the leader knows it.
    pub is_drained: bool,
    /// Whether the leader has heard of it within half a second; without a leader, whether it answers who asks.
    pub answers: bool,
    /// How many committed entries of the root zone it lacks.
    pub behind: u64,
}

/// What a check has found of one zone on one node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Checked {
    /// Where the others reach the node.
    pub address: String,
    /// Why it was not checked.
    pub failure: Option<String>,
    /// Of all its rows, as of the same entry on each node.
    pub checksum: Vec<u8>,
    /// How many blobs were read.
    pub blobs: u64,
    /// How many were damaged or missing, and came from another node.
    pub mended: u64,
    /// How many are damaged, and whole on no node that answers.
    pub lost: u64,
    /// Its rows differ from those of most nodes, so it has stopped for good.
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

/// All of its calls answer `Unavailable` if the member whose credentials it has does not run.
pub struct Operator {
    credentials: Credentials,
    dialer: Dialer,
}

impl Operator {
    /// # Errors
    ///
    /// `Corrupt` for credentials that cannot be used.
    pub fn new(credentials: Credentials) -> Result<Self> {
        Ok(Self {
            dialer: Dialer::new(credentials.client()?),
            credentials,
        })
    }

    async fn status_at(&self, address: &str, id: u64) -> Result<Status> {
        let mut peer = self.dialer.peer(address, Some(id));
        answered(peer.get_status(Nothing {})).await
    }

    async fn own_status(&self) -> Result<Status> {
        let own = &self.credentials.0;
        self.status_at(&own.address, own.id).await.map_err(|cause| {
            Error::unavailable(
                "this node does not answer; start it, or ask on the machine of another",
            )
            .with("address", &own.address)
            .with("cause", cause)
        })
    }

    /// # Errors
    ///
    /// See the type.
    pub async fn status(&self) -> Result<ClusterStatus> {
        let mut status = self.own_status().await?;
        let leader = status
            .members
            .iter()
            .filter_map(|one| one.member.clone())
            .find(|member| member.id == status.leader);
        if let Some(leader) = leader
            && let Ok(theirs) = self.status_at(&leader.address, leader.id).await
        {
            status = theirs;
        }
        if status.leader != status.id {
            // A follower hears only from a leader.
            let answers = status.members.iter_mut().map(async |one| {
                if let Some(member) = &one.member {
                    one.answers = self.status_at(&member.address, member.id).await.is_ok();
                }
            });
            futures::future::join_all(answers).await;
        }
        let members = status.members.iter().filter_map(|one| {
            let member = one.member.clone()?;
            let behind = status.commit.saturating_sub(one.matched);
            Some(MemberStatus {
                id: shown(member.id),
                address: member.address,
                votes: member.votes,
                is_leaving: member.is_leaving,
                is_witness: member.is_witness,
                is_drained: one.declines && !member.is_witness,
                answers: one.answers,
                behind,
            })
        });
        Ok(ClusterStatus {
            leader: (status.leader == status.id).then(|| shown(status.id)),
            term: status.term,
            committed: status.commit,
            members: members.collect(),
            zones_behind: status.zones_behind,
        })
    }

    /// A token with which one node may [join](crate::join), until then.
    ///
    /// # Errors
    ///
    /// See the type.
    pub async fn invite(&self, until: Timestamp, entropy: &dyn Entropy) -> Result<String> {
        Ok(self
            .credentials
            .invite(addresses(&self.own_status().await?), until, entropy))
    }

    /// Takes a node out for good, by its id or address.
    ///
    /// # Errors
    ///
    /// `NotFound` for a node that is no member, `Conflict` if no quorum would answer without it.
    pub async fn remove(&self, node: &str) -> Result<()> {
        let status = self.own_status().await?;
        let id = find(&status, node)?;
        let mut behind = 0;
        loop {
            let remove = async |at: &str| self.dialer.peer(at, None).remove(id).await;
            let Err(error) = with_the_leader(&addresses(&status), remove).await else {
                return Ok(());
            };
            // Many zones take longer than the leader is waited for.
            let now = self.status().await.map_or(0, |status| status.zones_behind);
            if error.kind() != Kind::Unavailable
                || now == 0
                || now == std::mem::replace(&mut behind, now)
            {
                return Err(error);
            }
        }
    }

    /// Has a node hand over, lead only where no other can, and refuse new clients; until it is started again.
    ///
    /// # Errors
    ///
    /// `NotFound` for a node that is no member, `Conflict` if the cluster could not go on without it.
    pub async fn drain(&self, node: &str) -> Result<()> {
        let id = find(&self.own_status().await?, node)?.id;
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
        let mut left = others
            .iter()
            .filter(|member| member.votes && member.answers && !member.is_drained);
        if left.clone().count() <= voters / 2 || left.all(|member| member.is_witness) {
            return Err(Error::conflict(
                "the cluster could not go on without this node; start the others, or again those that are drained, first",
            ));
        }
        for member in drained {
            answered(
                self.dialer
                    .peer(&member.address, Some(id))
                    .drain(Nothing {}),
            )
            .await?;
        }
        Ok(())
    }

    /// The ids of all zones, the root zone's first.
    ///
    /// # Errors
    ///
    /// See the type.
    pub async fn zones(&self) -> Result<Vec<String>> {
        let list = async |at: &str| self.dialer.peer(at, None).list_zones(Nothing {}).await;
        let listing = with_the_leader(&addresses(&self.own_status().await?), list).await?;
        Ok([ROOT.to_owned()].into_iter().chain(listing.zones).collect())
    }

    /// Compares the nodes, has each read all its blobs of a zone and mend them, and quarantines one whose rows differ.
    ///
    /// # Errors
    ///
    /// `Unavailable` without a leader, or when that changes meanwhile.
    pub async fn check(&self, zone: &str) -> Result<Vec<Checked>> {
        let status = self.own_status().await?;
        let mut leader = self.dialer.peer(&addresses(&status)[0], None);
        let found = answer(leader.check_zone(ZoneId { id: zone.into() }).await)?;
        Ok(found.findings.into_iter().map(Checked::from).collect())
    }

    /// Has a node lead, by its id or address.
    ///
    /// # Errors
    ///
    /// `NotFound` for a node that is no member, `Conflict` for one that does not vote or answer.
    pub async fn transfer(&self, node: &str) -> Result<()> {
        let status = self.own_status().await?;
        let id = find(&status, node)?;
        with_the_leader(&addresses(&status), async |at| {
            self.dialer.peer(at, None).transfer(id).await
        })
        .await
        .map(drop)
    }
}

/// The leader's first.
fn addresses(status: &Status) -> Vec<String> {
    let mut members: Vec<_> = status
        .members
        .iter()
        .filter_map(|one| one.member.clone())
        .collect();
    members.sort_by_key(|member| member.id != status.leader);
    members.into_iter().map(|member| member.address).collect()
}

fn find(status: &Status, node: &str) -> Result<NodeId> {
    let mut members = status.members.iter().filter_map(|one| one.member.as_ref());
    let member = members
        .find(|member| member.address == node || shown(member.id).eq_ignore_ascii_case(node));
    member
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
    answer(answered.map_err(|_| Error::unavailable("no answer in time"))?)
}

/// Asks one after the other, until one leads. The call has to be one that may be made twice.
pub(crate) async fn with_the_leader<T>(
    addresses: &[String],
    call: impl AsyncFn(&str) -> Result<tonic::Response<T>, tonic::Status>,
) -> Result<T> {
    let end = Instant::now() + PATIENCE;
    loop {
        let mut failed = Error::unavailable(
            "no leader of the cluster was reached; see `nexus-node cluster status` on a member",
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
