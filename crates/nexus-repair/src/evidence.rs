//! Uses history and the operation log to decide whether a row in a gap is still current.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Result, Revision};
use nexus_tree::forks::is_forked;
use nexus_tree::keys;
use nexus_tree::log::{ChangeKind, keys_of_more};
use nexus_tree::records::{ChangeRecord, DentryRecord, LogRecord, encode};

use crate::forks::of_forks;
use crate::scratch::{Note, Origin, Row, prefix};
use crate::work::Work;

/// What the log last says about an inode.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Logged {
    #[prost(message, required, tag = "1")]
    pub change: ChangeRecord,
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The revision at which the inode last lost a name.
    #[prost(uint64, tag = "3")]
    pub unlinked: u64,
    #[prost(bool, tag = "4")]
    pub is_deleted: bool,
    #[prost(sfixed64, tag = "5")]
    pub time: i64,
}

impl Logged {
    pub(crate) fn name(&self) -> &str {
        self.change.path.rsplit('/').next().unwrap_or_default()
    }
}

/// Returns the range of the states of an inode, name, metadata value or service row that ended
/// after a revision.
pub(crate) fn history_after(key: &[u8], after: Revision) -> KeyRange {
    let (tag, end): (&[u8], &[u8]) = match key[0] {
        b'i' => (b"h", b""),
        b'd' => (b"e", b"\0"),
        b'x' => (b"z", b"\0"),
        _ => (b"R", b"\0"),
    };
    let mut range = KeyRange::prefix([tag, &key[1..], end].concat());
    range.start = Bytes::from([&range.start[..], &after.next().0.to_be_bytes()].concat());
    range
}

