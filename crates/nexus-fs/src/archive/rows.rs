//! Validates the rows of an archive. An archive is untrusted input and its rows become the zone, so
//! each row must be one that a zone could have written.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_archive::{HashAlgorithm as ArchiveHash, Header};
use nexus_kernel::{Entry, Error, Result, Revision};
use nexus_tree::prepared::is_prepared_row;
use prost::Message;

use crate::cleanup::retention;
use crate::content::{CONTENT_BYTES_MAX, Delta};
use crate::coordination::locks;
use crate::coordination::locks::is_lock_name;
use crate::etag::{Etag, HashAlgorithm};
use crate::forks::epochs::{ConflictRecord, SpanRecord};
use crate::forks::pins::MergedRecord;
use crate::forks::{PartRecord, UpdateRecord, in_part, is_forked};
use crate::history::feed;
use crate::history::lineage::DerivedRecord;
use crate::history::log::RECORD_ROWS_MAX;
use crate::history::snapshots::SnapshotRecord;
use crate::history::workspaces;
use crate::keys;
use crate::path::{self, check_name, shown};
use crate::records::{self, DentryRecord, Ended, InodeRecord, LogRecord, ManifestPage, Pin, place};
use crate::steps::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::tree::FormatRecord;
use crate::types::{FileKind, Ino};

/// The maximum length of the name of a setting, a session, a snapshot or a holder.
const TEXT_BYTES_MAX: usize = 1000;

/// Validates an archive's rows one at a time, then checks that all required rows were present.
pub(super) struct ZoneRows {
    end: Revision,
    hash: HashAlgorithm,
    largest_ino: u64,
    has_root: bool,
    has_format: bool,
    has_topology: bool,
    has_next_ino: bool,
    /// The number of continuation rows seen for each log record whose first row is still to come.
    log_rows: BTreeMap<Revision, u32>,
    /// The most recent record that describes a whole fork.
    last_fork: Option<PartRecord>,
}

/// The reason why a row is invalid.
type Reason = &'static str;

const NO_KIND_OF_FORK: Reason = "unknown kind of fork row";

impl ZoneRows {
    pub(super) fn new(header: &Header) -> Result<Self> {
        Ok(Self {
            end: header.revision(),
            hash: match ArchiveHash::try_from(header.hash) {
                Ok(ArchiveHash::Blake3) => HashAlgorithm::Blake3,
                Ok(ArchiveHash::Sha256) => HashAlgorithm::Sha256,
                Err(_) => return Err(records::unreadable("hash of the archive")),
            },
            largest_ino: Ino::ROOT.0,
            has_root: false,
            has_format: false,
            has_topology: false,
            has_next_ino: false,
            log_rows: BTreeMap::new(),
            last_fork: None,
        })
    }

