//! Content-defined chunking of a zone's metadata rows, and the encoding of the chunks.
//!
//! Whether a chunk ends after a row depends only on that row, unless the chunk reaches its maximum
//! size. A change therefore affects only the chunk that contains it, and the next backup finds the
//! other chunks already stored.

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Result, Revision, Value};
use prost::Message;

const BYTES_ON_AVERAGE: u64 = 256 << 10;
const BYTES_MAX: u64 = 2 << 20;
/// Added to the size of each row's key and value, so that a chunk never has more rows than an
/// archive block can hold.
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
    /// Adds a row, and returns the finished chunk if the row is a chunk boundary.
    pub(crate) fn add(&mut self, row: Entry) -> Option<Vec<Entry>> {
        let size = (row.key.len() + row.value.bytes.len()) as u64 + ROW_OVERHEAD_BYTES;
        let hash = blake3::hash(&row.key);
        let draw = u64::from_be_bytes(
            *hash
                .as_bytes()
                .first_chunk()
                .expect("a hash has more than 8 bytes"),
        );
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
        Error::corrupt("cannot decode the metadata in this backup; use another backup").because(why)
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
