//! The self-verifying archive format that `nexus export` writes and `nexus import` reads.
//!
//! An archive is a POSIX tar stream, so any tar program can list and unpack it. PAX records carry
//! the information that plain tar lacks. The stream consists of:
//!
//! 1. A global header with `NEXUS.archive=1`.
//! 2. Every entry, a directory before what is in it and names in byte order, each once. An
//!    extended header comes first: `path`, `mtime`, `linkpath`, `NEXUS.content` (the etag of
//!    a file's content), `NEXUS.tags` (one a line), `SCHILY.xattr.user.<key>` (custom
//!    metadata). The top directory is `.`.
//! 3. A global header with `NEXUS.entries`, `NEXUS.bytes` and `NEXUS.total`, the BLAKE3 hash
//!    of every byte before it.
//! 4. Two blocks of zeros.
//!
//! The reader returns an entry only after validating its path. It reports the end of a file's
//! content only if the content matches the etag, and the end of the archive only if the total hash
//! matches. A caller that must not act on a damaged archive calls [`verify`] first. Because entries
//! are sorted, the reader and the writer can detect a repeated name, or an entry outside its
//! directory, without remembering earlier names. Their memory use does not grow with the archive.

use nexus_client::{Error, Result, Timestamp};

use crate::etag::hasher_like;

mod header;
mod order;
mod pax;
mod reader;
mod writer;

pub(crate) use order::check_path;
pub use reader::{Reader, verify};
pub use writer::Writer;

/// One file, directory or link in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The `/`-separated path, relative to the top of the tree. The top directory itself is `.`.
    pub path: String,
    /// The type of the entry.
    pub kind: EntryKind,
    /// Permission bits.
    pub mode: u32,
    /// POSIX owner.
    pub uid: u32,
    /// POSIX group.
    pub gid: u32,
    /// The time at which the content last changed.
    pub modified: Timestamp,
    /// Custom metadata, in the order it was written.
    pub metadata: Vec<(String, Vec<u8>)>,
    /// Tags.
    pub tags: Vec<String>,
}

/// The type of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A directory.
    Directory,
    /// A regular file, whose content follows.
    File {
        /// The size of the content in bytes.
        size: u64,
        /// The content's hash.
        etag: String,
    },
    /// A symbolic link.
    Symlink {
        /// The link's target, stored verbatim.
        target: String,
    },
    /// A hard link to a file that appears earlier in the archive.
    HardLink {
        /// That file's path in the archive.
        target: String,
    },
}

/// The totals of a complete archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Total {
    /// The number of entries of all types.
    pub entries: u64,
    /// The total size of the file contents in bytes.
    pub bytes: u64,
    /// The BLAKE3 hash of the archive up to its trailer, in hexadecimal.
    pub hash: String,
}

/// Bytes in a tar block.
const BLOCK: usize = 512;
/// The maximum size of the PAX records of one entry. It bounds the reader's memory use.
const RECORDS_BYTES_MAX: usize = 4 << 20;
/// The only version of the format so far.
const VERSION: &str = "1";

const RECORD_VERSION: &str = "NEXUS.archive";
const RECORD_CONTENT: &str = "NEXUS.content";
const RECORD_TAGS: &str = "NEXUS.tags";
const RECORD_ENTRIES: &str = "NEXUS.entries";
const RECORD_BYTES: &str = "NEXUS.bytes";
const RECORD_TOTAL: &str = "NEXUS.total";
const RECORD_METADATA: &str = "SCHILY.xattr.user.";

/// Returns the number of zero bytes that pad `size` bytes to a whole number of blocks.
fn padding(size: u64) -> usize {
    let rest = usize::try_from(size % BLOCK as u64).expect("less than a block");
    (BLOCK - rest) % BLOCK
}

fn damaged(why: &'static str) -> Error {
    Error::corrupt(why)
}

/// A file whose content has not been read or written to its end.
struct OpenFile {
    path: String,
    left: u64,
    padding: usize,
    etag: String,
    hasher: nexus_types::Hasher,
}

impl OpenFile {
    /// Returns `None` for an entry that is not a file.
    fn of(entry: &Entry) -> Result<Option<Self>> {
        let EntryKind::File { size, etag } = &entry.kind else {
            return Ok(None);
        };
        Ok(Some(Self {
            path: entry.path.clone(),
            left: *size,
            padding: padding(*size),
            etag: etag.clone(),
            hasher: hasher_like(etag)?,
        }))
    }
}

#[cfg(test)]
mod tests;
