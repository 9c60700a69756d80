//! Reads and writes zone archives. An archive contains every row of a zone's metastore, with the
//! revision that wrote it, followed by every blob that those rows reference.
//! `docs/operations/archive.md` describes the byte layout. This crate is meant for users who read
//! or write archives.
//!
//! An archive is a chain of blocks. Each block ends with a hash of its own bytes and of the
//! previous block's hash. Truncation, modification or reordering is therefore detected at the first
//! affected block, and the last hash covers the whole archive. A [`Writer`] encodes blocks, and a
//! [`Reader`] decodes and verifies them. Neither keeps more than one block in memory.
//!
//! This crate checks only the order of the rows and the names of the blobs. The code that imports
//! the rows into a store interprets their values.
//!
//! | module | contents |
//! | --- | --- |
//! | `blob` | blob names, and the rows that reference blobs |
//! | `chain` | the byte layout of blocks, and the hash chain |
//! | `messages` | the payloads of blocks |
//! | `consistency` | consistency checks between the parts of an archive |
//! | `reader`, `writer` | reading and writing archives |
#![deny(missing_docs)]

mod blob;
mod chain;
mod consistency;
mod messages;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use blob::{BLOB_NAME_LEN, BlobName, blob_named_by};
pub use chain::{BLOCK_ITEMS_MAX, ChainHash, PAYLOAD_BYTES_MAX};
pub use consistency::Progress;
pub use messages::{DamagedFile, HashAlgorithm, Header, Rows, Trailer};
pub use reader::{Block, Reader};
pub use writer::Writer;

/// The format version that this build writes. It is also the only version that this build reads.
pub const VERSION: u32 = 1;

/// The number of bytes of rows or blobs that a writer should collect before it starts a new block.
pub const BLOCK_BYTES: usize = 1 << 20;
