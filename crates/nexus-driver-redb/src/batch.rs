//! Writes memtables to the redb file in one write transaction.

use nexus_kernel::{Error, Revision};
use redb::{StorageError, WriteTransaction};

use crate::layers::FileRows;
use crate::layout::{
    FACTS, FORMAT, FORMAT_FACT, FORMAT_WITHOUT_WAL, RECENT, RESERVED_FACT, REVISION_FACT, ROWS,
    WAL_FACTS, bounds,
};
use crate::memtable::Memtable;
use crate::open::Opened;
use crate::recent::TxnIds;
use crate::wal::WalFacts;
use crate::{damage, error, sorted_changes};

/// The changes that become durable together.
pub(crate) struct Batch<'a> {
    /// The memtables to write, oldest first.
    pub(crate) layers: &'a [&'a Memtable],
    pub(crate) ids: &'a [&'a TxnIds],
    pub(crate) facts: Facts,
    /// Whether to persist the allocator state (redb's quick repair), so that a restart after a
    /// crash need not scan the whole file. This costs a second flush, and makes the write at least
    /// 50% slower.
    pub(crate) notes_free_pages: bool,
}

/// What the file records about itself with each batch.
#[derive(Clone, Copy)]
pub(crate) struct Facts {
    pub(crate) newest: Revision,
    /// The highest revision that may become visible before the next flush.
    pub(crate) reserved: Revision,
    /// The log that receives later commits, if there is one.
    pub(crate) wal: Option<WalFacts>,
}

/// The reason why a batch did not become durable.
pub(crate) enum Failure {
    /// The flush barrier failed. Nothing was written, and the write may be retried.
    Barrier(Error),
    /// The file or its log could not be read or written. If the commit had begun, it is unknown
    /// whether it is durable.
    File {
        error: redb::Error,
        committing: bool,
    },
}

impl Batch<'_> {
    /// Writes and flushes the batch, and returns the file's new rows.
    pub(crate) fn write(&self, opened: &Opened) -> Result<FileRows, Failure> {
        damage::caught(|| self.commit(opened))
    }

    fn commit(&self, opened: &Opened) -> Result<FileRows, Failure> {
        let mut txn = opened.db().begin_write().map_err(Failure::before)?;
        txn.set_quick_repair(self.notes_free_pages);
        self.fill(&txn).map_err(Failure::before)?;
        txn.commit().map_err(Failure::during)?;
        FileRows::newest(opened.db(), opened.readers()).map_err(Failure::during)
    }

    fn fill(&self, txn: &WriteTransaction) -> Result<(), redb::Error> {
        write_rows(txn, self.layers)?;
        self.facts.store(txn)?;
        if !self.ids.is_empty() {
            let mut recent = txn.open_table(RECENT)?;
            self.ids.iter().try_for_each(|ids| ids.store(&mut recent))?;
        }
        Ok(())
    }
}

/// Writes each row once, with its value from the newest layer, which is the last.
pub(crate) fn write_rows(txn: &WriteTransaction, layers: &[&Memtable]) -> Result<(), redb::Error> {
    let mut rows = txn.open_table(ROWS)?;
    let mut newer = layers;
    while let Some((layer, rest)) = newer.split_first() {
        newer = rest;
        for range in layer.removed().iter() {
            rows.retain_in(bounds(&range), |_, _| false)?;
        }
        let is_newest = |key: &[u8]| newer.iter().all(|layer| layer.get(key).is_none());
        let changes: Vec<_> = layer.iter().filter(|(key, _)| is_newest(key)).collect();
        sorted_changes::apply(&mut rows, &changes)?;
    }
    Ok(())
}

impl Facts {
    fn store(self, txn: &WriteTransaction) -> Result<(), redb::Error> {
        let mut table = txn.open_table(FACTS)?;
        table.insert(REVISION_FACT, self.newest.0)?;
        table.insert(RESERVED_FACT, self.reserved.0)?;
        table.insert(FORMAT_FACT, self.wal.map_or(FORMAT_WITHOUT_WAL, |_| FORMAT))?;
        let wal = self.wal.map(|wal| [wal.id, wal.capacity, wal.start]);
        for (nth, name) in WAL_FACTS.into_iter().enumerate() {
            match wal {
                Some(numbers) => table.insert(name, numbers[nth])?,
                None => table.remove(name)?,
            };
        }
        Ok(())
    }
}

impl From<StorageError> for Failure {
    /// Converts the error of a call that did not complete, whose outcome is unknown.
    fn from(error: StorageError) -> Self {
        Self::during(error)
    }
}

impl Failure {
    pub(crate) fn before(error: impl Into<redb::Error>) -> Self {
        Self::File {
            error: error.into(),
            committing: false,
        }
    }

    pub(crate) fn during(error: impl Into<redb::Error>) -> Self {
        Self::File {
            error: error.into(),
            committing: true,
        }
    }

    /// Returns the error for each caller that was waiting for the write.
    pub(crate) fn answer(&self) -> Error {
        match self {
            Self::Barrier(cause) => error::barrier(cause),
            Self::File {
                error,
                committing: true,
            } => error::translate(error).outcome_unknown(),
            Self::File { error, .. } => error::translate(error),
        }
    }

    /// Returns whether the store can keep running and retry the write.
    pub(crate) fn may_be_tried_again(&self) -> bool {
        matches!(self, Self::Barrier(_))
    }
}
