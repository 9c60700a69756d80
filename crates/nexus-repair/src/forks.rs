//! Reads inodes and names as forks inherit them, and mends what forks have lost.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Result, Revision};
use nexus_tree::forks::epochs::SpanRecord;
use nexus_tree::forks::{PartRecord, UpdateRecord, in_part, is_forked, part_of};
use nexus_tree::keys;
use nexus_tree::path::DEPTH_MAX;
use nexus_tree::records::{DentryRecord, Ended, InodeRecord, decode, encode};

use crate::FindingKind::Uncertain;
use crate::evidence::history_after;
use crate::scratch::{Note, Row, prefix};
use crate::work::{ROOT, Work};

/// Returns the state in a history row, unless retention has collected it.
pub(crate) fn past_state<M: prost::Message + Default>(row: &Row) -> Result<Option<M>> {
    let state = row.decode::<Ended>()?.into_state(row.stamp());
    state.ok().map(decode).transpose()
}

/// Returns the range of the rows with this tag whose inode or directory is in a fork.
pub(crate) fn of_forks(tag: u8) -> KeyRange {
    let start = [&[tag][..], &in_part(1, 0).to_be_bytes()].concat().into();
    KeyRange {
        start,
        ..prefix(&[tag])
    }
}

fn inherited(fork: &PartRecord, ino: u64) -> Option<u64> {
    let pair = fork.pairs.iter().find(|pair| pair.source == part_of(ino))?;
    Some(in_part(pair.part, ino))
}

