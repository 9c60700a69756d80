//! Reopens a file whose handle the node has lost, and decides whether its unflushed writes may be
//! sent again.

use bytes::Bytes;
use nexus_client::{Finish, Piece, Stat};
use nexus_fuse_engine::VolumeFile;
use nexus_kernel::{Kind, Result};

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

    /// See [`VolumeFile::move_writes_to`]. The split has stored every write that the node accepted.
    pub(crate) async fn move_writes_to(&self, successor: &dyn VolumeFile) -> Result<()> {
        let mut state = self.state.lock().await;
        self.check(&mut state)?;
        if state.wal.is_empty() {
            return Ok(());
        }
        let Err(error) = self.send(&mut state, Finish::Flush).await else {
            return Ok(());
        };
        let is_gone = error.kind() == Kind::NotFound && state.handle.is_none();
        let applied = match error.fact("pieces_applied").map(str::parse::<usize>) {
            Some(Ok(applied)) => applied,
            _ if is_gone && state.wal.was_all_unsent() => 0,
            _ => return Err(error),
        };
        let rest = state.wal.take_rest(applied);
        // If the writes are lost on the way, the file's other writers must fail too.
        state.is_changed = true;
        self.note(&state);
        for piece in rest {
            match piece {
                Piece::Put(offset, bytes) => successor.write(Some(offset), bytes).await?,
                Piece::Append(bytes) => successor.write(None, bytes).await?,
                Piece::Truncate(size) => successor.truncate(size).await?,
            }
        }
        if let Some((set, _)) = state.deferred.take() {
            successor.set_attributes(set).await?;
        }
        state.is_changed = false;
        Ok(())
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
