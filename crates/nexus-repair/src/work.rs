//! The state of one zone's repair, and the questions that all stages ask of it.

use std::cell::Cell;

use bytes::Bytes;
use nexus_kernel::{Entry, KeyRange, Metastore, RestoreStep, Result, Revision, Value};
use nexus_tree::etag::HashAlgorithm;
use nexus_tree::keys;
use nexus_tree::records::{LogRecord, encode};
use nexus_tree::types::Ino;

use crate::scratch::{Scratch, prefix, zone_rows};
use crate::{Finding, FindingKind, ZoneRepair};

pub(crate) const ROOT: u64 = Ino::ROOT.0;
/// The revision of a rebuilt row that has always been there, as far as anything shows.
pub(crate) const FIRST: Revision = Revision(1);

const STEP_BYTES: usize = 8 << 20;
const STEP_ROWS: usize = 50_000;

pub(crate) struct Work<'a> {
    pub repair: &'a ZoneRepair<'a>,
    pub rows: Scratch<'a>,
    /// The unreadable key ranges, in order.
    pub gaps: Vec<KeyRange>,
    /// Commits after this revision may be missing, so that any row may be outdated.
    pub lost_after: Option<Revision>,
    /// The revision of the backup whose rows have all been offered for the gaps, or 0.
    pub backed_up: Revision,
    /// Retention has removed nothing that ended after this revision.
    pub floor: Revision,
    /// The revision of the repair's own changes.
    pub now: Revision,
    pub hash: HashAlgorithm,
    pub lost_and_found: Cell<Option<u64>>,
    /// Whether something may be back in a directory that it had been moved out of.
    pub may_be_misplaced: Cell<bool>,
    /// Whether forks may have lost files that the report does not name.
    pub are_forks_uncertain: Cell<bool>,
    /// The revision of the newest log record that has lost a continuation row.
    pub last_cut_record: Cell<Revision>,
    pub has_losses: Cell<bool>,
}

impl<'a> Work<'a> {
    pub(crate) fn new(repair: &'a ZoneRepair<'a>, rows: Scratch<'a>) -> Self {
        Self {
            repair,
            rows,
            gaps: Vec::new(),
            lost_after: repair.damaged.lost_commits().map(|(after, _)| after),
            backed_up: Revision::ZERO,
            floor: Revision::ZERO,
            now: repair.damaged.revision().next(),
            hash: HashAlgorithm::Blake3,
            lost_and_found: Cell::default(),
            may_be_misplaced: Cell::default(),
            are_forks_uncertain: Cell::default(),
            last_cut_record: Cell::default(),
            has_losses: Cell::default(),
        }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.doubts_any(&zone_rows())
    }

    fn gap_from(&self, key: &[u8]) -> Option<&KeyRange> {
        let before = self.gaps.partition_point(|gap| *gap.end <= *key);
        self.gaps.get(before)
    }

    pub(crate) fn is_in_gap(&self, key: &[u8]) -> bool {
        self.gap_from(key).is_some_and(|gap| gap.contains(key))
    }

    pub(crate) fn has_gap_in(&self, range: &KeyRange) -> bool {
        let gap = self.gap_from(&range.start);
        gap.is_some_and(|gap| gap.start < range.end)
    }

    /// Returns whether there is a gap in the rows with one of these tags.
    pub(crate) fn has_gap_among(&self, tags: &[u8]) -> bool {
        tags.iter().any(|tag| self.has_gap_in(&prefix(&[*tag])))
    }

    /// Returns whether the row with this key, or its absence, may be outdated.
    pub(crate) fn doubts(&self, key: &[u8]) -> bool {
        self.lost_after.is_some() || self.is_in_gap(key)
    }

    pub(crate) fn doubts_any(&self, range: &KeyRange) -> bool {
        self.lost_after.is_some() || self.has_gap_in(range)
    }

    pub(crate) fn report(&self, kind: FindingKind, path: Option<&str>, detail: &str) -> Result<()> {
        if kind != FindingKind::Note {
            self.has_losses.set(true);
        }
        (self.repair.report)(Finding {
            zone: self.repair.name,
            kind,
            path,
            detail,
        })
    }

    pub(crate) fn report_on(&self, kind: FindingKind, ino: u64, detail: &str) -> Result<()> {
        match self.last_path(ino)? {
            Some(path) => self.report(kind, Some(&path), detail),
            None => self.report(kind, None, &format!("inode {ino}: {detail}")),
        }
    }

    /// Writes the zone's rows into an empty metastore.
    pub(crate) async fn store(&self, target: &dyn Metastore) -> Result<()> {
        if self.has_losses.get() {
            self.log_repair()?;
        }
        let (revision, note) = (self.now, Bytes::new());
        target
            .restore(RestoreStep::Begin { revision, note })
            .await?;
        let mut rest = self.rows.scan(zone_rows()).peekable();
        while rest.peek().is_some() {
            let (mut rows, mut size, note) = (Vec::new(), 0, Bytes::new());
            while let Some(row) = rest.next_if(|_| size < STEP_BYTES && rows.len() < STEP_ROWS) {
                let row = row?;
                let (key, bytes, revision) = (row.key, row.bytes, row.revision);
                size += key.len() + bytes.len();
                let value = Value { bytes, revision };
                rows.push(Entry { key, value });
            }
            target.restore(RestoreStep::Rows { rows, note }).await?;
        }
        target.restore(RestoreStep::Finish).await
    }

    /// Adds a record to the operation log, so that later times select the repaired state.
    fn log_repair(&self) -> Result<()> {
        let last = self.rows.last(&prefix(b"l"))?;
        let last: LogRecord = last.map_or(Ok(LogRecord::default()), |row| row.decode())?;
        let record = LogRecord {
            time: self.repair.time.0.max(last.time.saturating_add(1)),
            actor: crate::names::SYSTEM.into(),
            operation: Some("repair".into()),
            set_back: last.set_back,
            ..LogRecord::default()
        };
        self.rows
            .put(&keys::log(self.now), &encode(&record), self.now)
    }
}
