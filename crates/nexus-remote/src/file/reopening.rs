//! Reopens a file whose handle the node has lost, and decides whether its unflushed writes may be
//! sent again.

use bytes::Bytes;
use nexus_client::Stat;
use nexus_kernel::Result;

use super::{OpenFile, State, missing_handle};
use crate::write_ahead_log::{Reopened, WriteAheadLog};

impl OpenFile {
    /// Returns the node's handle for the file, reopening the file if the node has lost it.
    pub(super) async fn handle(&self, state: &mut State) -> Result<u64> {
        if let Some(handle) = state.handle {
            return Ok(handle);
        }
        let opened = self.inodes.open(self.ino, self.writes, 0).await?;
        let handle = opened.handle.ok_or_else(missing_handle)?;
        self.reconcile(state, handle, &opened.stat).await?;
        self.shared.open.add_handle(handle);
        state.handle = Some(handle);
        Ok(handle)
    }

    /// Checks that resending the writes will not overwrite changes that other clients have made
    /// since.
    async fn reconcile(&self, state: &mut State, handle: u64, stat: &Stat) -> Result<()> {
        let is_kept = match state.wal.reopened(stat.version, stat.size) {
            Reopened::AsBefore => return Ok(()),
            Reopened::Compare(image) => self.has(handle, image).await?,
            Reopened::Changed => false,
        };
        if is_kept {
            state.wal.kept();
            return Ok(());
        }
        tracing::error!(
            ino = self.ino,
            "discarding unflushed writes to a file: the node lost them, and another \
             client has since changed the file"
        );
        state.wal = WriteAheadLog::default();
        state.is_changed = true;
        self.note(state);
        // Later opens start from the node's content.
        self.shared.open.forget_writer(self);
        Ok(())
    }

    /// Returns whether the file contains all of these byte ranges.
    async fn has(&self, handle: u64, image: Vec<(u64, Bytes)>) -> Result<bool> {
        for (offset, bytes) in image {
            if self.inodes.read(handle, offset, bytes.len()).await? != bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn lost(&self, state: &mut State) {
        if let Some(handle) = state.handle.take() {
            self.shared.open.forget_handle(handle);
            tracing::info!(
                ino = self.ino,
                "the node lost the handle of an open file; reopening the file"
            );
            state.flight = None;
            state.wal.lost();
        }
    }
}
