//! What a fork holds on to, and whether anything still leads into it.

use bytes::Bytes;
use nexus_kernel::{Result, Revision, Scan};
use prost::Message;

use super::numbers::part_of;
use super::parts::Part;
use crate::keys;
use crate::records::{self, DentryRecord};
use crate::tree::Tree;

/// Rows read at a time.
const PAGE: usize = 100;

/// How far a fork has been merged into a directory.
#[derive(Clone, PartialEq, Message)]
pub struct MergedRecord {
    /// The state of the fork that was.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
}

#[nexus_macros::declare_send]
impl Tree {
    /// The pins that a fork has: of what it is made from, of itself as it was made, and of what
    /// was merged of it last.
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

    /// Whether a name that counts, by its row, leads into a fork from outside it.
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
