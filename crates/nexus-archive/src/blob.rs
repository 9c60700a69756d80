//! Blob names in an archive. A blob is named by the hash of its bytes.

use std::fmt;

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Result};
use sha2::Digest;

/// The length of a blob name in bytes: one byte for the hash algorithm, then a 256-bit hash.
pub const BLOB_NAME_LEN: usize = 33;

/// The first key byte of a row that holds the reference count of a blob.
const COUNT_TAG: u8 = b'c';
const BLAKE3: u8 = 1;
const SHA256: u8 = 2;

/// The name of a blob: one byte that identifies the hash algorithm, then the hash of the blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobName([u8; BLOB_NAME_LEN]);

impl BlobName {
    /// Parses a name from its stored bytes.
    ///
    /// # Errors
    ///
    /// `Corrupt` if the length is wrong or the hash algorithm is unknown.
    pub fn new(bytes: &[u8]) -> Result<Self> {
        let known = |name: &[u8; BLOB_NAME_LEN]| [BLAKE3, SHA256].contains(&name[0]);
        let name = bytes.try_into().ok().filter(known);
        name.map(Self).ok_or_else(|| {
            Error::corrupt(
                "the archive contains a blob name that this version of Nexus does not recognise",
            )
            .with(
                "name",
                hex::encode(&bytes[..bytes.len().min(BLOB_NAME_LEN)]),
            )
        })
    }

    /// Returns the name in its stored form.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; BLOB_NAME_LEN] {
        &self.0
    }

    /// Returns whether the hash of `blob` matches this name.
    #[must_use]
    pub fn is_of(&self, blob: &[u8]) -> bool {
        let (algorithm, hash) = (self.0[0], &self.0[1..]);
        match algorithm {
            BLAKE3 => blake3::hash(blob).as_bytes() == hash,
            _ => sha2::Sha256::digest(blob)[..] == *hash,
        }
    }
}

impl fmt::Display for BlobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0[0] == BLAKE3 {
            "b3-"
        } else {
            "sha256-"
        })?;
        f.write_str(&hex::encode(&self.0[1..]))
    }
}

impl fmt::Debug for BlobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the blob that a reference-count row (tag `c`) marks as in use. Returns `None` for other
/// rows, and for a count of zero, whose blob may already be deleted.
///
/// # Errors
///
/// `Corrupt` if the key of a reference-count row does not contain a valid blob name.
pub fn blob_named_by(row: &Entry) -> Result<Option<BlobName>> {
    let Some((&COUNT_TAG, name)) = row.key.split_first() else {
        return Ok(None);
    };
    let unused = |count: &Bytes| count.iter().all(|byte| *byte == 0);
    if unused(&row.value.bytes) {
        return Ok(None);
    }
    BlobName::new(name).map(Some)
}
