//! The revisions that a fork pins, and the check whether any name outside a fork still points into
//! it.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Result, Revision, Scan, Value};
use prost::Message;

use super::bases::Epoch;
use super::epochs::ConflictRecord;
use super::numbers::part_of;
use super::parts::Part;
use crate::keys;
use crate::records::{self, DentryRecord};
use crate::tree::Tree;

/// The number of rows to read at a time.
const PAGE: usize = 100;

/// Records how far a fork has been merged into a directory.
#[derive(Clone, PartialEq, Message)]
pub struct MergedRecord {
    /// The revision of the fork that was merged.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The latest merges, oldest first. Earlier releases ignore this field and do not write it.
    #[prost(message, repeated, tag = "2")]
    pub recent: Vec<PastMerge>,
    /// The latest merges of only some entries, oldest first. Earlier releases offer those entries again.
    #[prost(message, repeated, tag = "8")]
    pub partial: Vec<PartialMerge>,
}

impl MergedRecord {
    /// Decodes a row. Its revision is the commit of the merge that wrote it.
    pub fn read(row: Value) -> Result<Self> {
        let mut record: Self = records::decode(row.bytes)?;
        if let Some(last) = record.partial.last_mut().filter(|it| it.commit == 0) {
            last.commit = row.revision.0;
        } else if let Some(last) = record.recent.last_mut() {
            last.commit = row.revision.0;
        }
        Ok(record)
    }

    /// Returns the states of the fork from which the next merge counts changes.
    pub fn pinned(&self) -> BTreeSet<Revision> {
        let since = self
            .partial
            .iter()
            .filter(|it| it.base == self.revision && !it.taken.is_empty());
        since
            .map(|it| it.merged)
            .chain([self.revision])
            .map(Revision)
            .collect()
    }

    /// Returns those of the [pinned](Self::pinned) states that no update has replaced.
    pub fn pinned_in(&self, epoch: Epoch) -> BTreeSet<Revision> {
        self.pinned().split_off(&epoch.since)
    }
}

/// A merge of only some entries.
#[derive(Clone, PartialEq, Message)]
pub struct PartialMerge {
    /// The revision of the fork that had last been merged as a whole.
    #[prost(uint64, tag = "1")]
    pub base: u64,
    /// The revision of the merge's commit, or 0 if that wrote the row.
    #[prost(uint64, tag = "2")]
    pub commit: u64,
    /// The revision of the fork from which later changes of the taken inodes count.
    #[prost(uint64, tag = "3")]
    pub merged: u64,
    /// Whether the merge left the target unchanged.
    #[prost(bool, tag = "4")]
    pub is_empty: bool,
    #[prost(message, repeated, tag = "5")]
    pub taken: Vec<TakenInode>,
}

/// An inode of a fork whose changes a [`PartialMerge`] has merged.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct TakenInode {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// The inode of the target that received them, or 0.
    #[prost(uint64, tag = "2")]
    pub counterpart: u64,
}

/// One merge in a [`MergedRecord`].
#[derive(Clone, PartialEq, Message)]
pub struct PastMerge {
    /// The revision of the fork from which the merge counted changes.
    #[prost(uint64, tag = "1")]
    pub base: u64,
    /// The revision of the merge's commit. For the last merge, the row's revision applies instead.
    #[prost(uint64, tag = "2")]
    pub commit: u64,
    /// Whether the merge left the target unchanged.
    #[prost(bool, tag = "3")]
    pub is_empty: bool,
    /// Whether the fork had no changes to merge.
    #[prost(bool, tag = "4")]
    pub is_idle: bool,
}

#[nexus_macros::declare_send]
impl Tree {
    /// Returns the pins of a fork: its base revisions, the revision that created it, the
    /// revision last merged into each target, and the common ancestors of its conflicts.
    pub async fn pins_of_fork(&self, part: &Part) -> Result<Vec<(Revision, Bytes)>> {
        let fork = part.fork();
        let epoch = self.epoch(part, None).await?;
        let bases = self.bases_of(&part.record, epoch.base).await?.into_iter();
        let mut pins: Vec<_> = bases.map(|at| (at, keys::fork_pin(at, fork))).collect();
        pins.push((part.since, keys::pin(part.since, "")));
        let mut merges = self.scanner(Scan::forward(keys::merges_of(fork), PAGE));
        while let Some(row) = merges.next_row().await? {
            let target = keys::last_number(&row.key);
            for at in MergedRecord::read(row.value)?.pinned_in(epoch) {
                pins.push((at, keys::merge_pin(at, fork, target)));
            }
        }
        let mut conflicts = self.scanner(Scan::forward(keys::fork_conflicts(fork), PAGE));
        let mut ancestors = BTreeSet::new();
        while let Some(row) = conflicts.next_row().await? {
            let conflict: ConflictRecord = records::decode(row.value.bytes)?;
            ancestors.extend((conflict.base != 0).then_some(Revision(conflict.base)));
        }
        pins.extend(
            ancestors
                .into_iter()
                .map(|at| (at, keys::conflict_pin(at, fork))),
        );
        Ok(pins)
    }

    /// Returns whether a name outside a fork points into it, considering only the rows that
    /// `counts` accepts.
    pub async fn leads_into(
        &self,
        part: &Part,
        counts: impl Fn(&Bytes, DentryRecord) -> bool + Send,
    ) -> Result<bool> {
        for pair in &part.record.pairs {
            let mut rows = self.scanner(Scan::forward(keys::borders_into(pair.part), PAGE));
            while let Some(row) = rows.next_row().await? {
                let (_, parent) = keys::parse_border(&row.key)
                    .ok_or_else(|| records::unreadable("name in another part"))?;
                let dentry = records::decode(row.value.bytes)?;
                if !part.is_with(part_of(parent)) && counts(&row.key, dentry) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