    /// # Errors
    ///
    /// `Corrupt` if the row is invalid, and `Unsupported` if only a newer version knows its kind.
    pub(super) fn check(&mut self, row: &Entry) -> Result<()> {
        let (tag, key) = row
            .key
            .split_first()
            .ok_or_else(|| invalid_row(row, "the key is empty"))?;
        let value = &row.value.bytes;
        let checked = match tag {
            b'i' => self.inode(key, value).and_then(|()| self.root(key, value)),
            b'd' => child(key).and_then(|parent| dentry(parent, value)),
            b't' => number(key).and_then(|_| eight_bytes(value)),
            b'h' => self.stamped(key).and_then(|key| {
                let record = ended(value, self.end)?;
                record.map_or(Ok(()), |record| self.inode(key, &record))
            }),
            b'e' => self.stamped(key).and_then(|key| {
                let parent = child(key.strip_suffix(&[0]).ok_or("the name has no terminator")?)?;
                let record = ended(value, self.end)?;
                record.map_or(Ok(()), |record| dentry(parent, &record))
            }),
            b'l' => self.stamped(key).and_then(|_| self.log(key, value)),
            b'L' => self.stamped(key).and_then(|_| self.log_more(row)),
            b'x' => metadata_of(key).and_then(|()| metadata(value)),
            b'z' => self.stamped(key).and_then(|key| {
                metadata_of(
                    key.strip_suffix(&[0])
                        .ok_or("the metadata key has no terminator")?,
                )?;
                let was = ended(value, self.end)?;
                was.map_or(Ok(()), |was| metadata(&was))
            }),
            b'm' => metadata_index(key),
            b'p' => number_then(key).and_then(|(_, name)| child(name).map(drop)),
            b'c' | b'f' | b'F' => self.etag(key).and_then(|()| count(value)),
            b'n' => self.chunk_list(key, value),
            b'D' => self.delta(key, value),
            b'o' => number(key).map(drop),
            b'q' => self.stamped(key).and_then(number).map(drop),
            b's' => text(key),
            b'r' => service_row(key),
            b'R' => self.stamped(key).and_then(|key| {
                service_row(key.strip_suffix(&[0]).ok_or("the name has no terminator")?)?;
                ended(value, self.end).map(drop)
            }),
            b'v' => return self.fact(row, key, value),
            b'j' => self
                .stamped(key)
                .and_then(|key| text(key.strip_suffix(&[0]).ok_or("the name has no terminator")?)),
            b'g' => text(key).and_then(|()| decode::<SnapshotRecord>(value).map(drop)),
            b'G' => number_then(key).and_then(|(_, rest)| number(rest).map(drop)),
            b'P' => number_then(key).and_then(|(_, holder)| {
                std::str::from_utf8(holder).map_err(|_| "the holder is not UTF-8")?;
                decode::<Pin>(value).map(drop)
            }),
            b'k' => self
                .stamped(key)
                .and_then(|_| locks::check_row(&row.key, value)),
            b'u' => self.undo_mark(key, value),
            b'b' => feed::check_row(&row.key, value, self.end),
            b'y' => retention::check_row(key, value),
            b'a' => self
                .stamped(key)
                .and_then(number)
                .and_then(|_| decode::<DerivedRecord>(value).map(drop)),
            b'A' => self.stamped(key).and_then(|key| pair(key, value)),
            b'w' => self.fork(key, value),
            _ => return Err(newer(row)),
        };
        checked.map_err(|why| invalid_row(row, why))
    }

    /// # Errors
    ///
    /// `Corrupt` if a row that every zone has is missing.
    pub(super) fn check_all(&self) -> Result<()> {
        let has_facts = self.has_format && self.has_topology && self.has_next_ino;
        if self.has_root && has_facts && self.log_rows.is_empty() {
            return Ok(());
        }
        Err(Error::corrupt(
            "the archive lacks rows that every zone must have; export the zone again",
        ))
    }

    /// Checks a continuation row of a log record. These rows sort before the record's first row.
    fn log_more(&mut self, row: &Entry) -> Result<(), Reason> {
        let (number, revision) =
            keys::parse_log_more(&row.key).ok_or("the row number is missing")?;
        let before = self.log_rows.entry(revision).or_default();
        if number != *before + 1 || number as usize >= RECORD_ROWS_MAX {
            return Err("the rows of a log record are not consecutive");
        }
        *before = number;
        log_record(&row.value.bytes).map(drop)
    }

    fn log(&mut self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        let record = log_record(value)?;
        let rows = self.log_rows.remove(&Revision(keys::last_number(key)));
        match rows.unwrap_or_default() == record.more_rows {
            true => Ok(()),
            false => Err("a log record lacks some of its rows"),
        }
    }

    fn inode(&mut self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        let ino = number(key)?;
        if !(value.is_empty() && is_forked(ino)) {
            inode(value)?;
        }
        self.largest_ino = self.largest_ino.max(in_part(0, ino));
        Ok(())
    }

    fn root(&mut self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        if number(key)? == Ino::ROOT.0 {
            let root: InodeRecord = decode(value)?;
            self.has_root = root.is_dir();
        }
        Ok(())
    }

