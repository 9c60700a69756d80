//! Collects the lineage records of versions that no longer exist.

use bytes::Bytes;
use nexus_kernel::{Entry, Freshness, Op, Result, Revision, Scan};

use super::inodes::NEARBY;
use super::places::newest_record;
use super::rows::Row;
use super::step::{Pass, Step};
use crate::history::fork::is_forked;
use crate::history::lineage::DerivedRecord;
use crate::keys;
use crate::records::{self, InodeRecord};

impl Pass<'_> {
    /// Deletes a version's derivation, and the index rows at its sources, once the floor has passed
    /// the commit that created it and no current or pinned state of that version remains.
    pub(super) async fn derivations(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        let passed = entries.into_iter().filter_map(|entry| {
            let ino = keys::derived_inode(&entry.key);
            let at = Revision(keys::last_number(&entry.key));
            (at <= self.plan.floor).then_some((ino, at, entry))
        });
        let passed: Vec<(u64, Revision, Entry)> = passed.collect();
        // Read the current states before history, so that a state that ends in between is found in
        // history.
        let live = self.live_records(&passed).await?;
        for ((ino, at, entry), live) in passed.into_iter().zip(live) {
            let derived: DerivedRecord = records::decode(entry.value.bytes)?;
            let version = derived.version;
            if live.is_some_and(|live| live.written_version() == version)
                || self.has_state(ino, at, version).await?
            {
                continue;
            }
            for source in derived.sources.iter().filter(|source| source.ino != ino) {
                let found_by = keys::descendant_at(source.ino, ino, at);
                step.ops.push(Op::Delete(found_by));
            }
            step.ops.push(Op::Delete(entry.key));
        }
        Ok(())
    }

    /// Returns the current states of these inodes.
    async fn live_records(
        &self,
        derived: &[(u64, Revision, Entry)],
    ) -> Result<Vec<Option<InodeRecord>>> {
        if derived.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<Bytes> = derived.iter().map(|(ino, ..)| keys::inode(*ino)).collect();
        let metastore = &self.zone.metastore;
        let rows = metastore.get_many(&keys, Freshness::Linearizable).await?;
        let mut live = Vec::with_capacity(rows.len());
        for ((ino, ..), row) in derived.iter().zip(rows) {
            live.push(match row {
                Some(row) if row.bytes.is_empty() => None,
                Some(row) => Some(records::decode(row.bytes)?),
                // An inode that a fork inherits has no row.
                None if is_forked(*ino) => newest_record(self.zone, *ino).await?,
                None => None,
            });
        }
        Ok(live)
    }

    /// Returns whether history has a state with the content that the inode received as `version` at
    /// revision `at`, even if the version has since been renumbered. Versions never decrease.
    async fn has_state(&self, ino: u64, at: Revision, version: u64) -> Result<bool> {
        let mut after = at;
        loop {
            let scan = Scan::forward(keys::inode_history_after(ino, after), NEARBY);
            let (rows, more) = self.nearby(scan).await?;
            let of_it = |row: &&Row| written_version(row) <= version;
            if rows.iter().take_while(of_it).any(|row| !row.is_marker) {
                return Ok(true);
            }
            match rows.last().filter(of_it) {
                Some(last) if more => after = last.end,
                _ => return Ok(false),
            }
        }
    }
}

/// Returns the version number under which a state's content was written. A marker records only its
/// last version number.
fn written_version(row: &Row) -> u64 {
    let state = row.record.as_ref().filter(|_| !row.is_marker);
    state.map_or(row.version, InodeRecord::written_version)
}
