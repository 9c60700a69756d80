//! The revisions that failovers of an async zone, or rollbacks of a database, have skipped. A caller
//! that presents one of them has seen a change that was lost.

use std::ops::RangeInclusive;

use nexus_kernel::{Error, Freshness, Metastore, Result, Revision};

use crate::keys;

/// The row in which the Raft and PostgreSQL drivers list the first and the last revision of each range.
/// A zone is opened again after a range is added.
const SKIPPED: &[u8] = b"\xffraft/skipped";

pub struct LostRevisions(Vec<RangeInclusive<u64>>);

impl LostRevisions {
    pub(crate) async fn load(metastore: &dyn Metastore) -> Result<Self> {
        let row = metastore.get(SKIPPED, Freshness::Local).await?;
        let bytes = row.map(|row| row.bytes).unwrap_or_default();
        let pairs = bytes.as_chunks::<8>().0.as_chunks::<2>().0.iter();
        let ranges =
            pairs.map(|[first, last]| u64::from_be_bytes(*first)..=u64::from_be_bytes(*last));
        Ok(Self(ranges.collect()))
    }

    /// Refuses a lost revision in the same form as a pruned one, so that a reader of the change feed
    /// knows where to resume.
    pub fn check(&self, revision: Revision) -> Result<()> {
        let Some(range) = self.0.iter().find(|it| it.contains(&revision.0)) else {
            return Ok(());
        };
        Err(Error::not_found(
            "the revision was lost when the zone's leader failed or its database was restored; read the current state again, and see `nexus zones status`",
        )
        .with("revision", revision)
        .with("first_lost", range.start())
        .with("oldest_readable", range.end().saturating_add(1)))
    }
}

/// Returns whether a change of this row must reach a quorum even in async mode. Losing it could bring
/// back a revoked right, give a lock two holders, give two files the same inode number, or leave half
/// of a change across zones that began in strong mode.
#[must_use]
pub fn needs_quorum(key: &[u8]) -> bool {
    // These are the tags of service rows and of locks.
    matches!(key.first(), Some(b'r' | b'k'))
        // A task that was acknowledged must not be lost, or leased again after its completion.
        || key.starts_with(keys::TASKS)
        || key == keys::NEXT_INO
        || key == keys::NEXT_PART
        // No failover undoes the change in an attached store that follows an intent. The zone may
        // then have the only copy of a file that was moved out of that store.
        || keys::is_intent(key)
        || crate::prepared::is_transaction_row(key)
}
