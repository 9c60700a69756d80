//! Checks the quotas at each write, so that the program gets the error from `write`.
//!
//! The node enforces the quota at the flush, because other clients may use up the space meanwhile.
//! The early check is needed because few programs check the result of `close`.

use nexus_client::{Finish, Opened};
use nexus_kernel::{Error, Result};

use super::{OpenFile, Piece, State};
use crate::retry::with_retries;

/// The size of a file including local writes, and the largest size that the quota allowed when the
/// node was last queried.
pub(super) struct Extent {
    size: u64,
    size_max: Option<u64>,
}

impl Extent {
    pub(super) fn of(opened: &Opened) -> Self {
        Self {
            size: opened.stat.size,
            size_max: opened.size_max,
        }
    }

    fn take(&mut self, write: &Piece) -> Result<()> {
        let size = match write {
            Piece::Put(offset, bytes) => self.size.max(offset.saturating_add(bytes.len() as u64)),
            Piece::Append(bytes) => self.size.saturating_add(bytes.len() as u64),
            Piece::Truncate(size) => *size,
        };
        // A zone whose storage is full allows the size 0, and takes no change to a file at all.
        if let Some(most) = self
            .size_max
            .filter(|most| size > self.size.max(*most) || (*most == 0 && self.size > 0))
        {
            return Err(Error::limit(
                "the write would exceed a quota; free space, or ask an administrator to raise the quota",
            )
            .with("needed_size", size)
            .with("quota_size_max", most));
        }
        self.size = size;
        Ok(())
    }
}

impl OpenFile {
    /// Returns the size of the file, including the writes that the node has not accepted.
    pub(crate) async fn size(&self) -> u64 {
        self.state.lock().await.extent.size
    }

    /// Checks a write against the quota. Before refusing it, queries the node again, because space
    /// may have been freed.
    pub(super) async fn admit(&self, state: &mut State, write: &Piece) -> Result<()> {
        if state.extent.take(write).is_ok() {
            return Ok(());
        }
        self.send(state, Finish::Nothing).await?;
        // A deleted file takes its space until the node knows that it is closed.
        self.shared.open.closing.drain().await;
        let open = |_| self.inodes.open(self.ino, false, 0);
        let opened = with_retries(self.shared.patience, open).await?;
        if let Some(handle) = opened.handle {
            self.shared.open.add_handle(handle);
            self.shared.open.close_handle(handle);
        }
        state.extent = Extent::of(&opened);
        let taken = state.extent.take(write);
        taken.map_err(|error| error.with("ino", self.ino))
    }
}