    /// Strips the trailing revision from a key, and checks that it is not newer than the archive.
    fn stamped<'k>(&self, key: &'k [u8]) -> Result<&'k [u8], Reason> {
        let (key, stamp) = key
            .split_last_chunk::<8>()
            .ok_or("the revision is missing")?;
        match u64::from_be_bytes(*stamp) <= self.end.0 {
            true => Ok(key),
            false => Err("the revision is newer than the archive"),
        }
    }

    fn undo_mark(&self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        self.revision(number(key)?)?;
        // An empty value means that the commit that wrote this row performed the undo.
        match value.is_empty() {
            true => Ok(()),
            false => self.revision(number(value)?),
        }
    }

    /// Checks a fork's part row. The row either describes the whole fork or refers to a fork whose
    /// own row came earlier.
    fn part(&mut self, number: u64, value: &Bytes) -> Result<(), Reason> {
        let record: PartRecord = decode(value)?;
        let of = record.of;
        if of == 0 {
            self.revision(record.base)?;
            self.last_fork = Some(record);
        } else if record != PartRecord::further(of) {
            return Err("a part both refers to a fork and describes one");
        }
        let fork = self.last_fork.as_ref();
        let fork = fork.filter(|fork| of == 0 || of == fork.fork());
        let mut pairs = fork.iter().flat_map(|fork| &fork.pairs);
        match pairs.any(|pair| pair.part == number) {
            true => Ok(()),
            false => Err("a part does not belong to its fork"),
        }
    }

    /// Checks a row that belongs to a fork or a workspace. Three kinds of these rows contain a
    /// name.
    fn fork(&mut self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        let (kind, key) = key.split_first().ok_or(NO_KIND_OF_FORK)?;
        match kind {
            b'b' => number_then(key).and_then(|(_, name)| {
                let parent = child(name)?;
                dentry(parent, value)
            }),
            b'r' => number_then(key).and_then(|(_, name)| child(name).map(drop)),
            b'x' | b't' => number(key).map(drop),
            b'm' => {
                let merged: MergedRecord = decode(value)?;
                self.revision(merged.revision)?;
                for merge in &merged.recent {
                    self.revision(merge.base.max(merge.commit))?;
                }
                for merge in &merged.partial {
                    self.revision(merge.base.max(merge.commit).max(merge.merged))?;
                }
                number_then(key).and_then(|(_, target)| number(target).map(drop))
            }
            b'u' => {
                self.stamped(key).and_then(number)?;
                self.revision(decode::<UpdateRecord>(value)?.base)
            }
            b'o' => {
                self.stamped(key).and_then(number_then)?;
                self.revision(decode::<SpanRecord>(value)?.since)
            }
            b'c' => {
                let (_, entry) = number_then(key)?;
                number(number_then(entry)?.1)?;
                self.revision(decode::<ConflictRecord>(value)?.base.max(1))
            }
            b'n' => number(key).and_then(|_| workspaces::check_row(value)),
            b'p' => number(key).and_then(|number| self.part(number, value)),
            _ => Err(NO_KIND_OF_FORK),
        }
    }

    fn revision(&self, revision: u64) -> Result<(), Reason> {
        match (1..=self.end.0).contains(&revision) {
            true => Ok(()),
            false => Err("the revision is outside the archive's range"),
        }
    }

    fn etag(&self, key: &[u8]) -> Result<(), Reason> {
        let etag = Etag::from_bytes(key).map_err(|_| "the content hash is invalid")?;
        match etag.algorithm == self.hash {
            true => Ok(()),
            false => Err("the hash algorithm is not the zone's"),
        }
    }

    fn chunk_list(&self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        let (etag, _) = key.split_last_chunk::<8>().ok_or("the offset is missing")?;
        self.etag(etag)?;
        let page: ManifestPage = decode(value)?;
        if page.chunks.is_empty() || page.chunks.iter().any(|chunk| chunk.size == 0) {
            return Err("the chunk list is empty or has an empty chunk");
        }
        page.chunks
            .iter()
            .try_for_each(|chunk| self.etag(&chunk.etag))
    }

    /// Checks a delta. Its key is the hash of its value, so deltas cannot form a cycle.
    fn delta(&self, key: &[u8], value: &Bytes) -> Result<(), Reason> {
        self.etag(key)?;
        let id = Etag::from_bytes(key).map_err(|_| "the content hash is invalid")?;
        Delta::decode(id, value.clone()).map(drop)
    }

    fn fact(&mut self, row: &Entry, key: &[u8], value: &Bytes) -> Result<()> {
        let checked = match &*row.key {
            keys::FORMAT => {
                let format: FormatRecord = decode(value).map_err(|why| invalid_row(row, why))?;
                self.has_format = true;
                match format.check()? == self.hash {
                    true => Ok(()),
                    false => Err("the hash algorithm differs from the archive header's"),
                }
            }
            keys::TOPOLOGY => {
                self.has_topology = true;
                Ok(())
            }
            keys::NEXT_INO => {
                self.has_next_ino = true;
                match number(value) {
                    Ok(next) if next > self.largest_ino => Ok(()),
                    _ => Err("the next inode number would reuse a number that is in use"),
                }
            }
            // Its operations would be applied without these checks.
            whole if is_prepared_row(whole) => Err("an archive cannot contain a prepared change"),
            _ => text(key),
        };
        checked.map_err(|why| invalid_row(row, why))
    }
}

