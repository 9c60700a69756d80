//! Running totals of an archive, and the checks that its rows, blobs and trailer are consistent.

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Result, Revision};

use crate::blob::{BlobName, blob_named_by};
use crate::chain::ChainHash;
use crate::messages::{Rows, Trailer};

/// The position and totals of an archive that is being written or read. They are sufficient to
/// resume writing once all rows have been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The revision of the zone that the archive contains.
    pub revision: Revision,
    /// The number of blocks so far.
    pub blocks: u64,
    /// The number of bytes so far.
    pub bytes: u64,
    /// The hash of those bytes.
    pub chain: ChainHash,
    /// The number of rows so far.
    pub rows: u64,
    /// The number of blobs that those rows reference.
    pub blobs_named: u64,
    /// Whether the end of the rows has been reached.
    pub has_all_rows: bool,
    /// The number of blobs so far, including those that are listed as missing.
    pub blobs: u64,
    /// The total size of those blobs in bytes.
    pub blob_bytes: u64,
}

/// Checks that the rows are sorted, and that the blobs are exactly those that the rows reference,
/// in the same order.
pub(crate) struct ConsistencyChecker {
    pub(crate) last_key: Option<Bytes>,
    last_blob: Option<BlobName>,
    named: blake3::Hasher,
    found: blake3::Hasher,
}

impl ConsistencyChecker {
    pub(crate) fn new() -> Self {
        Self {
            last_key: None,
            last_blob: None,
            named: blake3::Hasher::new(),
            found: blake3::Hasher::new(),
        }
    }

    pub(crate) fn row(&mut self, row: &Entry, progress: &mut Progress) -> Result<()> {
        if self.last_key.as_ref().is_some_and(|last| row.key <= *last) {
            return Err(damaged("the rows are not in order"));
        }
        if !(Revision(1)..=progress.revision).contains(&row.value.revision) {
            return Err(damaged("a row has a revision outside the archive's range"));
        }
        if let Some(blob) = blob_named_by(row)? {
            self.named.update(blob.as_bytes());
            progress.blobs_named += 1;
        }
        self.last_key = Some(row.key.clone());
        progress.rows += 1;
        Ok(())
    }

    pub(crate) fn rows_end(&self, said: &Rows, progress: &mut Progress) -> Result<()> {
        if (said.rows, said.blobs) != (progress.rows, progress.blobs_named) {
            return Err(damaged(
                "the number of rows or referenced blobs differs from the recorded count",
            ));
        }
        progress.has_all_rows = true;
        Ok(())
    }

    pub(crate) fn blob(
        &mut self,
        name: BlobName,
        bytes: &[u8],
        progress: &mut Progress,
    ) -> Result<()> {
        self.name(name, progress)?;
        if !name.is_of(bytes) {
            return Err(damaged("the hash of a blob does not match its name").with("blob", name));
        }
        progress.blob_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Checks and counts the name of the next blob, whether its bytes are present or missing.
    pub(crate) fn name(&mut self, name: BlobName, progress: &mut Progress) -> Result<()> {
        if self.last_blob.is_some_and(|last| name <= last) {
            return Err(damaged("the blobs are not in order"));
        }
        self.last_blob = Some(name);
        self.found.update(name.as_bytes());
        progress.blobs += 1;
        Ok(())
    }

    pub(crate) fn trailer(&self, said: &Trailer, progress: &Progress) -> Result<()> {
        let counted = (progress.rows, progress.blobs, progress.blob_bytes);
        if (said.rows, said.blobs, said.blob_bytes) != counted {
            return Err(damaged(
                "the totals in the last block do not match the contents",
            ));
        }
        if self.named.finalize() != self.found.finalize() {
            return Err(damaged(
                "the blobs differ from those that the rows reference",
            ));
        }
        Ok(())
    }
}

/// Returns the error for a damaged or modified archive, with the reason.
pub(crate) fn damaged(why: &'static str) -> Error {
    Error::corrupt("the archive is damaged or was changed; export the zone again").with("why", why)
}
