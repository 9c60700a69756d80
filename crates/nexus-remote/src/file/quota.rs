//! Refuses a write that the zone's quota has no room for, while its program still listens.
//!
//! The node decides at the flush, since others may take the room meanwhile. Few programs look at what `close` answers.

use nexus_client::{Finish, Opened};
use nexus_kernel::{Error, Result};

use super::{OpenFile, Piece, State};
use crate::patience::patiently;

/// How large a file is with what was written here, and how large it could be when the node was asked.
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
        if let Some(most) = self.size_max.filter(|most| size > self.size.max(*most)) {
            return Err(Error::limit(
                "the zone's quota has no room for this; remove files, or ask the node's administrator for more",
            )
            .with("needed_size", size)
            .with("quota_size_max", most));
        }
        self.size = size;
        Ok(())
    }
}

impl OpenFile {
    /// Before a refusal the node is asked again: there may be more room by now.
    pub(super) async fn admit(&self, state: &mut State, write: &Piece) -> Result<()> {
        if state.extent.take(write).is_ok() {
            return Ok(());
        }
        self.send(state, Finish::Nothing).await?;
        let open = |_| self.inodes.open(self.ino, false, 0);
        let opened = patiently(self.shared.patience, open).await?;
        if let Some(handle) = opened.handle {
            self.shared.open.add_handle(handle);
            self.shared.open.close_handle(handle);
        }
        state.extent = Extent::of(&opened);
        let taken = state.extent.take(write);
        taken.map_err(|error| error.with("ino", self.ino))
    }
}