impl Work<'_> {
    /// Notes what the log says about doubtful rows, and removes the records that are incomplete.
    pub(crate) fn read_log(&self) -> Result<()> {
        let doubts_services = self.doubts_any(&keys::all_service_rows());
        self.rows.each(prefix(b"l"), |row| {
            let (mut record, at) = (row.decode::<LogRecord>()?, row.stamp());
            for key in keys_of_more(at, record.more_rows)? {
                let Some(more) = self.rows.get(&key)? else {
                    self.last_cut_record.set(at);
                    return self.rows.remove(&row.key);
                };
                let more: LogRecord = more.decode()?;
                record.changes.extend(more.changes);
                record.service_rows.extend(more.service_rows);
            }
            if let Some(session) = &record.session {
                let key = [&keys::session_log(session)[..], &at.0.to_be_bytes()].concat();
                self.rows.put_if_absent(&key, b"", at)?;
            }
            let service = record.operation.unwrap_or_default();
            for changed in record.service_rows.iter().filter(|_| doubts_services) {
                let key = Note::LoggedRecord.key(format!("{service}\0{}", changed.name).as_bytes());
                let value: &[u8] = if changed.removed { b"" } else { b"written" };
                self.rows.put(&key, value, at)?;
            }
            let mut changes = record.changes.into_iter();
            changes.try_for_each(|change| self.note_change(change, at, record.time))
        })?;
        // Retention leaves an entry below the floor in the index of a session that it has cut.
        for (tag, kept_until) in [(b"L", 0), (b"j", self.number(keys::COMPACTED)?)] {
            self.rows.each(prefix(tag), |row| {
                match row.stamp().0 <= kept_until || self.rows.has(&keys::log(row.stamp()))? {
                    true => Ok(()),
                    false => self.rows.remove(&row.key),
                }
            })?;
        }
        Ok(())
    }

    fn note_change(&self, mut change: ChangeRecord, at: Revision, time: i64) -> Result<()> {
        use ChangeKind::*;
        let (unlinks, is_deleted) = match ChangeKind::of_code(change.kind) {
            _ if !self.doubts(&keys::inode(change.ino)) => return Ok(()),
            Some(FileDelete | DirDelete) => (true, true),
            Some(FileRename | DirRename) => (true, false),
            Some(FileWrite | FileCopy | LinkCreate | SymlinkCreate) => (false, false),
            Some(DirCreate | DirCopy | AttributeChange) => (false, false),
            _ => return Ok(()),
        };
        let key = Note::LoggedInode.of(change.ino);
        let before = self.logged(change.ino)?.unwrap_or_default();
        // The change that creates a fork does not describe its inode.
        if change.etag.is_empty()
            && [DirCreate, DirCopy, DirRename]
                .map(ChangeKind::code)
                .contains(&change.kind)
        {
            change.file_kind = change.file_kind.max(crate::names::DIRECTORY);
        }
        if change.parent == 0 {
            change.parent = before.change.parent;
        }
        let logged = Logged {
            change,
            revision: at.0,
            unlinked: if unlinks { at.0 } else { before.unlinked },
            is_deleted,
            time,
        };
        self.rows.put(&key, &encode(&logged), at)
    }

    pub(crate) fn logged(&self, ino: u64) -> Result<Option<Logged>> {
        let row = self.rows.get(&Note::LoggedInode.of(ino))?;
        row.map(|row| row.decode()).transpose()
    }

    /// Returns whether the log has every operation after a revision.
    pub(crate) fn is_log_whole_after(&self, revision: Revision) -> bool {
        let later = keys::log_between(revision, self.now);
        self.floor <= revision && !self.doubts_any(&later) && self.last_cut_record.get() <= revision
    }

    /// Returns whether history or the log would show it if this inode or name were outdated.
    pub(crate) fn is_current(&self, row: &Row) -> bool {
        let since = match row.origin {
            Origin::Verified => return true,
            Origin::Backup => row.revision.max(self.backed_up),
            Origin::Stray | Origin::Rebuilt => row.revision,
        };
        self.is_log_whole_after(since)
            || self.floor <= since && !self.doubts_any(&history_after(&row.key, since))
    }

    /// Removes the doubtful rows that are known to have been replaced or deleted.
    pub(crate) fn remove_outdated(&self) -> Result<()> {
        for tag in *b"dirx" {
            self.rows.each(prefix(&[tag]), |row| {
                if !self.doubts(&row.key) || row.key == keys::inode(crate::work::ROOT) {
                    return Ok(());
                }
                let Some(end) = self.end_of(&row)? else {
                    return Ok(());
                };
                if tag == b'i' && !row.bytes.is_empty() {
                    let spare = Note::Spare.of(row.ino());
                    self.rows
                        .put_as(&spare, &row.bytes, row.revision, row.origin)?;
                }
                match tag == b'd' && is_forked(row.ino()) {
                    true => self.rows.put(&row.key, b"", end),
                    false => self.rows.remove(&row.key),
                }
            })?;
        }
        // Without its whiteout, a name that was removed from a fork would be inherited again.
        for ended in self.rows.scan_back(of_forks(b'e')) {
            let ended = ended?;
            let key = [b"d", &ended.key[1..ended.key.len() - 9]].concat();
            if self.doubts(&key) {
                self.rows.put_if_absent(&key, b"", ended.stamp())?;
            }
        }
        Ok(())
    }

    fn end_of(&self, row: &Row) -> Result<Option<Revision>> {
        if let Some(ended) = self.rows.last(&history_after(&row.key, row.revision))? {
            return Ok(Some(ended.stamp()));
        }
        let logged = match row.key[0] {
            b'r' => {
                let logged = self.rows.get(&Note::LoggedRecord.key(&row.key[2..]))?;
                logged.map(|logged| logged.revision.0)
            }
            b'i' => self.logged(row.ino())?.map(|logged| logged.revision),
            // The log does not say which of several names was removed, so it is the last resort.
            b'd' if row.origin != Origin::Verified
                && self.has_gap_in(&history_after(&row.key, row.revision)) =>
            {
                let logged = self.logged(row.decode::<DentryRecord>()?.ino)?;
                logged.map(|logged| logged.unlinked)
            }
            _ => None,
        };
        Ok(logged.map(Revision).filter(|end| *end > row.revision))
    }
}
