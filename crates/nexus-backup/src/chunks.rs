//! The rows of a zone in chunks.
//!
//! Whether a chunk ends after a row depends on that row alone. So a change alters only the chunk that has it, and
//! the next backup finds the others stored already.

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Result, Revision, Value};
use prost::Message;

const BYTES_ON_AVERAGE: u64 = 256 << 10;
const BYTES_MAX: u64 = 2 << 20;
/// Counted for each row beside its key and value. It keeps a chunk within the rows that a block of an archive takes.
const ROW_OVERHEAD_BYTES: u64 = 32;

#[derive(Clone, PartialEq, Message)]
struct Chunk {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<Row>,
}

#[derive(Clone, PartialEq, Message)]
struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(uint64, tag = "2")]
    revision: u64,
    #[prost(bytes = "bytes", tag = "3")]
    value: Bytes,
}

#[derive(Default)]
pub(crate) struct Chunker {
    rows: Vec<Entry>,
    bytes: u64,
}

impl Chunker {
    /// Returns a chunk if this row ends one.
    pub(crate) fn add(&mut self, row: Entry) -> Option<Vec<Entry>> {
        let size = (row.key.len() + row.value.bytes.len()) as u64 + ROW_OVERHEAD_BYTES;
        let hash = blake3::hash(&row.key);
        let draw = u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash is longer"));
        self.rows.push(row);
        self.bytes += size;
        match draw % BYTES_ON_AVERAGE < size || self.bytes >= BYTES_MAX {
            true => self.rest(),
            false => None,
        }
    }

    pub(crate) fn rest(&mut self) -> Option<Vec<Entry>> {
        Some(std::mem::take(self).rows).filter(|rows| !rows.is_empty())
    }
}

pub(crate) fn encode(rows: Vec<Entry>) -> Bytes {
    let row = |entry: Entry| Row {
        key: entry.key,
        revision: entry.value.revision.0,
        value: entry.value.bytes,
    };
    let rows = rows.into_iter().map(row).collect();
    Chunk { rows }.encode_to_vec().into()
}

pub(crate) fn decode(bytes: Bytes) -> Result<Vec<Entry>> {
    let chunk = Chunk::decode(bytes).map_err(|why| {
        Error::corrupt("the rows of a backup cannot be read; use another backup").because(why)
    })?;
    let entry = |row: Row| Entry {
        key: row.key,
        value: Value {
            bytes: row.value,
            revision: Revision(row.revision),
        },
    };
    Ok(chunk.rows.into_iter().map(entry).collect())
}
