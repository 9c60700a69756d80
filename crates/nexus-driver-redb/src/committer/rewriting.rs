//! Replaces the file with a [copy](crate::rewrite) that contains no deleted data.

use std::sync::Arc;
use std::time::Instant;

use nexus_kernel::{Error, Result};

use super::{CloseQueueOnPanic, Committer};
use crate::batch::Failure;
use crate::compaction::Uncopied;
use crate::config::RedbConfig;
use crate::error;
use crate::layers::FrozenLayers;
use crate::memtable::Memtable;
use crate::rewrite::{FileCopy, Source};

impl Committer {
    /// Rewrites the file while commits wait. No flush may be in progress. If the copy fails, the
    /// store continues with the old file.
    pub(crate) fn rewrite(&mut self, config: &RedbConfig) -> Result<()> {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        self.queue.check_closed_gracefully()?;
        self.empty_memtables().map_err(|failure| {
            if !failure.may_be_tried_again() {
                self.stop(&failure.answer());
            }
            failure.answer()
        })?;
        let source = self.source();
        self.check_room(source.rows.bytes().map_err(error::storage)?)?;
        let mut copy = FileCopy::begin(config)?;
        while !copy.has_all_slices() {
            copy.advance(&source)?;
        }
        self.replace_file(copy, &source)
    }

    /// Adds all later changes to the file to `uncopied`, until that is dropped.
    pub(crate) fn record_changes(&mut self, uncopied: &Arc<Uncopied>) {
        self.uncopied = Arc::downgrade(uncopied);
    }

    pub(super) fn note_for_copy<'a>(&self, changes: impl IntoIterator<Item = &'a Memtable>) {
        if let Some(uncopied) = self.uncopied.upgrade() {
            changes.into_iter().for_each(|it| uncopied.add(it));
        }
    }

    /// Returns the newest state of the file, without changes.
    pub(crate) fn source(&self) -> Source {
        let view = self.view();
        Source {
            rows: Arc::clone(&view.below.base),
            opened: Arc::clone(&view.opened),
            changes: Vec::new(),
        }
    }

    /// Writes everything to the file, and removes the log, which may hold deleted data too.
    fn empty_memtables(&mut self) -> Result<(), Failure> {
        if self.stored == self.visible && self.wal.is_none() && self.view().sealed().is_none() {
            return Ok(());
        }
        let reserves = self.durable < self.visible;
        self.write_and_remove_wal(self.facts(self.visible, reserves).reserved)
    }

    pub(crate) fn check_room(&mut self, needed: u64) -> Result<()> {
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

    /// Switches to a copy that lacks only the changes of `source`. No flush may be in progress.
    pub(crate) fn replace_file(&mut self, copy: FileCopy, source: &Source) -> Result<()> {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        let (new, base, folder) = copy.finish(source)?;
        source.opened.hand_over(&new);
        let mut view = self.view_mut();
        view.opened = Arc::new(new);
        view.below = Arc::new(FrozenLayers {
            sealed: view.below.sealed.clone(),
            base: Arc::new(base),
        });
        drop(view);
        // If this sync fails, a power loss could bring the old file back, so no further commit may
        // be acknowledged.
        folder
            .sync_all()
            .map_err(|cause| error::io(&cause))
            .inspect_err(|error| self.stop(error))
    }
}
