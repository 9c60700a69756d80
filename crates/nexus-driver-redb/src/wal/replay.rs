//! Reads the commits that a crash left in the write-ahead log.
//!
//! The log ends at the first record that is not whole. A crash can tear only the last record, which
//! was never acknowledged. If a later record is whole, or the mark in the database names a later
//! position, the record was durable once, and the log is reported as damaged.

use std::io::ErrorKind;

use nexus_kernel::{Result, Revision, TxnId};

use super::record::{self, HEADER_BYTES, Header, MARK_BYTES, WORD};
use super::{CAPACITY_MAX, CHANGES_BYTES_MAX, WalFacts, WalPlace, changes, index};
use crate::error;
use crate::memtable::Memtable;

/// The commits that the database lacks.
#[derive(Default)]
pub(crate) struct Replayed {
    pub(crate) rows: Memtable,
    pub(crate) ids: Vec<(TxnId, Revision)>,
    pub(crate) newest: Revision,
    pub(crate) reserved: Revision,
}

/// Reads the log of a database whose newest commit is `stored`.
pub(crate) fn replay(
    place: &WalPlace,
    facts: WalFacts,
    mark: &[u8; MARK_BYTES],
    stored: Revision,
) -> Result<Replayed> {
    let ring = Ring::read(place, facts)?;
    let mut replayed = Replayed {
        newest: stored,
        ..Replayed::default()
    };
    let mut end = facts.start;
    while let Some((header, changes)) = ring.record_at(end) {
        // A checkpoint can overtake the record of a `sync` that waited for the barrier.
        if header.newest > replayed.newest {
            changes::apply(changes, &mut replayed.rows, &mut replayed.ids)
                .ok_or_else(|| error::damaged_wal().with("position", end))?;
            replayed.newest = header.newest;
        }
        replayed.reserved = replayed.reserved.max(header.reserved);
        end += record::bytes(changes.len());
    }
    let marked = record::marked_end(facts.id, mark);
    if marked.is_some_and(|marked| marked > end) || ring.has_record_after(end) {
        return Err(error::damaged_wal().with("position", end));
    }
    Ok(replayed)
}

/// The contents of the log, followed by its beginning again so that no record wraps around.
struct Ring {
    bytes: Vec<u8>,
    facts: WalFacts,
}

impl Ring {
    fn read(place: &WalPlace, facts: WalFacts) -> Result<Self> {
        if !(1..=CAPACITY_MAX as u64).contains(&facts.capacity) {
            return Err(error::damaged_wal().with("capacity", facts.capacity));
        }
        let read = place.read(facts.capacity);
        let mut bytes = read.map_err(|cause| match cause.kind() {
            ErrorKind::NotFound => error::missing_wal(),
            _ => error::io(&cause),
        })?;
        if bytes.len() as u64 == facts.capacity {
            bytes.extend_from_within(..bytes.len().min(HEADER_BYTES + CHANGES_BYTES_MAX));
        }
        Ok(Self { bytes, facts })
    }

    fn record_at(&self, position: u64) -> Option<(Header, &[u8])> {
        let bytes = self.bytes.get(index(position % self.facts.capacity)..)?;
        Header::decode(self.facts.id, bytes).filter(|(header, _)| header.position == position)
    }

    fn has_record_after(&self, end: u64) -> bool {
        (0..self.bytes.len()).step_by(WORD).any(|offset| {
            Header::claimed_position(&self.bytes[offset..]).is_some_and(|position| {
                position > end
                    && position % self.facts.capacity == offset as u64
                    && self.record_at(position).is_some()
            })
        })
    }
}
