//! Remembers the ids of recent transactions, so that a retry is recognised and not applied twice.
//!
//! In memory the ids are in a map. On disk each flush writes one row with its ids and revisions
//! concatenated, so a flush costs one small row however many ids it has. The ids of a whole flush
//! are forgotten once there are enough newer ones.

use std::collections::{HashMap, VecDeque};

use nexus_kernel::{Revision, TxnId};
use redb::{ReadableTable, StorageError, Table};

/// The minimum number of ids that are remembered.
const REMEMBERED_MIN: usize = 4096;

const ID_LEN: usize = 16;
const RECORD_LEN: usize = ID_LEN + 8;

/// The ids of recently applied transactions, with their revisions.
#[derive(Default)]
pub(crate) struct RecentTxnIds {
    revisions: HashMap<TxnId, Revision>,
    flushes: VecDeque<Vec<TxnId>>,
    /// The ids that have not been passed to a flush yet.
    fresh: Vec<TxnId>,
}

/// The changes that one flush makes to the table of ids.
pub(crate) struct TxnIds {
    row: u64,
    records: Vec<u8>,
    /// The number of oldest rows to delete.
    forgotten: usize,
}

impl RecentTxnIds {
    pub(crate) fn load(
        table: &impl ReadableTable<u64, &'static [u8]>,
    ) -> Result<Self, StorageError> {
        let mut recent = Self::default();
        for row in table.iter()? {
            let (_, records) = row?;
            for record in records.value().chunks_exact(RECORD_LEN) {
                let (id, revision) = decode(record);
                recent.remember(id, revision);
            }
            recent.end_flush();
        }
        Ok(recent)
    }

    pub(crate) fn revision_of(&self, id: TxnId) -> Option<Revision> {
        self.revisions.get(&id).copied()
    }

    pub(crate) fn remember(&mut self, id: TxnId, revision: Revision) {
        self.revisions.insert(id, revision);
        self.fresh.push(id);
    }

    /// Returns the ids that the flush up to `newest` must store, and forgets those that are old
    /// enough.
    pub(crate) fn take_fresh(&mut self, newest: Revision) -> Option<TxnIds> {
        if self.fresh.is_empty() {
            return None;
        }
        let mut records = Vec::with_capacity(self.fresh.len() * RECORD_LEN);
        for id in &self.fresh {
            records.extend_from_slice(&id.0.to_be_bytes());
            records.extend_from_slice(&self.revisions[id].0.to_be_bytes());
        }
        self.end_flush();
        let mut forgotten = 0;
        while self.oldest_is_dispensable() {
            forgotten += 1;
            for id in self.flushes.pop_front().into_iter().flatten() {
                self.revisions.remove(&id);
            }
        }
        Some(TxnIds {
            row: newest.0,
            records,
            forgotten,
        })
    }

    fn end_flush(&mut self) {
        self.flushes.push_back(std::mem::take(&mut self.fresh));
    }

    fn oldest_is_dispensable(&self) -> bool {
        let oldest = self.flushes.front().map_or(0, Vec::len);
        oldest > 0 && self.revisions.len() - oldest >= REMEMBERED_MIN
    }
}

impl TxnIds {
    pub(crate) fn store(
        &self,
        table: &mut Table<'_, u64, &'static [u8]>,
    ) -> Result<(), StorageError> {
        table.insert(self.row, &self.records[..])?;
        for _ in 0..self.forgotten {
            table.pop_first()?;
        }
        Ok(())
    }
}

fn decode(record: &[u8]) -> (TxnId, Revision) {
    let (id, revision) = record.split_at(ID_LEN);
    let id = u128::from_be_bytes(id.try_into().expect("16 bytes were split off"));
    let revision = u64::from_be_bytes(revision.try_into().expect("8 bytes are left"));
    (TxnId(id), Revision(revision))
}
