//! Punches holes in open files.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_proto::v1;

use super::Inodes;
use crate::error::from_status_of_change;

#[compile_once]
impl Inodes {
    /// Replaces `length` bytes at `offset` by zeros, as far as the file has them, and commits a
    /// version. The call has a `sequence` number like a write, so that it cannot erase later writes
    /// if it is delayed.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, and the errors of
    /// [`write_under`](Self::write_under).
    pub async fn zero_range(
        &self,
        locker: Option<u64>,
        handle: u64,
        sequence: u64,
        offset: u64,
        length: u64,
    ) -> Result<()> {
        let request = v1::ZeroRangeRequest {
            locker,
            handle,
            sequence,
            offset,
            length,
            durability: self.durability,
        };
        self.note_flushed(change!(self.zero_range, request)?.flushed);
        Ok(())
    }
}
