//! Tells a mount of each change that the node acknowledges before it is durable.

use std::fmt::Debug;
use std::sync::Arc;

use nexus_api::Stat;
use nexus_kernel::{Durability, Result, Revision};
use nexus_proto::{Field, v1};

use super::{Finish, Inodes, Opened, Written, opened};

/// Hears of the changes that a crash of the node could still lose.
#[doc(hidden)]
pub trait RelaxedChanges: Debug + Send + Sync {
    /// Notes a change to an inode, or to an unknown one if `ino` is 0. `revision` is that of its
    /// commit or of a later one in the same call, if the node has named it.
    fn acknowledged(&self, ino: u64, revision: Option<Revision>);

    /// Notes that the zone has reached a revision. It is called for durable changes too.
    fn reached(&self, revision: Revision);
}

impl Inodes {
    /// Returns a client that tells `listener` of its relaxed changes.
    #[doc(hidden)]
    #[must_use]
    pub fn telling(mut self, listener: Arc<dyn RelaxedChanges>) -> Self {
        self.listener = Some(listener);
        self
    }

    /// Notes a change that was made with this client's durability. A caller does that itself if it
    /// finds that a call whose response was lost has taken effect.
    #[doc(hidden)]
    pub fn note_change(&self, ino: u64, revision: Option<Revision>) {
        let relaxed: i32 = Durability::Relaxed.give();
        if self.durability == relaxed {
            self.tell(ino, revision);
        } else if let (Some(listener), Some(revision)) = (&self.listener, revision) {
            listener.reached(revision);
        }
    }

    pub(super) fn tell(&self, ino: u64, revision: Option<Revision>) {
        if let Some(listener) = &self.listener {
            listener.acknowledged(ino, revision);
            if let Some(revision) = revision {
                listener.reached(revision);
            }
        }
    }

    pub(super) fn noting_changed(&self, stat: Stat) -> Stat {
        if stat.links > 0 {
            self.note_change(stat.ino, Some(stat.revision));
        }
        stat
    }

    pub(super) fn noting_made(&self, made: v1::Opened) -> Result<Opened> {
        let made = opened(made)?;
        self.note_change(made.stat.ino, Some(made.stat.revision));
        Ok(made)
    }

    pub(super) fn noting_written(
        &self,
        written: v1::WriteHandleResponse,
        finish: Finish,
    ) -> Written {
        let (ends, version) = (written.ends, written.version);
        if finish == Finish::Flush {
            self.note_flushed(written.flushed);
        }
        Written { ends, version }
    }

    pub(super) fn note_flushed(&self, flushed: Option<v1::FlushedFile>) {
        match flushed {
            Some(file) => self.note_change(file.ino, Some(Revision(file.revision))),
            None => self.note_change(0, None),
        }
    }
}
