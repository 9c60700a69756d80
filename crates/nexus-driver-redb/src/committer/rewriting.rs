//! Replaces the file with a [copy](crate::rewrite) that contains no deleted data. Commits wait
//! meanwhile, and reads continue.

use std::sync::Arc;
use std::time::Instant;

use nexus_kernel::{Error, Result};

use super::{CloseQueueOnPanic, Committer};
use crate::batch::Failure;
use crate::config::RedbConfig;
use crate::layers::{FileRows, FrozenLayers};
use crate::{error, rewrite};

impl Committer {
    /// Rewrites the file. No flush may be in progress. If the copy fails, the store continues with
    /// the old file.
    pub(crate) fn rewrite(&mut self, config: &RedbConfig) -> Result<()> {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        self.queue.check_closed_gracefully()?;
        self.empty_memtables().map_err(|failure| {
            if !failure.may_be_tried_again() {
                self.stop(&failure.answer());
            }
            failure.answer()
        })?;
        self.check_room_for_a_copy()?;
        let replaced = self.replace_file(config);
        if let Err(cause) = rewrite::remove_unfinished(&config.path) {
            tracing::warn!(%cause, "could not delete an unfinished copy of the metastore; it will be deleted at \
                 the next start");
        }
        replaced
    }

    /// Writes everything to the file, and removes the log, which may hold deleted data too.
    fn empty_memtables(&mut self) -> Result<(), Failure> {
        if self.stored == self.visible && self.wal.is_none() && self.view().sealed().is_none() {
            return Ok(());
        }
        let reserves = self.durable < self.visible;
        self.write_and_remove_wal(self.facts(self.visible, reserves).reserved)
    }

    fn check_room_for_a_copy(&mut self) -> Result<()> {
        let base = Arc::clone(&self.view().below.base);
        let needed = base.bytes().map_err(error::storage)?;
        let Some(space) = &mut self.space else {
            return Ok(());
        };
        space.refresh(Instant::now());
        if space.spare() < needed {
            return Err(Error::limit(
                "the disk has no room for a copy of the metastore file; free some space",
            )
            .with("bytes needed", needed));
        }
        Ok(())
    }

    fn replace_file(&mut self, config: &RedbConfig) -> Result<()> {
        let old = Arc::clone(&self.view().opened);
        let new = rewrite::copy(old.db(), config)?;
        let base = FileRows::newest(new.db(), new.readers()).map_err(error::storage)?;
        let folder = rewrite::replace(&config.path)?;
        old.hand_over(&new);
        let mut view = self.view_mut();
        view.opened = Arc::new(new);
        view.below = Arc::new(FrozenLayers::from(base));
        drop(view);
        // If this sync fails, a power loss could bring the old file back, so no further commit may
        // be acknowledged.
        folder
            .sync_all()
            .map_err(|cause| error::io(&cause))
            .inspect_err(|error| self.stop(error))
    }
}
