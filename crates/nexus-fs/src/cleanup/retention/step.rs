//! One step of the history collector, which decides what to delete from one page of rows.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use nexus_kernel::{Entry, Guard, KeyRange, Op, Result, Revision, Scan, Timestamp};

use super::agents::Pasts;
use super::contents::Released;
use super::pinning::{Pins, has_lapsed};
use super::places::PathResolver;
use super::plan::{Limits, Plan};
use super::rows::{Row, remove};
use crate::history::hidden_versions::HIDDEN_ROWS;
use crate::history::log;
use crate::keys;
use crate::records::{self, LogRecord, Pin};
use crate::shared::Shared;
use crate::view::next_key;

/// The key prefixes that a pass scans, in key order: pins, service rows, lineage, names, inodes,
/// the operation log, deleted S3 versions, undo marks, the spans of forks' rows, forks, former hard
/// links, the updates of forks and metadata.
const PARTS: [&[u8]; 13] = [
    b"P",
    b"R",
    b"a",
    b"e",
    b"h",
    b"l",
    HIDDEN_ROWS,
    b"u",
    b"wo",
    b"wp",
    b"wr",
    b"wu",
    b"z",
];
/// The most rows and bytes that one step reads. A log record can be a megabyte in size.
const ROWS: usize = 256;
const BYTES: usize = 32 << 20;

/// One pass over all of history.
pub(super) struct Pass<'a> {
    pub zone: &'a Shared,
    pub plan: Plan,
    /// The time from which ages are measured.
    pub now: Timestamp,
    pub places: PathResolver,
    pub pasts: Pasts,
    /// Pins to ignore. In a dry run, these are the pins that would have been deleted.
    pub left_out: BTreeSet<Bytes>,
    /// The parts that forks were created from, loaded on first use.
    pub sources: Option<HashSet<u64>>,
    /// The revision at which the pass reached the deleted S3 versions. Rows that change later are
    /// left for the next pass, so that a busy key cannot fail a step again and again.
    pub hidden_until: Option<Revision>,
    /// Whether this is a dry run, in which later steps still see the rows that earlier steps would
    /// delete.
    pub dry_run: bool,
}

/// The deletions for one page of rows.
#[derive(Default)]
pub(super) struct Step {
    /// The guards that the step needs in addition to the guard on the progress row.
    pub guards: Vec<Guard>,
    pub ops: Vec<Op>,
    pub released: Released,
    /// The number of deleted rows, excluding markers of earlier collections.
    pub rows: u64,
    /// The number of file versions whose last state is deleted.
    pub versions: u64,
}

