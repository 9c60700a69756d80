//! Asking and changing a running cluster, with the credentials of one of its members.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::Entropy;
use tokio::time::{Instant, sleep, timeout};

use crate::credentials::Credentials;
use crate::error::from_status;
use crate::peers::Dialer;
use crate::wire::{NodeId, Nothing, Status, shown};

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
    /// Whether the leader has heard of it within half a second; without a leader, whether it answers who asks.
    pub answers: bool,
    /// How many committed entries it lacks.
    pub behind: u64,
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
                answers: one.answers,
                behind,
            })
        });
        Ok(ClusterStatus {
            leader: (status.leader == status.id).then(|| shown(status.id)),
            term: status.term,
            committed: status.commit,
            members: members.collect(),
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
        with_the_leader(&addresses(&status), async |at| {
            self.dialer.peer(at, None).remove(id).await
        })
        .await
        .map(drop)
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
    let answer = timeout(ANSWER_WITHIN, call)
        .await
        .map_err(|_| Error::unavailable("no answer in time"))?;
    answer.map(tonic::Response::into_inner).map_err(from_status)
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
