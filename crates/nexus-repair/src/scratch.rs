//! A sorted map in a temporary file, which holds the zone's rows and the repair's own notes.

use std::cell::RefCell;
use std::iter;
use std::path::Path;

use bytes::Bytes;
use nexus_kernel::{Error, KeyRange, Result, Revision};
use nexus_tree::{keys, records};
use redb::{Database, ReadableTable, Table, TableDefinition, WriteTransaction};

const CACHE_BYTES: usize = 32 << 20;

type Slice = &'static [u8];

/// Where a row comes from. Of two rows with one revision, that with the later origin wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The repair made it from other rows.
    Rebuilt,
    /// A page that no checksum covers.
    Stray,
    Backup,
    Verified,
}

#[derive(Clone)]
pub(crate) struct Row {
    pub key: Bytes,
    pub bytes: Bytes,
    pub revision: Revision,
    pub origin: Origin,
}

impl Row {
    pub(crate) fn decode<M: prost::Message + Default>(&self) -> Result<M> {
        records::decode(self.bytes.clone())
    }

    /// Returns the inode number that follows the tag of the key.
    pub(crate) fn ino(&self) -> u64 {
        keys::last_number(self.key.get(..9).unwrap_or_default())
    }

    /// Returns the rest of the key.
    pub(crate) fn text_from(&self, offset: usize) -> String {
        String::from_utf8_lossy(&self.key[offset..]).into_owned()
    }

    /// Returns the revision at the end of the key.
    pub(crate) fn stamp(&self) -> Revision {
        Revision(keys::last_number(&self.key))
    }

    fn read(key: &[u8], stored: &[u8]) -> Self {
        use Origin::{Backup, Rebuilt, Stray, Verified};
        Self {
            key: Bytes::copy_from_slice(key),
            origin: [Rebuilt, Stray, Backup, Verified][usize::from(stored[0])],
            revision: Revision(keys::last_number(&stored[..9])),
            bytes: Bytes::copy_from_slice(&stored[9..]),
        }
    }
}

/// The tags of the repair's own rows, which sort before those of the zone.
#[derive(Clone, Copy)]
pub(crate) enum Note {
    /// By inode: what the log last says about it.
    LoggedInode = 1,
    /// By service and name: the last change of a service row. The value is empty for a removal.
    LoggedRecord,
    /// By inode, parent and name: a name that leads to the inode.
    Name,
    /// By inode: an earlier state that history may lack.
    Spare,
    /// By inode: a file whose content is lost.
    Unreadable,
    /// By etag and number: where the damaged folder has a copy of the blob.
    Copy,
    /// By the key of a reference count: the size of the content, or nothing if it is lost.
    Checked,
    /// By inode: a directory that only administrators may enter.
    Closed,
}

impl Note {
    pub(crate) fn key(self, rest: &[u8]) -> Bytes {
        [&[self as u8], rest].concat().into()
    }

    pub(crate) fn of(self, ino: u64) -> Bytes {
        self.key(&ino.to_be_bytes())
    }

    pub(crate) fn all(self) -> KeyRange {
        prefix(&[self as u8])
    }
}

pub(crate) fn prefix(bytes: &[u8]) -> KeyRange {
    KeyRange::prefix(Bytes::copy_from_slice(bytes))
}

/// Returns the range of the zone's rows, which excludes those of drivers.
pub(crate) fn zone_rows() -> KeyRange {
    KeyRange {
        start: Bytes::from_static(b" "),
        ..keys::everything()
    }
}

/// A file without a name, with one transaction that is never committed.
pub(crate) struct ScratchFile {
    transaction: WriteTransaction,
    _database: Database,
}

impl ScratchFile {
    pub(crate) fn new(folder: &Path) -> Result<Self> {
        let file = tempfile::tempfile_in(folder).map_err(failed)?;
        let file = redb::backends::FileBackend::new(file).map_err(failed)?;
        let mut builder = Database::builder();
        let database = builder
            .set_cache_size(CACHE_BYTES)
            .create_with_backend(file);
        let database = database.map_err(failed)?;
        Ok(Self {
            transaction: database.begin_write().map_err(failed)?,
            _database: database,
        })
    }
}

pub(crate) struct Scratch<'a>(RefCell<Table<'a, Slice, Slice>>);

impl<'a> Scratch<'a> {
    pub(crate) fn open(file: &'a ScratchFile) -> Result<Self> {
        let table = file.transaction.open_table(TableDefinition::new("rows"));
        Ok(Self(RefCell::new(table.map_err(failed)?)))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Row>> {
        let table = self.0.borrow();
        let found = table.get(key).map_err(failed)?;
        Ok(found.map(|stored| Row::read(key, stored.value())))
    }

    pub(crate) fn has(&self, key: &[u8]) -> Result<bool> {
        Ok(self.0.borrow().get(key).map_err(failed)?.is_some())
    }

    pub(crate) fn put_as(&self, key: &[u8], bytes: &[u8], at: Revision, by: Origin) -> Result<()> {
        let stored = [&[by as u8][..], &at.0.to_be_bytes(), bytes].concat();
        let mut table = self.0.borrow_mut();
        table.insert(key, &stored[..]).map(drop).map_err(failed)
    }

    /// Stores a row that the repair has made.
    pub(crate) fn put(&self, key: &[u8], bytes: &[u8], at: Revision) -> Result<()> {
        self.put_as(key, bytes, at, Origin::Rebuilt)
    }

    pub(crate) fn put_if_absent(&self, key: &[u8], bytes: &[u8], at: Revision) -> Result<()> {
        match self.has(key)? {
            true => Ok(()),
            false => self.put(key, bytes, at),
        }
    }

    pub(crate) fn remove(&self, key: &[u8]) -> Result<()> {
        self.0.borrow_mut().remove(key).map(drop).map_err(failed)
    }

    pub(crate) fn first(&self, range: &KeyRange) -> Result<Option<Row>> {
        self.end_of(range, false)
    }

    pub(crate) fn last(&self, range: &KeyRange) -> Result<Option<Row>> {
        self.end_of(range, true)
    }

    fn end_of(&self, range: &KeyRange, is_last: bool) -> Result<Option<Row>> {
        let (table, range) = (self.0.borrow(), &range.start[..]..&range.end[..]);
        let mut rows = table.range(range).map_err(failed)?;
        let found = if is_last {
            rows.next_back()
        } else {
            rows.next()
        };
        let found = found.transpose().map_err(failed)?;
        Ok(found.map(|(key, stored)| Row::read(key.value(), stored.value())))
    }

    /// Iterates over a range, and sees the changes that are made ahead of its position.
    pub(crate) fn scan(&self, mut range: KeyRange) -> impl Iterator<Item = Result<Row>> {
        iter::from_fn(move || {
            let row = self.first(&range).transpose()?;
            Some(row.inspect(|row| range.start = keys::next_key(&row.key)))
        })
    }

    pub(crate) fn scan_back(&self, mut range: KeyRange) -> impl Iterator<Item = Result<Row>> {
        iter::from_fn(move || {
            let row = self.last(&range).transpose()?;
            Some(row.inspect(|row| range.end = row.key.clone()))
        })
    }

    pub(crate) fn each(&self, range: KeyRange, mut f: impl FnMut(Row) -> Result<()>) -> Result<()> {
        self.scan(range).try_for_each(|row| f(row?))
    }
}

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::unavailable("the repair cannot use its temporary file; check the new folder's disk")
        .with("cause", cause)
}
