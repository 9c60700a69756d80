//! The write-ahead log, which makes a group of commits durable with one append and one flush.
//!
//! The log is a ring in a file of its own. A position counts all bytes that were ever appended, and
//! a record lies at its position modulo the capacity. The database records the position from which
//! it needs the log, so each checkpoint frees the part of the ring before that position. The file
//! grows in steps that are filled with zeros, so most flushes have no file metadata to write. It is
//! emptied again when a checkpoint ends without a commit having arrived.

mod changes;
mod place;
mod record;
mod replay;

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use nexus_kernel::Revision;
use redb::StorageBackend;

pub(crate) use self::changes::{Prefix, Unlogged};
pub(crate) use self::place::WalPlace;
pub(crate) use self::record::MARK_BYTES;
pub(crate) use self::replay::{replay, salvage};
use crate::checked_file::Checks;

const CAPACITY_MIN: usize = 4 << 10;
const CAPACITY_MAX: usize = 64 << 20;
/// Larger changes go straight to the database, because writing them twice costs more than it saves.
pub(crate) const CHANGES_BYTES_MAX: usize = 512 << 10;
const GROWTH_MIN: u64 = 64 << 10;
/// The largest step by which the file grows.
pub(crate) const GROWTH_MAX: u64 = 1 << 20;
/// Linux caches a file in units as large as the writes that filled it, and each small append and
/// flush then has to go through a whole unit.
static ZEROS: [u8; 32 << 10] = [0; _];

/// What the database records about its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WalFacts {
    /// A random number that seeds the checksums, so that records of another log are invalid.
    pub(crate) id: u64,
    pub(crate) capacity: u64,
    /// The position of the first record that the database may lack.
    pub(crate) start: u64,
}

/// A log that is open for appending.
pub(crate) struct Wal {
    file: Arc<dyn StorageBackend>,
    file_bytes: u64,
    /// The positions that have been filled with zeros since the file was empty, up to one lap.
    allocated: Range<u64>,
    facts: WalFacts,
    /// The position of the next record.
    end: u64,
    /// The buffer in which records are assembled.
    record: Vec<u8>,
}

impl Wal {
    /// Creates an empty log for a memtable of this size. It may be used once the database has
    /// durably recorded its [facts](Self::after_checkpoint).
    pub(crate) fn create(place: &WalPlace, memtable_bytes_max: usize) -> io::Result<Self> {
        let capacity = memtable_bytes_max.clamp(CAPACITY_MIN, CAPACITY_MAX);
        Ok(Self {
            file: place.create()?,
            file_bytes: 0,
            allocated: 0..0,
            facts: WalFacts {
                id: RandomState::new().hash_one(0),
                capacity: capacity.next_multiple_of(CAPACITY_MIN) as u64,
                start: 0,
            },
            end: 0,
            record: Vec::new(),
        })
    }

    /// Returns the facts for a checkpoint that includes every record so far.
    pub(crate) fn after_checkpoint(&self) -> WalFacts {
        WalFacts {
            start: self.end,
            ..self.facts
        }
    }

    /// Frees the records that a finished checkpoint includes.
    pub(crate) fn checkpointed(&mut self, facts: WalFacts) {
        self.facts = facts;
        self.record = Vec::new();
        let is_large = self.allocated.end - self.allocated.start > facts.capacity / 8;
        if self.used() == 0 && is_large {
            // No flush is needed, because a replay accepts no record from an earlier position.
            if let Err(cause) = self.file.set_len(0) {
                tracing::warn!(%cause, "could not free the disk space of the write-ahead log");
            }
            (self.file_bytes, self.allocated) = (0, self.end..self.end);
        }
    }

    /// Returns whether a record with `bytes` of encoded changes may be appended.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        bytes <= CHANGES_BYTES_MAX && self.used() + record::bytes(bytes) <= self.facts.capacity
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.used() >= self.facts.capacity / 2
    }

    /// Appends and flushes a record that [fits](Self::fits). After an error the log must not be
    /// used again.
    pub(crate) fn append(
        &mut self,
        changes: &[u8],
        newest: Revision,
        reserved: Revision,
        database: &Checks,
    ) -> io::Result<()> {
        let WalFacts { id, capacity, .. } = self.facts;
        let header = record::Header {
            position: self.end,
            newest,
            reserved,
        };
        header.encode(id, changes, &mut self.record);
        let (offset, bytes) = (self.end % capacity, self.record.len() as u64);
        let before_wrap = bytes.min(capacity - offset);
        self.allocate_until(self.end + bytes)?;
        let (first, wrapped) = self.record.split_at(index(before_wrap));
        self.file.write(offset, first)?;
        if !wrapped.is_empty() {
            self.file.write(0, wrapped)?;
        }
        self.file.sync_data()?;
        self.end += bytes;
        database.set_wal_mark(&record::mark(id, self.end));
        Ok(())
    }

    fn used(&self) -> u64 {
        self.end - self.facts.start
    }

    fn allocate_until(&mut self, position: u64) -> io::Result<()> {
        let capacity = self.facts.capacity;
        let lap_end = self.allocated.start + capacity;
        while self.allocated.end < position.min(lap_end) {
            let Range { start, end } = self.allocated;
            let (step, from) = ((end - start).clamp(GROWTH_MIN, GROWTH_MAX), end % capacity);
            let to = (from + step.min(lap_end - end)).min(capacity);
            if to > self.file_bytes {
                self.file.set_len(to)?;
                self.file_bytes = to;
            }
            for offset in (from..to).step_by(ZEROS.len()) {
                self.file
                    .write(offset, &ZEROS[..ZEROS.len().min(index(to - offset))])?;
            }
            self.allocated.end += to - from;
        }
        Ok(())
    }
}

fn index(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a log has at most 64 MiB")
}
