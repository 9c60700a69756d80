//! `Core`, the state that all requests of one mount share: the volume, open files, locks and
//! options.

use std::sync::Arc;

use fuser::Errno;

use crate::bridge::FuseResult;
use crate::coherence::Invalidator;
use crate::files::Files;
use crate::history::{ConflictFiles, States};
use crate::kernel_names::KernelNames;
use crate::listing::Directories;
use crate::locks::held::Locks;
use crate::options::{self, Options};
use crate::stale_retry::pinned::StaleRetries;
use crate::volume::{Caller, Volume};

/// The state that requests operate on. Cheap to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Core {
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) states: Arc<States>,
    pub(crate) conflicts: Option<Arc<ConflictFiles>>,
    pub(crate) options: Arc<Options>,
    pub(crate) files: Arc<Files>,
    pub(crate) directories: Arc<Directories>,
    pub(crate) stale_retries: Arc<StaleRetries>,
    pub(crate) kernel_names: Arc<KernelNames>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) news: Arc<Invalidator>,
}

impl Core {
    /// Returns a clone whose changes are attributed to `caller`.
    pub(crate) fn acting_for(&self, caller: &Caller) -> Self {
        Self {
            volume: self.volume.acting_for(caller),
            ..self.clone()
        }
    }

    /// Returns whether the kernel forwards file locks to the mount.
    pub(crate) fn shares_locks(&self) -> bool {
        self.options.locks == options::Locks::Zone && self.volume.shares_locks()
    }

    pub(crate) fn check_writable(&self) -> FuseResult<()> {
        if self.options.read_only {
            return Err(Errno::EROFS.into());
        }
        Ok(())
    }
}
