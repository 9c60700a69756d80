//! The state that readers see: memtables layered over a read transaction on the file.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{KeyRange, Restoring, Revision, ScanDirection, Value};
use parking_lot::RwLock;
use redb::{
    AccessGuard, Database, ReadOnlyTable, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    StorageError,
};

use crate::batch::Facts;
use crate::damage;
use crate::layout::{self, ROWS, bounds};
use crate::memtable::Memtable;
use crate::merge::{Merge, Row, RowInFile, Source};
use crate::open::{Opened, Readers};
use crate::recent::TxnIds;
use crate::snapshots::Snapshots;

type Result<T, E = StorageError> = std::result::Result<T, E>;

/// The current view, or `None` once the store is closed. Only the committer changes it.
pub(crate) type Shared = Arc<RwLock<Option<View>>>;

/// A consistent state of the store.
pub(crate) struct View {
    pub(crate) opened: Arc<Opened>,
    /// The memtable that receives new commits.
    pub(crate) active: Memtable,
    pub(crate) below: Arc<FrozenLayers>,
    pub(crate) revision: Revision,
    pub(crate) snapshots: Snapshots,
    /// The restore in progress, if any. No other request is served until it ends.
    pub(crate) restoring: Option<Restoring>,
}

/// The immutable layers, which may be read without a lock.
pub(crate) struct FrozenLayers {
    /// The memtable that is being flushed.
    pub(crate) sealed: Option<Arc<Sealed>>,
    pub(crate) base: Arc<FileRows>,
}

/// A memtable that accepts no more changes.
pub(crate) struct Sealed {
    pub(crate) changes: Memtable,
    pub(crate) ids: Option<TxnIds>,
    /// What the file records together with these changes.
    pub(crate) facts: Facts,
}

/// The rows in the file as of one durable commit.
pub(crate) struct FileRows {
    table: ReadOnlyTable<&'static [u8], &'static [u8]>,
    /// Declared last, so that it is dropped after the table.
    _readers: Arc<Readers>,
}

/// Memtables, newest first, layered over the rows in the file.
#[derive(Clone, Copy)]
pub(crate) struct Layers<'a> {
    pub(crate) memtables: &'a [&'a Memtable],
    pub(crate) base: &'a FileRows,
}

impl View {
    pub(crate) fn new(
        opened: Opened,
        revision: Revision,
        restoring: Option<Restoring>,
    ) -> Result<Self, redb::Error> {
        let base = FileRows::newest(opened.db(), opened.readers())?;
        Ok(Self {
            opened: Arc::new(opened),
            active: Memtable::default(),
            below: Arc::new(FrozenLayers::from(base)),
            revision,
            snapshots: Snapshots::default(),
            restoring,
        })
    }

    pub(crate) fn sealed(&self) -> Option<&Sealed> {
        self.below.sealed.as_deref()
    }

    /// Returns the memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Memtable> {
        std::iter::once(&self.active).chain(self.below.memtable())
    }
}

impl From<FileRows> for FrozenLayers {
    fn from(base: FileRows) -> Self {
        let base = Arc::new(base);
        Self { sealed: None, base }
    }
}

impl FrozenLayers {
    pub(crate) fn memtable(&self) -> Option<&Memtable> {
        self.sealed.as_ref().map(|sealed| &sealed.changes)
    }
}

impl FileRows {
    /// Opens the rows as of redb's latest commit.
    pub(crate) fn newest(db: &Database, readers: Arc<Readers>) -> Result<Self, redb::Error> {
        damage::caught(|| {
            Ok(Self {
                table: db.begin_read()?.open_table(ROWS)?,
                _readers: readers,
            })
        })
    }

    /// Returns the number of bytes of the file that the rows occupy.
    pub(crate) fn bytes(&self) -> Result<u64> {
        let stats = self.table.stats()?;
        Ok(stats.stored_bytes() + stats.metadata_bytes() + stats.fragmented_bytes())
    }

    pub(crate) fn count(&self) -> Result<u64> {
        self.table.len()
    }

    /// Returns about `bytes` of the rows from `start` on, and the key of the next row if there is one.
    pub(crate) fn slice(&self, start: &[u8], bytes: usize) -> Result<(Memtable, Option<Bytes>)> {
        let mut slice = Memtable::default();
        for row in ReadableTable::range(&self.table, start..)? {
            let (key, value) = row?;
            let key = Bytes::copy_from_slice(key.value());
            if slice.bytes() > bytes {
                return Ok((slice, Some(key)));
            }
            slice.set(key, Some(layout::decode(value.value())?));
        }
        Ok((slice, None))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        self.look(key, |row| row.map(layout::decode).transpose())?
    }

    fn look<T>(&self, key: &[u8], see: impl FnOnce(Option<&[u8]>) -> T) -> Result<T> {
        let row = ReadableTable::get(&self.table, key)?;
        Ok(see(row.as_ref().map(AccessGuard::value)))
    }
}

impl<'a> Layers<'a> {
    /// Calls `see` with the revision and bytes of the value of `key`.
    pub(crate) fn look<T>(
        &self,
        key: &[u8],
        see: impl FnOnce(Option<(Revision, &[u8])>) -> T,
    ) -> Result<T> {
        let mut memtables = self.memtables.iter();
        match memtables.find_map(|memtable| memtable.get(key)) {
            Some(value) => Ok(see(value.map(|value| (value.revision, &value.bytes[..])))),
            None => self
                .base
                .look(key, |row| row.map(layout::split).transpose().map(see))?,
        }
    }

    /// Returns the live rows in a range.
    pub(crate) fn rows(&self, range: &KeyRange, direction: ScanDirection) -> Result<Merge<'a>> {
        let mut sources = Vec::with_capacity(self.memtables.len() + 1);
        for memtable in self.memtables.iter().filter(|layer| !layer.is_empty()) {
            let rows = memtable.range(range).map(in_memory);
            let rows = in_order(rows, direction);
            sources.push(Source::new(rows, Some(memtable.removed()))?);
        }
        let rows = ReadableTable::range(&self.base.table, bounds(range))?;
        let rows = in_order(rows.map(in_file), direction);
        sources.push(Source::new(rows, None)?);
        Ok(Merge::new(sources, direction))
    }
}

fn in_order<'a, T>(
    rows: impl DoubleEndedIterator<Item = T> + 'a,
    direction: ScanDirection,
) -> Box<dyn Iterator<Item = T> + 'a> {
    match direction {
        ScanDirection::Forward => Box::new(rows),
        ScanDirection::Backward => Box::new(rows.rev()),
    }
}

fn in_file(row: Result<RowInFile<'_>>) -> Result<Row<'_>> {
    row.map(|(key, row)| Row::InFile(key, row))
}

fn in_memory<'a>((key, value): (&'a Bytes, &'a Option<Value>)) -> Result<Row<'a>> {
    Ok(Row::InMemory(key, value.as_ref()))
}
