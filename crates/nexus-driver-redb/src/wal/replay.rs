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
    if marked.is_some_and(|marked| marked > end) || ring.records_from(end + 1).next().is_some() {
        return Err(error::damaged_wal().with("position", end));
    }
    Ok(replayed)
}

/// Reads every whole record of a log that may be damaged. If records are missing, also returns the
/// revision of the last commit before them.
pub(crate) fn salvage(
    bytes: Vec<u8>,
    facts: WalFacts,
    mark: &[u8; MARK_BYTES],
    stored: Revision,
) -> (Replayed, Option<Revision>) {
    let ring = Ring::new(bytes, facts);
    let mut replayed = Replayed {
        newest: stored,
        ..Replayed::default()
    };
    let mut positions = Vec::from_iter(ring.records_from(facts.start));
    positions.sort_unstable();
    let (mut end, mut broken) = (facts.start, None);
    for (header, changes) in positions.into_iter().filter_map(|at| ring.record_at(at)) {
        let is_applied = header.newest <= replayed.newest
            || changes::apply(changes, &mut replayed.rows, &mut replayed.ids).is_some();
        if header.position != end || !is_applied {
            broken.get_or_insert(replayed.newest);
        }
        replayed.newest = replayed.newest.max(header.newest);
        replayed.reserved = replayed.reserved.max(header.reserved);
        end = header.position + record::bytes(changes.len());
    }
    if record::marked_end(facts.id, mark).is_some_and(|marked| marked > end) {
        broken.get_or_insert(replayed.newest);
    }
    (replayed, broken)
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
        let bytes = read.map_err(|cause| match cause.kind() {
            ErrorKind::NotFound => error::missing_wal(),
            _ => error::io(&cause),
        })?;
        Ok(Self::new(bytes, facts))
    }

    fn new(mut bytes: Vec<u8>, facts: WalFacts) -> Self {
        if bytes.len() as u64 == facts.capacity {
            bytes.extend_from_within(..bytes.len().min(HEADER_BYTES + CHANGES_BYTES_MAX));
        }
        Self { bytes, facts }
    }

    fn record_at(&self, position: u64) -> Option<(Header, &[u8])> {
        let bytes = self.bytes.get(index(position % self.facts.capacity)..)?;
        Header::decode(self.facts.id, bytes).filter(|(header, _)| header.position == position)
    }

    /// Returns the positions of the whole records from `first` on, in the order of the file.
    fn records_from(&self, first: u64) -> impl Iterator<Item = u64> {
        (0..self.bytes.len())
            .step_by(WORD)
            .filter_map(move |offset| {
                Header::claimed_position(&self.bytes[offset..]).filter(|&position| {
                    position >= first
                        && position % self.facts.capacity == offset as u64
                        && self.record_at(position).is_some()
                })
            })
    }
}
