//! The format of a pack: the concatenated blobs, a table of contents in JSON, and a 16-byte footer
//! with the table's length and checksum.

use bytes::Bytes;
use nexus_kernel::{ObjectKey, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::backlog::Stored;
use crate::error::damaged;

/// The prefix of the packs in the remote store.
pub(crate) const PREFIX: &str = "packs/";

const MARK: [u8; 4] = *b"NXP1";
pub(crate) const END_BYTES: u64 = 16;
/// The maximum size of a table of contents. It has a row for every blob, including empty ones.
const TABLE_BYTES_MAX: u64 = 256 << 20;

/// The number of a pack. Later packs have higher numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PackId(pub(crate) u64);

impl PackId {
    /// Returns the first pack number of a generation. The generation is the upper half of the
    /// number.
    pub(crate) fn first_of(generation: u32) -> Self {
        Self(u64::from(generation) << u32::BITS)
    }

    pub(crate) fn generation(self) -> u32 {
        (self.0 >> u32::BITS) as u32
    }

    pub(crate) fn key(self) -> ObjectKey {
        ObjectKey::new(format!("{PREFIX}{:016x}", self.0)).expect("a number is a legal key")
    }

    pub(crate) fn parse(key: &ObjectKey) -> Option<Self> {
        let number = key.as_str().strip_prefix(PREFIX)?;
        u64::from_str_radix(number, 16).ok().map(Self)
    }
}

/// An entry in a pack's table of contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Packed {
    pub(crate) key: String,
    /// The sequence number. A later content of the same key has a higher number.
    pub(crate) number: u64,
    pub(crate) offset: u64,
    pub(crate) size: u64,
    /// The time at which the blob was stored, in nanoseconds since 1970.
    pub(crate) modified: i64,
}

impl Packed {
    pub(crate) fn stored(&self) -> Stored {
        Stored {
            number: self.number,
            size: self.size,
            modified: Timestamp(self.modified),
        }
    }

    pub(crate) fn key(&self) -> Result<ObjectKey> {
        ObjectKey::new(self.key.as_str())
    }
}

/// Encodes the table of contents and the footer, which follow the blobs.
pub(crate) fn table(blobs: &[Packed]) -> Bytes {
    let mut table = serde_json::to_vec(blobs).expect("a table is plain data");
    let (length, checksum) = (table.len() as u64, crc32fast::hash(&table));
    table.extend(length.to_be_bytes());
    table.extend(checksum.to_be_bytes());
    table.extend(MARK);
    table.into()
}

/// Reads the length of the table from the last bytes of a pack.
pub(crate) fn table_length(end: &[u8]) -> Result<u64> {
    let end: &[u8; END_BYTES as usize] = end
        .last_chunk()
        .ok_or_else(|| damaged("the footer is missing"))?;
    let length = u64::from_be_bytes(end[..8].try_into().expect("8 bytes"));
    if end[12..] != MARK || length > TABLE_BYTES_MAX {
        return Err(damaged("the table of contents is missing"));
    }
    Ok(length)
}

/// Parses a pack's table of contents and footer, and returns its blobs.
pub(crate) fn parse_table(table: &[u8]) -> Result<Vec<Packed>> {
    let (rows, end) = table
        .split_at_checked(table.len().saturating_sub(END_BYTES as usize))
        .expect("the split point is within the slice");
    if table_length(end)? != rows.len() as u64 || end[8..12] != crc32fast::hash(rows).to_be_bytes()
    {
        return Err(damaged("the table of contents is invalid"));
    }
    serde_json::from_slice(rows)
        .map_err(|why| damaged("the table of contents is invalid").because(why))
}
