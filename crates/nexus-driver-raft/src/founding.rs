//! How a disk comes to be a member's: as the first, by joining, or as the last one left.

use bytes::Bytes;
use nexus_kernel::{Op, Result, Revision, Txn};
use nexus_service_api::Entropy;
use prost::Message;

use crate::credentials::{Credentials, read_token};
use crate::disk::Disk;
use crate::log::{FORMAT, Log};
use crate::operator::with_the_leader;
use crate::peers::{Dialer, listen};
use crate::state::{POSITION, revision_of};
use crate::wire::joining_service_client::JoiningServiceClient;
use crate::wire::{self, Head, JoinRequest, Member, Membership, Position, shown};

/// Never 0, which is nobody to Raft.
pub(crate) fn id_of(secret: &[u8]) -> u64 {
    let hash = blake3::derive_key("nexus cluster node id, version 1", secret);
    u64::from_be_bytes(*hash.first_chunk().expect("a hash is longer")).max(1)
}

/// Makes a cluster of one node, whose state is what the disk has as generation 0. Others reach it at `address`.
///
/// # Errors
///
/// `InvalidArgument` or `Unavailable` for an address that cannot be listened on, and whatever the stores answer.
pub async fn found(disk: &dyn Disk, address: &str, entropy: &dyn Entropy) -> Result<Credentials> {
    listen(address).await?;
    let credentials = Credentials::first(id_of(&entropy.id().to_be_bytes()), address)?;
    begin_as_first(disk, credentials.0.id, address).await?;
    Ok(credentials)
}

/// What the disk has counts as entry 1, which no log has. So whoever joins fetches it as a snapshot.
pub(crate) async fn begin_as_first(disk: &dyn Disk, id: u64, address: &str) -> Result<()> {
    let rows = disk.open_state(0).await?;
    let revision = revision_of(&*rows).await?;
    if revision != Revision::ZERO {
        let position = Position {
            index: 1,
            revision: revision.next().0,
            recent: Bytes::new(),
        };
        let ops = vec![Op::Put(
            Bytes::from_static(&POSITION),
            position.encode_to_vec().into(),
        )];
        rows.commit(Txn {
            ops,
            ..Txn::default()
        })
        .await
        .map(drop)?;
    }
    let members = vec![Member {
        id,
        address: address.to_owned(),
        votes: true,
    }];
    let membership = Some(Membership {
        members,
        index: 1,
        ..Membership::default()
    });
    let head = Head {
        format: FORMAT,
        id,
        term: 1,
        commit: 1,
        compacted_index: 1,
        compacted_term: 1,
        revision: revision.0,
        membership,
        ..Head::default()
    };
    Log::create(disk.log(), head).await
}

/// Has a cluster take an empty disk in, by an [invitation](crate::Operator::invite). It votes once it has been started and
/// has caught up.
///
/// # Errors
///
/// As [`found`]; `PermissionDenied` for an invitation that is forged, used or expired; `Conflict` for an address that a
/// member has; `Unavailable` if no leader is reached.
pub async fn join(
    disk: &dyn Disk,
    address: &str,
    token: &str,
    entropy: &dyn Entropy,
) -> Result<Credentials> {
    let (invitation, trust) = read_token(token)?;
    listen(address).await?;
    let (dialer, secret) = (
        Dialer::new(trust),
        Bytes::copy_from_slice(&entropy.id().to_be_bytes()),
    );
    let id = id_of(&secret);
    let request = JoinRequest {
        ticket: invitation.ticket,
        address: address.to_owned(),
        secret,
    };
    let ask = async |at: &str| {
        JoiningServiceClient::new(dialer.channel(at, None))
            .join(request.clone())
            .await
    };
    let welcome = with_the_leader(&invitation.addresses, ask).await?;
    begin_as_learner(disk, id, welcome.membership.unwrap_or_default()).await?;
    let (authority, authority_key) = (invitation.authority, welcome.authority_key);
    Ok(Credentials(wire::Credentials {
        id,
        address: address.to_owned(),
        authority,
        authority_key,
    }))
}

pub(crate) async fn begin_as_learner(
    disk: &dyn Disk,
    id: u64,
    membership: Membership,
) -> Result<()> {
    Log::create(
        disk.log(),
        Head {
            format: FORMAT,
            id,
            membership: Some(membership),
            ..Head::default()
        },
    )
    .await
}

/// How a stopped node goes on alone when the majority of its cluster is lost for good.
pub struct Recovery {
    /// The entries up to this one were committed, as far as the node has stored that.
    pub committed: u64,
    /// It keeps those up to this one too, acknowledged or not. What only the others had after it is lost.
    pub last: u64,
    /// The ids and addresses of the members that are removed.
    pub removed: Vec<(String, String)>,
    log: Log,
    head: Head,
}

impl Recovery {
    /// Changes nothing.
    ///
    /// # Errors
    ///
    /// `Conflict` for a node that has never caught up, and whatever the stores answer.
    pub async fn plan(disk: &dyn Disk) -> Result<Self> {
        let (log, head, entries) = Log::open(disk.log()).await?;
        let last = head.compacted_index + entries.len() as u64;
        if last == 0 {
            return Err(nexus_kernel::Error::conflict(
                "this node has nothing of the cluster yet; recover another",
            ));
        }
        let others = head
            .members()
            .members
            .iter()
            .filter(|member| member.id != head.id);
        let removed = others
            .map(|member| (shown(member.id), member.address.clone()))
            .collect();
        Ok(Self {
            committed: head.commit,
            last,
            removed,
            log,
            head,
        })
    }

    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn apply(mut self) -> Result<()> {
        let (id, membership) = (self.head.id, self.head.membership.get_or_insert_default());
        let others = membership.members.extract_if(.., |member| member.id != id);
        membership.removed.extend(others.map(|member| member.id));
        membership
            .members
            .iter_mut()
            .for_each(|member| member.votes = true);
        // So that changes of the members which are still in the log are passed over.
        membership.index = self.last;
        self.log.set_head(self.head).await
    }
}
