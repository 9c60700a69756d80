//! What work queues need when only one site's copy of a zone keeps them.

use nexus_api::TaskState::{Running, Waiting};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::access::Members;
use super::rows::{self, Record};
use crate::session::Session;
use crate::types::Ino;

const RETIRED: &str = "the task was left to the home site when the zone became eventual, and may \
                       have been done there; retry it if it was not";

#[compile_once]
impl Session {
    /// Returns whether the zone is eventual. Its tasks must then pass through the dispatcher, which
    /// finds the home site.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    pub async fn is_eventual(&self) -> Result<bool> {
        // Only an eventual zone holds its history for other sites.
        Ok(self.zone.held_since().await?.is_some())
    }

    /// Returns whether any task is waiting or running.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn has_unfinished_tasks(&self) -> Result<bool> {
        self.caller.administer().await?;
        let mut after = 0;
        while let Some((directory, _)) = rows::next_queue(&self.zone, after).await? {
            after = directory;
            let counts = rows::counts(&self.zone, directory).await?;
            if counts[Waiting as usize] + counts[Running as usize] > 0
                && self
                    .queue_path_below(Ino::ROOT.0, directory)
                    .await?
                    .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Sets the unfinished tasks aside and forgets the roles in queues, because another site's copy
    /// keeps them from now on. If this copy succeeds that one, no task then runs twice by itself,
    /// and no revoked role returns.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn retire_queues(&self) -> Result<()> {
        self.caller.administer().await?;
        let set_aside = |task: &Record, now: i64| {
            let mut task = task.clone();
            task.fail(RETIRED, true, now);
            Some(task)
        };
        self.change_unfinished_tasks(&set_aside, false).await?;
        let (nobody, mut after) = (Members::default(), 0);
        while let Some((directory, _)) = rows::next_queue(&self.zone, after).await? {
            after = directory;
            if self.queue_members(directory).await? != nobody {
                self.store_members(directory, &nobody).await?;
            }
        }
        Ok(())
    }
}
