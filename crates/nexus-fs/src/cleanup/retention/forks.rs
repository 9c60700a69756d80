//! Collects the records of deleted forks that no remaining state refers to.

use std::collections::HashSet;

use nexus_kernel::{Entry, Freshness, Op, Result};

use super::step::{Pass, Step};
use crate::history::fork::{Part, PartRecord};
use crate::keys;
use crate::records;
use crate::shared::Shared;
use crate::types::At;

/// The number of rows read at a time.
const PAGE: usize = 1_000;
/// Once a step has this many operations, the remaining forks are left for the next pass.
const OPS_MAX: usize = 10_000;

impl Pass<'_> {
    /// Deletes the records of each fork that has no pins left, that no name leads into, and that no
    /// other fork was created from.
    pub(super) async fn forks(&mut self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        let floor = self.plan.floor;
        let old = |entry: &Entry| entry.value.revision <= floor;
        for entry in entries.into_iter().filter(old) {
            let number = keys::last_number(&entry.key);
            let Some(part) = self.zone.part(number).await? else {
                continue;
            };
            let is_first = part.fork() == number;
            if !is_first || step.ops.len() > OPS_MAX || self.is_needed(&part).await? {
                continue;
            }
            let parts = part.record.pairs.iter();
            let rows = parts.map(|pair| Op::Delete(keys::part(pair.part)));
            step.ops.extend(rows);
            step.ops.push(Op::DeleteRange(keys::merges_of(number)));
            step.ops
                .extend(keys::rows_of_updates(number).map(Op::DeleteRange));
        }
        Ok(())
    }

    async fn is_needed(&mut self, part: &Part) -> Result<bool> {
        let pins = self.zone.pins_of_fork(part).await?;
        let pins: Vec<_> = pins.into_iter().map(|(_, pin)| pin).collect();
        let metastore = &self.zone.metastore;
        let held = metastore.get_many(&pins, Freshness::Linearizable).await?;
        let is_held = held.iter().any(Option::is_some);
        if is_held || self.zone.leads_into(part, |_, _| true).await? {
            return Ok(true);
        }
        // The sources can be cached, because no new fork can be created from a fork that has no
        // names.
        if self.sources.is_none() {
            self.sources = Some(self.zone.sources_of_forks().await?);
        }
        let mut sources = self.sources.iter().flatten();
        Ok(sources.any(|source| part.is_with(*source)))
    }
}

impl Shared {
    /// Returns the parts that any fork was created from.
    async fn sources_of_forks(&self) -> Result<HashSet<u64>> {
        let view = self.view(At::Latest).await?;
        let mut sources = HashSet::new();
        let mut parts = view.scanner(keys::all_parts(), PAGE);
        while let Some(row) = parts.next_row().await? {
            let record: PartRecord = records::decode(row.value.bytes)?;
            sources.extend(record.pairs.iter().map(|pair| pair.source));
        }
        Ok(sources)
    }
}
