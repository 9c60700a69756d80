//! The revisions that a fork pins, and the check whether any name outside a fork still points into
//! it.

use bytes::Bytes;
use nexus_kernel::{Result, Revision, Scan};
use prost::Message;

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
    /// Returns the pins of a fork: its base revisions, the revision that created it, and the
    /// revision last merged into each target.
    pub async fn pins_of_fork(&self, part: &Part) -> Result<Vec<(Revision, Bytes)>> {
        let fork = part.fork();
        let bases = self.bases_of(part).await?.into_iter().map(Revision);
        let mut pins: Vec<_> = bases.map(|at| (at, keys::fork_pin(at, fork))).collect();
        pins.push((part.since, keys::pin(part.since, "")));
        let mut merges = self.scanner(Scan::forward(keys::merges_of(fork), PAGE));
        while let Some(row) = merges.next_row().await? {
            let target = keys::last_number(&row.key);
            let merged: MergedRecord = records::decode(row.value.bytes)?;
            let at = Revision(merged.revision);
            pins.push((at, keys::merge_pin(at, fork, target)));
        }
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
