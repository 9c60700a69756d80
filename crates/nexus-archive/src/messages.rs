//! The payloads of archive blocks, as Protocol Buffers messages. Fields may be added, but field
//! numbers are never reused.

use std::fmt;

use bytes::Bytes;
use nexus_kernel::{Entry, Revision, Timestamp, Value};
use prost::Message;

/// The hash algorithm that a zone uses to identify file contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum HashAlgorithm {
    /// BLAKE3, 256 bits.
    Blake3 = 1,
    /// SHA-256.
    Sha256 = 2,
}

/// The first block, which describes the archive.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Header {
    /// The name of the exported zone. It is informational: the archive can be imported under any
    /// name.
    #[prost(string, tag = "1")]
    pub zone: String,
    /// The revision of the zone that the archive contains.
    #[prost(uint64, tag = "2")]
    pub revision_number: u64,
    /// The zone's content hash algorithm.
    #[prost(enumeration = "HashAlgorithm", tag = "3")]
    pub hash: i32,
    /// The time at which the export started, in nanoseconds since the epoch.
    #[prost(sfixed64, tag = "4")]
    pub created_ns: i64,
    /// Whether the archive includes the zone's settings and the hashes of its API keys.
    #[prost(bool, tag = "5")]
    pub secrets: bool,
    /// The program that wrote the archive.
    #[prost(string, tag = "6")]
    pub program: String,
    /// The name under which the exporting site had joined the zone. The zone's roles know that site's
    /// users by it.
    #[prost(string, optional, tag = "7")]
    pub site: Option<String>,
}

impl Header {
    /// Returns the revision of the zone that the archive contains.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision(self.revision_number)
    }

    /// Returns the time at which the export started.
    #[must_use]
    pub fn created(&self) -> Timestamp {
        Timestamp(self.created_ns)
    }
}

/// The block that follows the last row. It counts the rows and announces the number of blobs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rows {
    /// The number of rows in the archive.
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// The number of blobs that the rows reference. That many blobs follow.
    #[prost(uint64, tag = "2")]
    pub blobs: u64,
}

/// The last block of an archive.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Trailer {
    /// The number of rows in the archive.
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// The number of blobs in the archive.
    #[prost(uint64, tag = "2")]
    pub blobs: u64,
    /// The total size of the blobs in bytes.
    #[prost(uint64, tag = "3")]
    pub blob_bytes: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowsBlock {
    #[prost(message, repeated, tag = "1")]
    pub(crate) rows: Vec<Row>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(uint64, tag = "2")]
    pub(crate) revision: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobsBlock {
    #[prost(message, repeated, tag = "1")]
    pub(crate) blobs: Vec<Blob>,
    /// The names of omitted blobs. They sort after the names in `blobs`.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) missing: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) damaged_files: Vec<DamagedFile>,
}

/// A version of a file whose content is partly or completely damaged or lost.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DamagedFile {
    /// The path of the file, or its last path if it was deleted.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The number of the damaged version.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// False if this version has been replaced or deleted.
    #[prost(bool, tag = "3")]
    pub is_current: bool,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, version {}", self.path, self.version)?;
        match self.is_current {
            true => Ok(()),
            false => f.write_str(" (only in history)"),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Blob {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) bytes: Bytes,
}

impl From<Entry> for Row {
    fn from(entry: Entry) -> Self {
        Self {
            key: entry.key,
            revision: entry.value.revision.0,
            value: entry.value.bytes,
        }
    }
}

impl From<Row> for Entry {
    fn from(row: Row) -> Self {
        Self {
            key: row.key,
            value: Value {
                bytes: row.value,
                revision: Revision(row.revision),
            },
        }
    }
}