impl Pass<'_> {
    /// Examines one page of rows starting at a key. Returns the deletions, and the key of the next
    /// page if there is one.
    pub(super) async fn step(&mut self, from: &Bytes) -> Result<(Step, Option<Bytes>)> {
        let mut step = Step::default();
        self.places.forget_moved(self.zone);
        let Some((part, range)) = self.part_from(from) else {
            return Ok((step, None));
        };
        let scan = Scan::forward(range.clone(), ROWS).bytes_max(BYTES);
        let page = self.zone.scan(scan).await?;
        let next = match page.entries.last().filter(|_| page.more) {
            Some(last) => next_key(&last.key),
            None => KeyRange::prefix(part).end,
        };
        match part {
            b"P" => self.pins(page.entries, &mut step).await?,
            b"R" => self.service_rows(page.entries, &mut step),
            b"a" => self.derivations(page.entries, &mut step).await?,
            b"e" => self.names(page.entries, &mut step).await?,
            b"h" => self.inodes(page, &mut step).await?,
            b"l" => self.log_records(page.entries, &mut step).await?,
            HIDDEN_ROWS => self.deleted_versions(page, &mut step).await?,
            b"u" => marks(page.entries, &mut step),
            b"wo" => self.spans(page.entries, &mut step).await?,
            b"wp" => self.forks(page.entries, &mut step).await?,
            b"wr" => self.former_names(page.entries, &mut step).await?,
            b"wu" => self.epochs(page.entries, &mut step).await?,
            _ => self.values(page.entries, &mut step).await?,
        }
        Ok((step, Some(next)))
    }

    /// Returns the first prefix that has keys at or after `from`, with its remaining range.
    /// Prefixes in which nothing can be deleted are skipped.
    fn part_from(&self, from: &Bytes) -> Option<(&'static [u8], KeyRange)> {
        let parts = PARTS.into_iter().filter(|part| match *part {
            b"h" | b"z" => true,
            HIDDEN_ROWS => !self.dry_run,
            _ => self.plan.floor > Revision::ZERO,
        });
        let mut rest = parts.map(|part| (part, self.range(part, from)));
        rest.find(|(_, range)| range.start < range.end)
    }

    fn range(&self, part: &'static [u8], from: &Bytes) -> KeyRange {
        let mut range = KeyRange::prefix(part);
        match part {
            // Keep the record at the floor, because it gives the floor's time.
            b"l" => range.end = keys::log(self.plan.floor),
            b"u" => range.end = keys::undo_mark(self.plan.floor),
            _ => {}
        }
        range.start = range.start.max(from.clone());
        range
    }

    async fn pins(&mut self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        for entry in entries {
            let pin: Pin = records::decode(entry.value.bytes)?;
            let revision = keys::pinned_revision(&entry.key);
            if !has_lapsed(self.zone, revision, pin, self.plan.floor, &self.left_out).await? {
                continue;
            }
            if self.dry_run {
                self.left_out.insert(entry.key.clone());
            }
            step.remove(entry.key);
        }
        Ok(())
    }

    /// Deletes the former values of service rows together with the log records of their changes.
    fn service_rows(&self, entries: Vec<Entry>, step: &mut Step) {
        let old = entries
            .into_iter()
            .filter(|entry| keys::last_number(&entry.key) <= self.plan.floor.0);
        old.for_each(|entry| step.remove(entry.key));
    }

    /// Deletes past metadata values by time, according to the policy for the file's path or the
    /// floor.
    async fn values(&mut self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        let rows = entries.into_iter().map(Row::plain);
        let rows: Vec<Row> = rows.collect::<Result<_>>()?;
        let pins = self.pins_of(&rows).await?;
        for values in rows.chunk_by(|a, b| a.thing() == b.thing()) {
            let limits = self.limits_of(values).await?;
            // Values have no versions, so each counts as part of the newest one.
            let goes = |row: &Row| self.goes(row, &limits, row.version, &pins);
            let goes: Vec<bool> = values.iter().map(goes).collect();
            step.remove_states(values, &goes, self.plan.floor);
        }
        Ok(())
    }

    /// Deletes these log records, their continuation rows and their entries in the session index.
    /// If a session has later operations, its last deleted entry stays in the index to show that
    /// the start of the session was collected.
    async fn log_records(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        let mut runs: BTreeMap<String, Revision> = BTreeMap::new();
        for entry in entries {
            let revision = Revision(keys::last_number(&entry.key));
            let record: LogRecord = records::decode(entry.value.bytes)?;
            let more = log::keys_of_more(revision, record.more_rows)?;
            step.ops.extend(more.into_iter().map(Op::Delete));
            runs.extend(record.session.map(|run| (run, revision)));
            step.remove(entry.key);
        }
        for (run, last) in runs {
            let later = keys::session_log_between(&run, last, Revision(u64::MAX - 1));
            let stays = self.zone.first_row(later).await?.is_some();
            let goes = Revision(last.0 - u64::from(stays));
            let goes = keys::session_log_between(&run, Revision::ZERO, goes);
            step.ops.push(Op::DeleteRange(goes));
        }
        Ok(())
    }

    async fn limits_of(&mut self, values: &[Row]) -> Result<Limits> {
        if !self.plan.has_rules() {
            return Ok(Limits::default());
        }
        let path = self.places.path_of(self.zone, values[0].ino()).await?;
        self.limits_at(path, values, 0).await
    }

    /// Returns whether a state is deleted, given the newest version of its file.
    pub(super) fn goes(&self, row: &Row, limits: &Limits, newest: u64, pins: &Pins) -> bool {
        let agents = limits.agents.as_ref();
        let is_allowed = row.end <= self.plan.floor
            || limits.allow_deleting(row, newest)
                && agents.is_none_or(|it| it.allow_deleting(self.zone, row, limits));
        let is_held = self.plan.held_since.is_some_and(|since| row.end > since);
        !row.is_marker && is_allowed && !is_held && !pins.need(row.since, row.end)
    }

    /// Returns the pins that could need any of these states.
    pub(super) async fn pins_of(&self, rows: &[Row]) -> Result<Pins> {
        let since = rows.iter().map(|row| row.since).min().unwrap_or_default();
        let end = rows.iter().map(|row| row.end).max().unwrap_or_default();
        Pins::read(self.zone, (since, end), &self.left_out).await
    }
}

impl Step {
    pub(super) fn remove(&mut self, key: Bytes) {
        self.ops.push(Op::Delete(key));
        self.rows += 1;
    }

    /// Removes the selected states of one item, and leaves markers for the gaps above the floor.
    pub(super) fn remove_states(&mut self, rows: &[Row], goes: &[bool], floor: Revision) {
        remove(rows, goes, floor, &mut self.ops);
        self.rows += goes.iter().filter(|goes| **goes).count() as u64;
    }
}
/// Deletes the undo marks of collected operations. Marks are scanned separately from the log,
/// because an operation may be collected while its undo is being committed.
fn marks(entries: Vec<Entry>, step: &mut Step) {
    let marks = entries.into_iter().map(|entry| Op::Delete(entry.key));
    step.ops.extend(marks);
}
