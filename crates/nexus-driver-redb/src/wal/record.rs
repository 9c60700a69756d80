//! The framing of a log record, and the mark that says how far the log is known to be durable.
//!
//! A record consists of five little-endian 64-bit numbers (its checksum, its position, the length
//! of its changes, the newest revision and the reserved revision), the changes, and padding to a
//! multiple of eight bytes. The checksum covers the other four numbers and the changes.

use nexus_kernel::Revision;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The size of a number in a header. Records start at multiples of this size.
pub(super) const WORD: usize = 8;
pub(super) const HEADER_BYTES: usize = 5 * WORD;
pub(crate) const MARK_BYTES: usize = 2 * WORD;

#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) position: u64,
    /// The revision of the last commit in the record.
    pub(super) newest: Revision,
    /// The highest revision that may become visible before the next flush.
    pub(super) reserved: Revision,
}

/// Returns the size of a record that holds this many bytes of changes.
pub(super) fn bytes(changes: usize) -> u64 {
    (HEADER_BYTES + changes).next_multiple_of(WORD) as u64
}

impl Header {
    /// Replaces the contents of `record` with a record of the log `id`.
    pub(super) fn encode(self, id: u64, changes: &[u8], record: &mut Vec<u8>) {
        let length = changes.len() as u64;
        record.clear();
        for number in [0, self.position, length, self.newest.0, self.reserved.0] {
            record.extend_from_slice(&number.to_le_bytes());
        }
        record.extend_from_slice(changes);
        let checksum = xxh3_64_with_seed(&record[WORD..], id);
        record[..WORD].copy_from_slice(&checksum.to_le_bytes());
        record.resize(record.len().next_multiple_of(WORD), 0);
    }

    /// Returns the position that the record at the start of `bytes` claims, without verifying it.
    pub(super) fn claimed_position(bytes: &[u8]) -> Option<u64> {
        word(bytes, 1)
    }

    /// Returns the record at the start of `bytes` with its changes, if it is a whole record of the
    /// log `id`.
    pub(super) fn decode(id: u64, bytes: &[u8]) -> Option<(Self, &[u8])> {
        let length = usize::try_from(word(bytes, 2)?).ok()?;
        let record = bytes.get(..HEADER_BYTES.checked_add(length)?)?;
        let header = Self {
            position: word(record, 1)?,
            newest: Revision(word(record, 3)?),
            reserved: Revision(word(record, 4)?),
        };
        let is_whole = word(record, 0)? == xxh3_64_with_seed(&record[WORD..], id);
        is_whole.then(|| (header, &record[HEADER_BYTES..]))
    }
}

/// Returns the mark that says that the log `id` is durable up to the position `end`.
pub(super) fn mark(id: u64, end: u64) -> [u8; MARK_BYTES] {
    let end = end.to_le_bytes();
    let mut mark = [0; MARK_BYTES];
    mark[..WORD].copy_from_slice(&end);
    mark[WORD..].copy_from_slice(&xxh3_64_with_seed(&end, id).to_le_bytes());
    mark
}

/// Returns the position in a mark, if it is a whole mark of the log `id`.
pub(super) fn marked_end(id: u64, stored: &[u8; MARK_BYTES]) -> Option<u64> {
    word(stored, 0).filter(|end| mark(id, *end) == *stored)
}

fn word(bytes: &[u8], nth: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(nth * WORD..)?.first_chunk()?))
}
