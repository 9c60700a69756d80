//! Initialises a member's disk, either by founding a new cluster or by joining an existing one.

use bytes::Bytes;
use nexus_kernel::{Op, Result, Revision, Txn};
use nexus_service_api::Entropy;
use prost::Message;

use crate::async_rows::{FAILOVERS, MODE, PERIOD};
use crate::credentials::{Credentials, read_token};
use crate::disk::{Disk, ROOT};
use crate::log::{FORMAT, Log, PLACED_FORMAT};
use crate::operator::with_the_leader;
use crate::peers::{Dialer, listen};
use crate::state::{POSITION, revision_of};
use crate::trust::Trust;
use crate::wire::joining_service_client::JoiningServiceClient;
use crate::wire::{self, Head, JoinRequest, Member, Membership, Position};

/// Derives a member id from a secret. The id is never 0, which Raft reserves for "no member".
pub(crate) fn id_of(secret: &[u8]) -> u64 {
    let hash = blake3::derive_key("nexus cluster node id, version 1", secret);
    u64::from_be_bytes(
        *hash
            .first_chunk()
            .expect("a hash is longer than eight bytes"),
    )
    .max(1)
}

/// Creates a cluster with one member. Its zones are the generation 0 stores on `disk`. Other
/// members reach it at `address`.
///
/// # Errors
///
/// `InvalidArgument` or `Unavailable` if the address cannot be bound, and any error from the
/// stores.
pub async fn found(disk: &dyn Disk, address: &str, entropy: &dyn Entropy) -> Result<Credentials> {
    listen(address).await?;
    let credentials = Credentials::first(id_of(&entropy.id().to_be_bytes()), address)?;
    begin_as_first(disk, credentials.as_member()?).await?;
    Ok(credentials)
}

pub(crate) async fn begin_as_first(disk: &dyn Disk, own: Member) -> Result<()> {
    let (id, members) = (own.id, vec![Member { votes: true, ..own }]);
    let head = Head {
        id,
        membership: Some(Membership {
            members,
            ..Membership::default()
        }),
        ..Head::default()
    };
    let root = disk.open(ROOT).await?.open_state(0).await?;
    let listed_at = revision_of(&*root).await?.0;
    for zone in disk.listed_zones(&*root).await? {
        begin(
            disk,
            &zone,
            Head {
                listed_at,
                ..head.clone()
            },
        )
        .await?;
        disk.close(&zone).await?;
    }
    begin(disk, ROOT, head).await
}

/// Creates a zone's Raft log. The zone's existing data counts as entry 1, which is already
/// compacted, so every other member fetches it as a snapshot.
pub(crate) async fn begin(disk: &dyn Disk, zone: &str, mut head: Head) -> Result<()> {
    let rows = disk.open(zone).await?.open_state(0).await?;
    let revision = revision_of(&*rows).await?;
    if revision != Revision::ZERO {
        let position = Position {
            index: 1,
            revision: revision.next().0,
            recent: Bytes::new(),
        };
        let mut ops = vec![Op::Put(
            Bytes::from_static(&POSITION),
            position.encode_to_vec().into(),
        )];
        // The rows may have belonged to another group.
        ops.extend([PERIOD, FAILOVERS].map(|key| Op::Delete(key.into())));
        ops.push(match disk.begins_async(zone) {
            true => Op::Put(MODE.into(), Bytes::new()),
            false => Op::Delete(MODE.into()),
        });
        rows.commit(Txn {
            ops,
            ..Txn::default()
        })
        .await
        .map(drop)?;
    }
    head.membership.get_or_insert_default().index = 1;
    let head = Head {
        format: FORMAT,
        term: 1,
        commit: 1,
        compacted_index: 1,
        compacted_term: 1,
        revision: revision.0,
        began_empty: revision == Revision::ZERO,
        ..head
    };
    Log::create(disk.log(), zone, head).await
}

/// Joins a cluster with an empty disk, using an [invitation](crate::Operator::invite). The new
/// member is a learner, and becomes a voter once it has been started and has caught up. A witness
/// stores the Raft log but no rows or blobs.
///
/// # Errors
///
/// The errors of [`found`]; `PermissionDenied` if the invitation is forged, used or expired;
/// `Conflict` if a member already has the address; `Unavailable` if no leader can be reached.
pub async fn join(
    disk: &dyn Disk,
    address: &str,
    token: &str,
    is_witness: bool,
    entropy: &dyn Entropy,
) -> Result<Credentials> {
    let (invitation, tls) = read_token(token)?;
    listen(address).await?;
    let (dialer, secret) = (
        Dialer::new(tls, Trust::of_keys(invitation.keys)),
        Bytes::copy_from_slice(&entropy.id().to_be_bytes()),
    );
    let id = id_of(&secret);
    let own = Credentials::without_authority(id, address)?;
    let request = JoinRequest {
        log_format: PLACED_FORMAT,
        key: own.as_member()?.keys.remove(0),
        signature: invitation.signature,
        ticket: invitation.ticket,
        address: address.to_owned(),
        secret,
        is_witness,
    };
    let ask = |at: &str| {
        let (mut peer, request) = (
            JoiningServiceClient::new(dialer.channel(at, None)),
            request.clone(),
        );
        async move { peer.join(request).await }
    };
    let welcome = with_the_leader(&invitation.addresses, ask).await?;
    let membership = welcome.membership.unwrap_or_default();
    let rotation = membership.get(id).map_or(0, |listed| listed.rotation);
    begin_as_learner(disk, id, membership).await?;
    let (authority, authority_key) = (invitation.authority, welcome.authority_key);
    Ok(Credentials(wire::Credentials {
        authority,
        authority_key,
        rotation,
        ..own.0
    }))
}

pub(crate) async fn begin_as_learner(
    disk: &dyn Disk,
    id: u64,
    membership: Membership,
) -> Result<()> {
    let head = Head {
        id,
        is_witness: membership.get(id).is_some_and(|own| own.is_witness),
        membership: Some(membership),
        ..Head::default()
    };
    begin_empty(disk, ROOT, head).await
}

pub(crate) async fn begin_empty(disk: &dyn Disk, zone: &str, head: Head) -> Result<()> {
    Log::create(
        disk.log(),
        zone,
        Head {
            format: FORMAT,
            ..head
        },
    )
    .await
}
