//! Replaces the damaged metastore of a stopped replica with a snapshot from another member.
//!
//! The replica keeps its Raft log and its vote, so everything that it has promised to other members
//! still holds. The damaged metastore is deleted only after the new one is complete.

use nexus_kernel::{Error, Result};

use crate::log::{Log, Write};
use crate::sources::{Sources, incomplete_transfer};
use crate::state::Receiver;

/// Tries each of the sources once.
pub(crate) async fn rebuild(mut sources: Sources) -> Result<()> {
    let mut outcome = Err(Error::unavailable("no other member stores this zone"));
    for _ in 0..sources.members.len() {
        outcome = Box::pin(from_first(&sources)).await;
        if outcome.is_ok() {
            tracing::warn!(
                zone = &*sources.zone,
                from = sources.members[0].address,
                "rebuilt a damaged replica; check this machine's disk"
            );
            break;
        }
        sources.members.rotate_left(1);
    }
    outcome
}

async fn from_first(sources: &Sources) -> Result<()> {
    let Sources { disk, zone, .. } = sources;
    // The stopped replica's last write may still be queued.
    disk.log().sync().await?;
    let (mut log, mut head, entries) = Log::open(disk.log(), zone).await?;
    let fetched = Receiver::new(disk.open(zone).await?, &head)
        .fetch(sources)
        .await?;
    let (position, membership) = fetched
        .position
        .zip(fetched.membership)
        .ok_or_else(incomplete_transfer)?;
    if position.index < head.compacted_index || !head.accepts(&membership) {
        return Err(Error::unavailable(
            "the other member's copy is older than this member's Raft log",
        ));
    }
    let is_in_log = position.index == head.compacted_index
        || entries
            .iter()
            .any(|it| (it.index, it.term) == (position.index, fetched.term));
    if !is_in_log {
        (head.compacted_index, head.compacted_term) = (position.index, fetched.term);
        head.began_empty = false;
    }
    if fetched.term > head.term {
        (head.term, head.vote) = (fetched.term, raft::INVALID_ID);
    }
    if membership.index > head.members().index {
        head.membership = Some(membership);
    }
    head.commit = head.commit.max(position.index);
    head.revision = position.revision;
    head.generation += 1;
    let (clears, entries) = (!is_in_log, Vec::new());
    log.write(vec![Write {
        head,
        clears,
        entries,
    }])
    .await
}
