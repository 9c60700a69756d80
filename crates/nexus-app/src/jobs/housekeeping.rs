//! Decides when a zone's housekeeping runs, and starts it as automatic jobs.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::time::nanos;
use nexus_api::{Job, JobState};
use nexus_fs::Housekeeping;
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Clock;
use nexus_service_api::helpers::none_if;
use tokio::time::timeout;
use tracing::Instrument;

use super::{Jobs, Task};
use crate::ServedZone;

/// The number of rounds for which a task is left alone after it failed or was cancelled.
const ROUNDS_AFTER_FAILURE: u32 = 10;
/// How long the closing of idle zones waits for one zone to look for work.
const LOOK_MAX: Duration = Duration::from_secs(1);
/// How long a zone stays closed if it has work that could not be finished.
const CLOSED_WITH_WORK: Duration = Duration::from_hours(1);
/// The delay before a scrub is repeated that ended early, as in a long outage of a store.
const SCRUB_RETRY_AFTER: Duration = Duration::from_hours(24);
const TASKS: [Task; 3] = [Task::Gc { dry_run: false }, Task::Compact, Task::Scrub];

/// Schedules the housekeeping of one zone.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Scheduler {
    work: Housekeeping,
    jobs: Arc<Jobs>,
    clock: Arc<dyn Clock>,
}

#[compile_once]
impl Scheduler {
    /// Returns `None` if the zone has no housekeeping.
    pub(crate) fn of(zone: &ServedZone) -> Option<Self> {
        Some(Self {
            work: zone.app.zone.housekeeping()?,
            jobs: zone.services.jobs.clone()?,
            clock: Arc::clone(&zone.app.clock),
        })
    }

    /// Runs the rounds of a zone until its jobs are closed or dropped.
    pub(crate) fn start(zone: &ServedZone) {
        let Some(Self { work, jobs, clock }) = Self::of(zone) else {
            return;
        };
        let owner = Arc::downgrade(&jobs);
        let rounds = async move {
            loop {
                work.next_round().await;
                let Some(jobs) = owner.upgrade() else { return };
                let (work, clock) = (work.clone(), Arc::clone(&clock));
                if let Err(error) = (Self { work, jobs, clock }).round().await {
                    tracing::warn!(%error, "housekeeping failed; it will be retried");
                }
            }
        };
        let span = tracing::info_span!(parent: None, "housekeeping", zone = zone.app.zone_id);
        jobs.spawn(rounds.instrument(span));
    }

    async fn round(&self) -> Result<()> {
        if !self.is_scrubbing() {
            self.work.stays_open_for_scrub(false);
        }
        // A store that fails for one task must not prevent the others.
        let mut outcome = Ok(());
        for task in TASKS {
            outcome = outcome.and(self.start_if_due(task).await);
        }
        outcome
    }

    async fn start_if_due(&self, task: Task) -> Result<()> {
        if !self.is_due(&task).await? {
            return Ok(());
        }
        none_if(Kind::AlreadyExists, self.jobs.start_automatic(task).await).map(drop)
    }

    async fn is_due(&self, task: &Task) -> Result<bool> {
        let (now, rest) = (
            self.clock.now(),
            self.work.interval() * ROUNDS_AFTER_FAILURE,
        );
        let is_in_the_way = |last: Job| {
            last.state != JobState::Succeeded
                && last
                    .ended
                    .is_none_or(|ended| now < ended.plus_nanos(nanos(rest)))
        };
        match task {
            _ if self.last(task).is_some_and(is_in_the_way) => Ok(false),
            Task::Scrub => Ok(self.next_scrub().await?.is_some_and(|due| due <= now)),
            Task::Compact => self.work.should_compact().await,
            _ => self.work.has_garbage().await,
        }
    }

    fn last(&self, task: &Task) -> Option<Job> {
        let name = task.name_and_kind().0;
        self.jobs
            .registry
            .newest(|job| job.automatic && job.task == name)
    }

    fn is_scrubbing(&self) -> bool {
        self.last(&Task::Scrub)
            .is_some_and(|job| job.state == JobState::Running)
    }

    async fn next_scrub(&self) -> Result<Option<Timestamp>> {
        let last = self.last(&Task::Scrub);
        let due = self
            .work
            .next_scrub(last.as_ref().map(|job| job.started))
            .await?;
        let retry = last
            .filter(|job| job.state == JobState::Failed && job.problems.is_empty())
            .and_then(|job| Some(job.ended?.plus_nanos(nanos(SCRUB_RETRY_AFTER))));
        Ok(due.map(|due| due.min(retry.unwrap_or(due))))
    }

    /// Returns whether an idle zone may be closed. If it has work, that work is started instead.
    pub(crate) async fn may_close(&self) -> Result<bool> {
        let has_work = async {
            self.work.hurry().await?;
            for task in TASKS {
                if self.is_due(&task).await? {
                    return Ok(true);
                }
            }
            Result::<_>::Ok(false)
        };
        if timeout(LOOK_MAX, has_work).await.unwrap_or(Ok(true))? {
            self.work.wake();
            return Ok(false);
        }
        Ok(!self.work.stays_open_for_scrub(self.is_scrubbing()))
    }

    /// Returns when a closed zone must be opened again for its housekeeping.
    pub(crate) async fn next_work(&self) -> Result<Option<Timestamp>> {
        let soon = self.clock.now().plus_nanos(nanos(CLOSED_WITH_WORK));
        if self.is_scrubbing() || !self.work.is_clean() {
            return Ok(Some(soon));
        }
        Ok(self.next_scrub().await?.map(|due| due.max(soon)))
    }
}
