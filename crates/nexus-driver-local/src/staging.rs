//! Staged files, which hold blobs that are too large for the write-ahead log until a checkpoint
//! renames them into place.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Timestamp;

use crate::core::Core;
use crate::disk::DiskFile;
use crate::error::Result;
use crate::layout;
use crate::queue::Content;
use crate::relaxed::UnflushedFile;

/// A completely written file that is not yet visible as a blob. It is removed on drop unless it is
/// kept.
#[derive(Debug)]
pub(crate) struct StagedFile {
    core: Arc<Core>,
    pub(crate) id: u64,
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
    relaxed: Option<Arc<UnflushedFile>>,
    keep: bool,
}

impl StagedFile {
    /// Keeps the file, because a blob refers to it or may refer to it.
    pub(crate) fn keep(mut self) {
        self.keep = true;
    }

    /// Returns the state needed to flush the file, if its contents are not yet durable.
    pub(crate) fn relaxed(&self) -> Option<Arc<UnflushedFile>> {
        self.relaxed.clone()
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if !self.keep
            && let Err(cause) = self.core.disk.remove(&layout::staged(self.id))
        {
            tracing::warn!(%cause, id = self.id, "could not remove a staged file; the next start will remove it");
        }
    }
}

/// Writes a staged file. All methods block.
#[derive(Debug)]
pub(crate) struct Stager {
    staged: StagedFile,
    file: Arc<dyn DiskFile>,
    /// The checksum of the bytes written so far. It is computed only for relaxed blobs.
    crc: Option<crc32fast::Hasher>,
}

impl Stager {
    /// Creates a staged file for a blob with modification time `modified`. If `durable` is set,
    /// `finish` flushes the file.
    pub(crate) fn create(core: Arc<Core>, modified: Timestamp, durable: bool) -> Result<Self> {
        let id = core.next_id();
        let file = core.disk.create(&layout::staged(id))?;
        let staged = StagedFile {
            core,
            id,
            size: 0,
            modified,
            relaxed: None,
            keep: false,
        };
        let crc = (!durable).then(crc32fast::Hasher::new);
        Ok(Self { staged, file, crc })
    }

    pub(crate) fn write(&mut self, content: &Content) -> Result<()> {
        let mut pieces: Vec<IoSlice<'_>> = slices(&content.pieces).collect();
        if let Some(crc) = &mut self.crc {
            pieces.iter().for_each(|piece| crc.update(piece));
        }
        self.file.write_at(&mut pieces, self.staged.size)?;
        self.staged.size += content.size as u64;
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<StagedFile> {
        match self.crc {
            None => self.file.sync()?,
            Some(crc) => {
                self.file.begin_write_back();
                let relaxed = UnflushedFile::new(self.file, self.staged.size, crc.finalize());
                self.staged.relaxed = Some(Arc::new(relaxed));
            }
        }
        Ok(self.staged)
    }
}

pub(crate) fn slices(pieces: &[Bytes]) -> impl Iterator<Item = IoSlice<'_>> {
    pieces.iter().map(|piece| IoSlice::new(piece))
}