/// Returns whether a zone could have written this row, judged without any other row.
#[must_use]
pub fn is_well_formed_row(row: &Entry) -> bool {
    let (value, revision) = (&row.value.bytes, row.value.revision.0);
    let is_valid_with = |hash: ArchiveHash| {
        let header = Header {
            revision_number: revision,
            hash: hash.into(),
            ..Header::default()
        };
        ZoneRows::new(&header).is_ok_and(|mut rows| rows.check(row).is_ok())
    };
    match (&row.key[..], row.key.len()) {
        ([b'l', ..], 9) | ([b'L', ..], 13) => {
            // A split writes the records of earlier revisions.
            keys::last_number(&row.key) <= revision && log_record(value).is_ok()
        }
        ([b'w', b'p', ..], 10) => decode::<PartRecord>(value).is_ok(),
        _ => is_valid_with(ArchiveHash::Blake3) || is_valid_with(ArchiveHash::Sha256),
    }
}

fn inode(value: &Bytes) -> Result<(), Reason> {
    let record: InodeRecord = decode(value)?;
    let kind = records::kind_of(record.kind).map_err(|_| "unknown file kind")?;
    if !record.name.is_empty() {
        name(record.name.as_bytes())?;
    }
    let etag = record
        .content_etag()
        .map_err(|_| "the content hash is invalid")?;
    if kind != FileKind::File {
        return Ok(());
    }
    let etag = etag.ok_or("a file has no content hash")?;
    match record.place {
        place::INLINE if Etag::of(etag.algorithm, &record.inline) != etag => {
            Err("the inline content does not match its hash")
        }
        place::INLINE if record.size != record.inline.len() as u64 => {
            Err("the size does not match the inline content")
        }
        place::EXTERNAL if record.external.is_none() => Err("the external content names no store"),
        place::EXTERNAL => Ok(()),
        place::DELTA if record.stored_content().is_err() => Err("the id of the delta is invalid"),
        place::INLINE | place::BLOB | place::CHUNKS | place::DELTA
            if record.size <= CONTENT_BYTES_MAX =>
        {
            Ok(())
        }
        _ => Err("the content has an unknown storage location or is too large"),
    }
}

fn dentry(parent: u64, value: &Bytes) -> Result<(), Reason> {
    if value.is_empty() && is_forked(parent) {
        return Ok(());
    }
    let record: DentryRecord = decode(value)?;
    records::kind_of(record.kind).map_err(|_| "unknown file kind")?;
    match record.ino {
        0 => Err("a directory entry refers to no inode"),
        _ => Ok(()),
    }
}

fn log_record(value: &Bytes) -> Result<LogRecord, Reason> {
    let record: LogRecord = decode(value)?;
    for change in &record.changes {
        let paths = [Some(&change.path), change.old_path.as_ref()];
        if !paths.into_iter().flatten().all(|path| is_place(path)) {
            return Err("a log record has an invalid path");
        }
    }
    Ok(record)
}

/// Returns whether `path` is a valid file path, or the name of a lock that is not on a file.
fn is_place(path: &str) -> bool {
    is_lock_name(path) || path::names(path).all(|name| check_name(name).is_ok())
}

