//! Decides which past states of inodes retention deletes, and which versions are released with
//! them.

use std::ops::Range;

use bytes::Bytes;
use nexus_kernel::{Freshness, Page, Result, Revision, Scan, Value};

use super::pinning::Pins;
use super::places::last_row;
use super::plan::Limits;
use super::rows::Row;
use super::step::{Pass, Step};
use crate::keys;
use crate::records::{self, InodeRecord};
use crate::types::FileKind;

/// The number of neighbouring rows read at a time outside the current page.
pub(super) const NEARBY: usize = 16;

/// Consecutive past states of one inode, with their context.
struct States<'r> {
    rows: &'r [Row],
    /// The current state, if the inode still exists.
    live: Option<InodeRecord>,
    /// The newest version that the inode has had.
    newest: u64,
    /// Whether the inode has changed since the rows were read, so that the state after them is
    /// unknown.
    changed: bool,
    /// Whether there may be older rows (`start`) and newer rows (`end`) outside the page.
    cut: Range<bool>,
}

impl Pass<'_> {
    pub(super) async fn inodes(&mut self, page: Page, step: &mut Step) -> Result<()> {
        let Page {
            entries,
            more,
            revision,
        } = page;
        let rows = entries.into_iter().map(Row::of_inode);
        let rows: Vec<Row> = rows.collect::<Result<_>>()?;
        let mut pins = self.pins_of(&rows).await?;
        if let (Some(_), Some(first), Some(last)) =
            (self.plan.held_since, rows.first(), rows.last())
        {
            pins.0
                .extend(self.zone.held_states(first.ino()..=last.ino()).await?);
        }
        let groups: Vec<&[Row]> = rows.chunk_by(|a, b| a.ino() == b.ino()).collect();
        let live = self.live(&groups).await?;
        let last = groups.len().saturating_sub(1);
        for (i, (rows, live)) in groups.into_iter().zip(live).enumerate() {
            let cut = (i == 0)..(i == last && more);
            let states = self.states(rows, live, revision, cut).await?;
            self.inode(&states, &pins, step).await?;
        }
        Ok(())
    }

    /// Returns the current rows of the inodes that these groups of states belong to.
    async fn live(&self, groups: &[&[Row]]) -> Result<Vec<Option<Value>>> {
        let keys = groups.iter().map(|rows| keys::inode(rows[0].ino()));
        let keys: Vec<Bytes> = keys.collect();
        let metastore = &self.zone.metastore;
        match keys.is_empty() {
            true => Ok(Vec::new()),
            false => metastore.get_many(&keys, Freshness::Linearizable).await,
        }
    }

    async fn states<'r>(
        &self,
        rows: &'r [Row],
        live: Option<Value>,
        read_at: Revision,
        cut: Range<bool>,
    ) -> Result<States<'r>> {
        let mut changed = live.as_ref().is_some_and(|live| live.revision > read_at);
        let live = live.filter(|live| !live.bytes.is_empty());
        let live: Option<InodeRecord> = live.map(|live| records::decode(live.bytes)).transpose()?;
        let newest = match &live {
            Some(live) => live.version,
            None => {
                let last = last_row(self.zone, rows[0].ino()).await?;
                changed |= last.as_ref().is_some_and(|last| last.end > read_at);
                last.map_or(0, |last| last.version)
            }
        };
        Ok(States {
            rows,
            live,
            newest,
            changed,
            cut,
        })
    }

    async fn inode(&mut self, states: &States<'_>, pins: &Pins, step: &mut Step) -> Result<()> {
        let rows = states.rows;
        let limits = &self.limits(states).await?;
        let next = match states.cut.end {
            true => self.version_after(rows).await?,
            false => None,
        };
        // The state after the last row is unknown and may have the same version, so keep that
        // version.
        let unsure = (states.changed && next.is_none()).then(|| rows[rows.len() - 1].version);
        let goes =
            |row: &Row| Some(row.version) != unsure && self.goes(row, limits, states.newest, pins);
        let goes: Vec<bool> = rows.iter().map(goes).collect();
        let next = next.or(states.live.as_ref().map(|live| live.version));
        let before = match states.cut.start {
            true => self.version_before(states, limits, pins).await?,
            false => None,
        };
        for (version, record) in gone_versions(rows, &goes) {
            if Some(version) != next && Some(version) != before {
                step.versions += u64::from(record.file_kind() != FileKind::Directory);
                step.released.version(record)?;
            }
        }
        step.remove_states(rows, &goes, self.plan.floor);
        Ok(())
    }

    /// Returns the retention limits for a file's path. Directory states are deleted only below the
    /// floor, because the files in them must stay reachable.
    async fn limits(&mut self, states: &States<'_>) -> Result<Limits> {
        let last = states.rows.iter().rev().find_map(|row| row.record.as_ref());
        let Some(record) = states.live.as_ref().or(last) else {
            return Ok(Limits::default());
        };
        if record.is_dir() || !self.plan.has_rules() {
            return Ok(Limits::default());
        }
        let path = self.places.path(self.zone, record).await?;
        self.limits_at(path, states.rows, states.newest).await
    }

    /// Returns the version of the state after these rows, if history has one.
    async fn version_after(&self, rows: &[Row]) -> Result<Option<u64>> {
        let last = &rows[rows.len() - 1];
        let mut range = keys::inode_history_after(last.ino(), last.end);
        loop {
            let scan = Scan::forward(range.clone(), NEARBY);
            let (found, more) = self.nearby(scan).await?;
            if let Some(state) = found.iter().find(|row| !row.is_marker) {
                return Ok(Some(state.version));
            }
            match found.last().filter(|_| more) {
                Some(last) => range = keys::inode_history_after(last.ino(), last.end),
                None => return Ok(None),
            }
        }
    }

    /// Returns the version of the nearest earlier state that is kept. In a dry run, a state that an
    /// earlier step would have deleted is still present and must be skipped.
    async fn version_before(
        &self,
        states: &States<'_>,
        limits: &Limits,
        pins: &Pins,
    ) -> Result<Option<u64>> {
        let mut before = states.rows[0].end;
        loop {
            let range = keys::inode_history_before(states.rows[0].ino(), before);
            let (found, more) = self.nearby(Scan::backward(range, NEARBY)).await?;
            for row in found.iter().filter(|row| !row.is_marker) {
                let pins = match self.dry_run {
                    true => &self.pins_of(std::slice::from_ref(row)).await?,
                    false => pins,
                };
                if !self.dry_run || !self.goes(row, limits, states.newest, pins) {
                    return Ok(Some(row.version));
                }
            }
            match found.last().filter(|_| more) {
                Some(oldest) => before = oldest.end,
                None => return Ok(None),
            }
        }
    }

    pub(super) async fn nearby(&self, scan: Scan) -> Result<(Vec<Row>, bool)> {
        let page = self.zone.scan(scan).await?;
        let rows = page.entries.into_iter().map(Row::of_inode);
        Ok((rows.collect::<Result<_>>()?, page.more))
    }
}

/// Returns the versions whose states in `rows` are all being deleted, each with one of its states.
fn gone_versions<'r>(
    rows: &'r [Row],
    goes: &[bool],
) -> impl Iterator<Item = (u64, &'r InodeRecord)> {
    let states: Vec<(&Row, bool)> = rows
        .iter()
        .zip(goes.iter().copied())
        .filter(|(row, _)| !row.is_marker)
        .collect();
    let gone: Vec<_> = states
        .chunk_by(|(a, _), (b, _)| a.version == b.version)
        .filter(|states| states.iter().all(|(_, goes)| *goes))
        .filter_map(|states| Some((states[0].0.version, states[0].0.record.as_ref()?)))
        .collect();
    gone.into_iter()
}
