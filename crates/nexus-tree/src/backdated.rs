//! Inodes and names that a split has moved here together with their history.
//!
//! A state begins at the revision of its row, which a store does not let a writer choose. A moved row
//! therefore starts with its original revision, as a field that the records ignore. The tree's metastore
//! shows that revision instead of the row's own, so no feature can tell that the row was moved.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use nexus_kernel::{Freshness, Guard, Metastore, Result, Revision, Value};

/// The Protocol Buffers tag of field 2047 with eight bytes.
const TAG: [u8; 2] = [0xF9, 0x7F];

/// Returns the row of an inode or a name whose state began at `since`.
pub fn row(since: Revision, record: &[u8]) -> Bytes {
    [&TAG[..], &since.0.to_le_bytes(), record].concat().into()
}

fn may_be_backdated(key: &[u8]) -> bool {
    matches!(key.first(), Some(b'i' | b'd'))
}

fn since(row: &[u8]) -> Option<Revision> {
    let bytes = row.strip_prefix(&TAG)?.first_chunk()?;
    Some(Revision(u64::from_le_bytes(*bytes)))
}

/// The latest original revision that has been shown. A guard on a later one needs no translation.
#[derive(Default)]
pub(crate) struct Backdated(AtomicU64);

impl Backdated {
    pub(crate) fn show(&self, key: &[u8], value: Option<&mut Value>) {
        if let Some(value) = value.filter(|_| may_be_backdated(key))
            && let Some(since) = since(&value.bytes)
        {
            self.0.fetch_max(since.0, Ordering::AcqRel);
            value.bytes = value.bytes.slice(TAG.len() + size_of::<u64>()..);
            value.revision = since;
        }
    }

    /// Replaces the original revisions in guards with those that the store knows.
    pub(crate) async fn translate(
        &self,
        store: &dyn Metastore,
        guards: &mut [Guard],
    ) -> Result<()> {
        let latest = self.0.load(Ordering::Acquire);
        let (mut keys, mut revisions) = (Vec::new(), Vec::new());
        for guard in guards {
            if let Guard::RevisionIs(key, revision) = guard
                && revision.0 <= latest
                && may_be_backdated(key)
            {
                keys.push(key.clone());
                revisions.push(revision);
            }
        }
        if keys.is_empty() {
            return Ok(());
        }
        let rows = store.get_many(&keys, Freshness::Local).await?;
        for (revision, row) in revisions.into_iter().zip(rows) {
            if let Some(row) = row.filter(|row| since(&row.bytes) == Some(*revision)) {
                *revision = row.revision;
            }
        }
        Ok(())
    }
}