/// Decodes a history row. Returns the superseded record, or `None` if retention has removed it.
fn ended(value: &Bytes, end: Revision) -> Result<Option<Bytes>, Reason> {
    let ended: Ended = decode(value)?;
    if ended.since > end.0 {
        return Err("the revision is newer than the archive");
    }
    Ok(ended.into_state(end).ok())
}

/// Checks a key made of a directory's inode number and an entry name, and returns the number.
fn child(key: &[u8]) -> Result<u64, Reason> {
    let (parent, found) = number_then(key)?;
    name(found)?;
    Ok(parent)
}

/// Checks a row whose key is two inode numbers and whose value is empty.
fn pair(key: &[u8], value: &Bytes) -> Result<(), Reason> {
    let (source, ino) = number_then(key)?;
    match (source, number(ino)?, value.is_empty()) {
        (1.., 1.., true) => Ok(()),
        _ => Err("expected two inode numbers and an empty value"),
    }
}

fn name(name: &[u8]) -> Result<(), Reason> {
    let name = std::str::from_utf8(name).map_err(|_| "the name is not UTF-8")?;
    check_name(name).map_err(|_| "the file name is invalid")
}

fn service_row(key: &[u8]) -> Result<(), Reason> {
    match key {
        [0 | 1, names @ ..] if names.contains(&0) => {
            names.splitn(2, |byte| *byte == 0).try_for_each(text)
        }
        _ => Err("the key of a service row is malformed"),
    }
}

fn metadata_of(key: &[u8]) -> Result<(), Reason> {
    let (_, key) = number_then(key)?;
    metadata_key(key)
}

fn metadata_index(key: &[u8]) -> Result<(), Reason> {
    key.split_last_chunk::<8>()
        .and_then(|(key, _)| key.strip_suffix(&[0]))
        .ok_or("the inode number is missing")
        .and_then(metadata_key)
}

fn metadata_key(key: &[u8]) -> Result<(), Reason> {
    if key.len() > KEY_BYTES_MAX || key.contains(&0) {
        return Err("the metadata key is invalid");
    }
    text(key)
}

fn metadata(value: &[u8]) -> Result<(), Reason> {
    match value.len() <= VALUE_BYTES_MAX {
        true => Ok(()),
        false => Err("the metadata value is too large"),
    }
}

fn text(text: &[u8]) -> Result<(), Reason> {
    if text.is_empty() || text.len() > TEXT_BYTES_MAX {
        return Err("the name is empty or too long");
    }
    std::str::from_utf8(text).map_err(|_| "the name is not UTF-8")?;
    Ok(())
}

fn number(key: &[u8]) -> Result<u64, Reason> {
    let key = key.try_into().map_err(|_| "expected an 8-byte number")?;
    Ok(u64::from_be_bytes(key))
}

fn number_then(key: &[u8]) -> Result<(u64, &[u8]), Reason> {
    let (number, rest) = key.split_first_chunk::<8>().ok_or("a number is missing")?;
    Ok((u64::from_be_bytes(*number), rest))
}

fn eight_bytes(value: &[u8]) -> Result<(), Reason> {
    number(value).map(drop)
}

fn count(value: &[u8]) -> Result<(), Reason> {
    match number(value)? {
        uses if i64::try_from(uses).is_ok() => Ok(()),
        _ => Err("the reference count is negative"),
    }
}

fn decode<M: Message + Default>(value: &Bytes) -> Result<M, Reason> {
    M::decode(value.clone()).map_err(|_| "the record cannot be decoded")
}

fn invalid_row(row: &Entry, why: Reason) -> Error {
    Error::corrupt(
        "the archive contains an invalid row; it was modified or not written by an export",
    )
    .with("why", why)
    .with("row", key_shown(row))
}

fn newer(row: &Entry) -> Error {
    Error::unsupported(
        "the archive has rows that this version of Nexus does not know; use the version \
         that wrote it, or a newer one",
    )
    .with("row", key_shown(row))
}

fn key_shown(row: &Entry) -> String {
    shown(&String::from_utf8_lossy(&row.key))
}

#[cfg(test)]
mod tests;
