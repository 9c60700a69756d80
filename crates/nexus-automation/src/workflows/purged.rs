//! Remembers the causes of executions whose records were deleted.
//!
//! The changes that an execution made may be read from the feed after its record is gone. Without
//! their causes, a workflow could trigger itself for ever. One entry covers 128 consecutive
//! executions, which mostly have the same causes, so it takes a few bytes for each.

use std::collections::BTreeMap;

use nexus_fs::{ProgressEdits, ProgressRecords};
use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use super::run::{Run, entry};
use crate::context::{decode, encode, ordinal, read_entry};

const PURGED: &str = "workflows/purged/";
const RUNS_PER_ENTRY: u64 = u128::BITS as u64;
/// The causes of this many of the newest executions are always kept, for webhooks and exporters.
const KEPT: u64 = 10_000;
const ENTRY_BYTES_MAX: usize = 64 << 10;

#[derive(Default, Serialize, Deserialize)]
struct Entry {
    written: i64,
    /// Each origin, with one bit for each execution that has it.
    origins: Vec<(Origin, u128)>,
}

/// Who made an execution's changes, and the workflows that caused them.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub actor: String,
    pub chain: Vec<String>,
}

impl Origin {
    pub(super) fn of(run: &Run) -> Self {
        Self {
            actor: run.owner.actor.clone(),
            chain: run.chain(),
        }
    }
}

fn bit(id: u64) -> u128 {
    1 << (id % RUNS_PER_ENTRY)
}

async fn read(journal: &ProgressRecords, number: u64) -> Result<Entry> {
    Ok(read_entry(journal, &entry(PURGED, number))
        .await?
        .unwrap_or_default())
}

pub(super) async fn origin(journal: &ProgressRecords, id: u64) -> Result<Option<Origin>> {
    let mut origins = read(journal, id / RUNS_PER_ENTRY)
        .await?
        .origins
        .into_iter();
    Ok(origins.find_map(|(origin, runs)| (runs & bit(id) != 0).then_some(origin)))
}

/// Adds the origins of deleted executions to `edits`. Call it once for each commit.
pub(super) async fn remember(
    journal: &ProgressRecords,
    deleted: BTreeMap<u64, Origin>,
    now: i64,
    edits: &mut ProgressEdits,
) -> Result<()> {
    let mut deleted = deleted.into_iter().peekable();
    while let Some(number) = deleted.peek().map(|(id, _)| id / RUNS_PER_ENTRY) {
        let mut origins = read(journal, number).await?.origins;
        while let Some((id, origin)) = deleted.next_if(|(id, _)| id / RUNS_PER_ENTRY == number) {
            match origins.iter_mut().find(|(known, _)| *known == origin) {
                Some((_, runs)) => *runs |= bit(id),
                None => origins.push((origin, bit(id))),
            }
        }
        let mut stored = Entry {
            written: now,
            origins,
        };
        // Only many different chains of very long paths exceed the size.
        while encode(&stored).len() > ENTRY_BYTES_MAX {
            stored.origins.remove(0);
        }
        edits.put(&entry(PURGED, number), encode(&stored));
    }
    Ok(())
}

/// Removes the old entries that were written before the time `read_until`, up to which all
/// workflows have read the feed. `newest` is the id of the newest execution.
pub(super) async fn forget_old(
    journal: &ProgressRecords,
    newest: u64,
    read_until: i64,
    edits: &mut ProgressEdits,
) -> Result<()> {
    let before = ordinal(newest.saturating_sub(KEPT) / RUNS_PER_ENTRY);
    for (number, stored) in journal.last(PURGED, Some(&before), 1_000).await? {
        if decode::<Entry>(&stored)?.written < read_until {
            edits.remove(&format!("{PURGED}{number}"));
        }
    }
    Ok(())
}
