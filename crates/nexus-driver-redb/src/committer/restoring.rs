//! The committer's part in a restore. Restore steps bypass the memtables, which are empty while a
//! restore is in progress.

use std::sync::Arc;
use std::time::Instant;

use nexus_kernel::{Limits, RestoreStep, Restoring, Revision};

use super::{CloseQueueOnPanic, Committer};
use crate::error;
use crate::layers::{FileRows, FrozenLayers};
use crate::restore;

impl Committer {
    /// Performs one step of a restore. An I/O error closes the queue.
    pub(crate) fn restore(&mut self, step: &RestoreStep) -> nexus_kernel::Result<()> {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        self.queue.check_closed_gracefully()?;
        let begun = self.view().restoring.clone();
        Limits::STANDARD.check_restore(step, self.visible, begun.as_ref())?;
        if let (RestoreStep::Rows { .. }, Some(space)) = (step, &mut self.space) {
            space.refresh(Instant::now());
            space.check()?;
        }
        self.take_step(step, begun.as_ref()).map_err(|failed| {
            let answer = error::translate(&failed).outcome_unknown();
            self.stop(&answer);
            answer
        })
    }

    fn take_step(
        &mut self,
        step: &RestoreStep,
        begun: Option<&Restoring>,
    ) -> Result<(), redb::Error> {
        let opened = self.view().opened.clone();
        let restoring = restore::take(opened.db(), step, begun)?;
        let base = FileRows::newest(opened.db(), opened.readers())?;
        let mut view = self.view_mut();
        view.below = Arc::new(FrozenLayers::from(base));
        view.restoring = restoring;
        drop(view);
        if let (RestoreStep::Finish, Some(begun)) = (step, begun) {
            self.resume_from(begun.revision);
        }
        Ok(())
    }

    fn resume_from(&mut self, revision: Revision) {
        self.view_mut().revision = revision;
        self.visible = revision;
        self.durable = revision;
        self.stored = revision;
        self.unlogged.restart(revision);
        self.reserved = revision;
        self.newest.send_replace(revision);
    }
}
