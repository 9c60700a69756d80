//! Shrinks the page cache while the process is short of memory.
//!
//! redb cannot resize or empty its cache, so the committer opens the file a second time. Commits
//! wait meanwhile, and reads continue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_resources::memory;

use super::Committer;
use crate::error;
use crate::layers::{FileRows, FrozenLayers};

/// A shrunk cache has this fraction of its configured size, but at least the minimum.
const SHRUNK_SHARE: usize = 32;
const SHRUNK_BYTES_MIN: usize = 128 << 10;
/// How often a store with a shrunk cache checks whether memory is still short.
const SHRUNK_FOR: Duration = Duration::from_secs(60);
/// The disk space that reopening may need for redb's record of its free pages.
const REOPEN_BYTES: u64 = 4 << 20;

impl Committer {
    /// Returns whether shrinking the cache would free enough to be worth its flushes.
    pub(crate) fn has_large_cache(&self) -> bool {
        self.view().opened.cached_bytes_max() > 2 * self.shrunk_bytes()
    }

    /// Replaces the cache with a small one. No checkpoint may be in progress.
    pub(crate) fn shrink_cache(&mut self) {
        if self.resize_cache(self.shrunk_bytes()) {
            self.grow_cache_at = Some(Instant::now() + SHRUNK_FOR);
        }
    }

    pub(crate) fn should_grow_cache(&self) -> bool {
        self.grow_cache_at.is_some_and(|at| at <= Instant::now())
    }

    /// Restores the configured size, unless memory is still short. No checkpoint may be in progress.
    pub(crate) fn grow_cache(&mut self) {
        let has_grown = !memory::is_under_pressure() && self.resize_cache(self.cache_bytes);
        self.grow_cache_at = (!has_grown).then(|| Instant::now() + SHRUNK_FOR);
    }

    fn shrunk_bytes(&self) -> usize {
        (self.cache_bytes / SHRUNK_SHARE).max(SHRUNK_BYTES_MIN)
    }

    /// Returns false if the cache cannot be replaced now. An I/O error closes the queue.
    fn resize_cache(&mut self, bytes: usize) -> bool {
        if let Some(space) = &mut self.space {
            space.refresh(Instant::now());
        }
        let is_possible = self.queue.check_closed_gracefully().is_ok()
            && self.spare_bytes() >= REOPEN_BYTES
            && self.view().restoring.is_none()
            && self.view().opened.may_reopen();
        is_possible
            && self
                .reopen(bytes)
                .inspect_err(|cause| self.stop(&error::translate(cause)))
                .is_ok()
    }

    fn reopen(&self, cache_bytes: usize) -> Result<(), redb::Error> {
        let (old, below) = {
            let view = self.view();
            (Arc::clone(&view.opened), Arc::clone(&view.below))
        };
        let new = old.reopen(cache_bytes)?;
        let base = Arc::new(FileRows::newest(new.db(), new.readers())?);
        old.hand_over(&new);
        let sealed = below.sealed.clone();
        // `old` and `below` outlive this lock, so readers do not wait while the cache is freed.
        let mut view = self.view_mut();
        view.opened = Arc::new(new);
        view.below = Arc::new(FrozenLayers { sealed, base });
        Ok(())
    }
}