impl Work<'_> {
    /// Returns the fork that an inode belongs to, and the inode that it would inherit from.
    pub(crate) fn origin_of(&self, ino: u64) -> Result<Option<(PartRecord, u64)>> {
        let read = |part| {
            let row = self.rows.get(&keys::part(part))?;
            row.map_or(Ok(PartRecord::default()), |row| row.decode())
        };
        if !is_forked(ino) {
            return Ok(None);
        }
        let fork = read(read(part_of(ino))?.fork())?;
        let mut pairs = fork.pairs.iter().copied();
        let pair = pairs.find(|pair| pair.part == part_of(ino) && pair.source < pair.part);
        Ok(pair.map(|pair| (fork, in_part(pair.source, ino))))
    }

    /// Returns the revision from which a fork inherits at `at`.
    pub(crate) fn base_at(&self, fork: &PartRecord, at: Revision) -> Result<Revision> {
        let updates = keys::fork_updates_until(fork.fork(), at);
        Ok(Revision(match self.rows.last(&updates)? {
            Some(row) => row.decode::<UpdateRecord>()?.base,
            None => fork.base,
        }))
    }

    /// Returns a row's value at a revision: empty if it had none, and `None` if a fork would inherit it.
    fn value_at(&self, key: &[u8], at: Revision) -> Result<Option<Bytes>> {
        let live = match self.rows.get(key)? {
            Some(live) if live.revision <= at => return Ok(Some(live.bytes)),
            live => live,
        };
        let later = self.rows.first(&history_after(key, at))?;
        let is_written = live.is_some() || later.is_some();
        let ended = later.map(|row| row.decode::<Ended>()).transpose()?;
        if let Some(ended) = ended.filter(|ended| ended.since <= at.0) {
            return Ok(Some(ended.into_state(at).unwrap_or_default()));
        }
        let had_row = self.had_row(key, at)?.unwrap_or(is_written);
        Ok(had_row.then(Bytes::new))
    }

    /// Returns whether a fork had a row in the epoch of `at`, or `None` if no update has ended that epoch.
    fn had_row(&self, key: &[u8], at: Revision) -> Result<Option<bool>> {
        let ino = keys::last_number(key.get(..9).unwrap_or_default());
        let Some(fork) = self.origin_of(ino)?.map(|(fork, _)| fork.fork()) else {
            return Ok(None);
        };
        let updates = keys::fork_updates_between(fork, at, Revision::MAX);
        if self.rows.first(&updates)?.is_none() {
            return Ok(None);
        }
        let later = keys::spans_between(fork, key, at, Revision::MAX);
        let open = self.rows.get(&keys::open_span(fork, key))?;
        let span = self.rows.first(&later)?.or(open);
        let span = span.map(|row| row.decode::<SpanRecord>()).transpose()?;
        Ok(Some(span.is_some_and(|span| span.since <= at.0)))
    }

    pub(crate) fn inode(&self, ino: u64) -> Result<Option<InodeRecord>> {
        self.inode_at(ino, self.now)
    }

    fn inode_at(&self, ino: u64, at: Revision) -> Result<Option<InodeRecord>> {
        if let Some(value) = self.value_at(&keys::inode(ino), at)? {
            return (!value.is_empty()).then(|| decode(value)).transpose();
        }
        let Some((fork, source)) = self.origin_of(ino)? else {
            return Ok(None);
        };
        let record = self.inode_at(source, self.base_at(&fork, at)?)?;
        Ok(record.map(|mut record| {
            record.parent = inherited(&fork, record.parent).unwrap_or(0);
            if ino == fork.root() {
                (record.parent, record.name) = (fork.parent, fork.name);
            }
            record
        }))
    }

    /// Returns the inode that a name leads to.
    pub(crate) fn child(&self, parent: u64, name: &str) -> Result<Option<u64>> {
        self.child_at(parent, name, self.now)
    }

    fn child_at(&self, parent: u64, name: &str, at: Revision) -> Result<Option<u64>> {
        if let Some(value) = self.value_at(&keys::dentry(parent, name), at)? {
            return Ok(Some(decode::<DentryRecord>(value)?.ino).filter(|ino| *ino != 0));
        }
        let Some((fork, source)) = self.origin_of(parent)? else {
            return Ok(None);
        };
        let child = self.child_at(source, name, self.base_at(&fork, at)?)?;
        Ok(child.and_then(|ino| inherited(&fork, ino)))
    }

    /// Returns whether a path leads from `top` to an inode.
    pub(crate) fn is_below(&self, mut ino: u64, top: u64) -> Result<bool> {
        for _ in 0..=DEPTH_MAX {
            match self.inode(ino)? {
                _ if ino == top => return Ok(true),
                Some(it) if self.child(it.parent, &it.name)? == Some(ino) => ino = it.parent,
                _ => break,
            }
        }
        Ok(false)
    }

    /// Rebuilds the further parts and the pins of each fork from its description.
    pub(crate) fn mend_fork_records(&self) -> Result<()> {
        self.rows.each(keys::all_parts(), |row| {
            let record: PartRecord = row.decode()?;
            let (fork, at) = (record.fork(), row.revision);
            if !self.rows.has(&keys::part(fork))? {
                return self.rows.remove(&row.key);
            }
            for pair in &record.pairs {
                let further = encode(&PartRecord::further(fork));
                self.rows
                    .put_if_absent(&keys::part(pair.part), &further, at)?;
            }
            for pin in [
                keys::fork_pin(self.base_at(&record, self.now)?, fork),
                keys::pin(at, ""),
            ] {
                if record.of == 0 && self.doubts(&pin) {
                    self.rows.put_if_absent(&pin, b"", at)?;
                }
            }
            Ok(())
        })
    }

    /// Gives an inode to each inherited name that has lost it with the origin's history.
    pub(crate) fn mend_forks(&self) -> Result<()> {
        self.rows.each(keys::all_borders(), |row| {
            let name = self.rows.get(&[b"d", &row.key[10..]].concat())?;
            match name.is_some_and(|name| name.bytes == row.bytes) {
                true => Ok(()),
                false => self.rows.remove(&row.key),
            }
        })?;
        self.rows.each(keys::all_dentries(), |row| {
            self.mend_inherited(row.ino(), &row.text_from(9), row.decode()?)
        })?;
        self.rows.each(prefix(b"e"), |row| {
            match (keys::parse_dentry_history(&row.key), past_state(&row)?) {
                (Some((name, _)), Some(dentry)) => self.mend_inherited(row.ino(), name, dentry),
                _ => Ok(()),
            }
        })
    }

    fn mend_inherited(&self, parent: u64, name: &str, dentry: DentryRecord) -> Result<()> {
        let history = keys::inode_history_of(dentry.ino);
        if !self.doubts_any(&history) && !self.doubts(&keys::inode(dentry.ino)) {
            return Ok(());
        }
        self.rows.each(keys::all_parts(), |part| {
            let parent = in_part(keys::last_number(&part.key), parent);
            if let Some(ino) = self.child(parent, name)?
                && in_part(0, ino) == in_part(0, dentry.ino)
                && self.inode(ino)?.is_none()
            {
                // The directory may be one that has not been given its inode yet.
                let is_unknown = self.inode(parent)?.is_none();
                self.are_forks_uncertain.update(|are| are || is_unknown);
                if self.is_below(parent, ROOT)? {
                    self.revive(
                        DentryRecord { ino, ..dentry },
                        Some((parent, name)),
                        self.now,
                    )?;
                }
            }
            Ok(())
        })
    }

    /// Gives the forks that inherit a lost content their own rows, so that they are mended too.
    pub(crate) fn copy_into_forks(&self, ino: u64, lost: &InodeRecord) -> Result<()> {
        self.are_forks_uncertain.update(|are| are || lost.links > 1);
        // A fork's row would hide the file from later forks of that fork, so those come first.
        for part in self.rows.scan_back(keys::all_parts()) {
            let copy = in_part(keys::last_number(&part?.key), ino);
            if !self.rows.has(&keys::inode(copy))?
                && let Some(record) = self.inode(copy)?
                && (&record.etag, &record.inline) == (&lost.etag, &lost.inline)
                && self.is_below(copy, ROOT)?
            {
                self.rows
                    .put(&keys::inode(copy), &encode(&record), self.now)?;
            }
        }
        Ok(())
    }

    /// Reports the forks that may differ in unknown files. A fork that has lost its description may
    /// have been the private fork of a run, and is closed.
    pub(crate) fn report_forks(&self) -> Result<()> {
        let lacks_whiteouts = self.has_gap_in(&of_forks(b'd')) && self.has_gap_in(&of_forks(b'e'));
        let are_uncertain = self.are_forks_uncertain.get()
            || [of_forks(b'd'), of_forks(b'i'), prefix(b"e")]
                .iter()
                .any(|range| self.has_gap_in(range))
            || self.has_gap_among(b"d") && self.has_gap_among(b"hi");
        self.rows.each(keys::all_borders(), |row| {
            let dentry: DentryRecord = row.decode()?;
            if !dentry.is_dir() || !is_forked(dentry.ino) {
                return Ok(());
            }
            let detail = if self.has_lost_origin(part_of(dentry.ino))? {
                self.rows.put(&Note::Closed.of(dentry.ino), b"", self.now)?;
                "the description of a fork is lost, and with it the files that it had not changed"
            } else if lacks_whiteouts {
                self.rows.put(&Note::Closed.of(dentry.ino), b"", self.now)?;
                "this fork may lack files, or show files that were removed or moved"
            } else if are_uncertain {
                "this fork may lack files, or show them as they were when it was created"
            } else {
                return Ok(());
            };
            self.report_on(Uncertain, dentry.ino, detail)
        })
    }

    /// Returns whether the description of a fork is lost, or that of one which it inherits from.
    fn has_lost_origin(&self, part: u64) -> Result<bool> {
        if part == 0 || !self.doubts_any(&keys::all_parts()) {
            return Ok(false);
        }
        let Some((fork, _)) = self.origin_of(in_part(part, 0))? else {
            return Ok(true);
        };
        for pair in fork.pairs.iter().filter(|pair| pair.source < fork.fork()) {
            if self.has_lost_origin(pair.source)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
