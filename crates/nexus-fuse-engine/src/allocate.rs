//! Implements `fallocate`: extending a file and zeroing a range within it.

use bytes::Bytes;
use fuser::{Errno, FileHandle, INodeNo};
use nexus_kernel::Kind;
use nexus_types::Ino;
use rustix::fs::FallocateFlags;

use crate::bridge::FuseResult;
use crate::credentials::Credentials;
use crate::mounted::Core;
use crate::volume::VolumeFile;

/// The number of zero bytes in one write.
const PIECE: usize = 1 << 20;
static ZEROS: [u8; PIECE] = [0; PIECE];
/// A hole up to this size is written as zeros, because a remote volume can buffer writes.
const WRITTEN_BYTES_MAX: u64 = 4 << 20;

impl Core {
    /// Extends a file or zeroes a range. No space is reserved, because contents are stored by hash
    /// once they are complete. The extended part and punched holes both read as zeros.
    pub(crate) async fn allocate(
        &self,
        ino: INodeNo,
        file: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        by: Credentials,
    ) -> FuseResult<()> {
        let mode = FallocateFlags::from_bits_retain(mode.cast_unsigned());
        let keeps_size = mode.contains(FallocateFlags::KEEP_SIZE);
        let zeroes = match mode - FallocateFlags::KEEP_SIZE {
            none if none.is_empty() && !keeps_size => false,
            FallocateFlags::ZERO_RANGE => true,
            FallocateFlags::PUNCH_HOLE if keeps_size => true,
            _ => return Err(Errno::EOPNOTSUPP.into()),
        };
        let file = self.files.get(file)?;
        let stat = self.volume.getattr(Ino(ino.0)).await?;
        let size = stat.size;
        let end = offset.checked_add(length).ok_or(Errno::EFBIG)?;
        if !by.is_privileged {
            self.drop_set_ids(stat, by).await?;
        }
        if zeroes {
            zero(&*file, offset, end.min(size)).await?;
        }
        if end > size && !keeps_size {
            // Write the last byte instead of truncating, which could discard a concurrent
            // extension.
            file.write(Some(end - 1), Bytes::from_static(&[0])).await?;
        }
        Ok(())
    }
}

async fn zero(file: &dyn VolumeFile, mut offset: u64, end: u64) -> FuseResult<()> {
    if end.saturating_sub(offset) > WRITTEN_BYTES_MAX {
        match file.zero(offset, end - offset).await {
            Err(error) if error.kind() == Kind::Unsupported => {}
            zeroed => return Ok(zeroed?),
        }
    }
    while offset < end {
        let piece = (end - offset).min(PIECE as u64);
        let zeros = Bytes::from_static(&ZEROS[..piece as usize]);
        file.write(Some(offset), zeros).await?;
        offset += piece;
    }
    Ok(())
}
