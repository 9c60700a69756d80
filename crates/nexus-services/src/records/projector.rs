//! The projector: a background loop that applies the zone's changes to the SQL tables.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::helpers::Backoff;
use nexus_store_api::{CLAIM_EVERY, Claim, Fit, Mark, RecordSource, RecordStore, Update};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::pace::{BatchTimes, Pace};
use super::progress::{Phase, Progress};

/// The delay before a retry. It doubles after each failure, up to the maximum.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(5);
/// How often a standby projector polls the progress of the active one.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The store rests this soon after a zone was opened, or after an isolated change. A node may use
/// thousands of zones in turn, and each store that is not resting has a thread.
const REST_SOON: Duration = Duration::from_millis(50);

/// Decides how long the store stays ready for the next change.
#[derive(Default)]
struct Activity {
    /// The revision of the tables, and when they reached it.
    last: Option<(Revision, Instant)>,
}

impl Activity {
    fn idle_after(&mut self, reached: Revision) -> Duration {
        if self.last.is_some_and(|(known, _)| known == reached) {
            return CLAIM_EVERY;
        }
        match self.last.replace((reached, Instant::now())) {
            Some((_, before)) if before.elapsed() < CLAIM_EVERY => CLAIM_EVERY,
            _ => REST_SOON,
        }
    }
}

#[derive(Clone)]
pub(super) struct Projector {
    pub source: Arc<dyn RecordSource>,
    pub store: Arc<dyn RecordStore>,
    pub progress: Arc<Progress>,
    /// Held from a claim until its update is applied.
    pub writing: Arc<Mutex<()>>,
}

impl Projector {
    pub(super) async fn run(self) {
        let (mut times, mut activity) = (BatchTimes::default(), Activity::default());
        let mut backoff = Backoff::new(RETRY_AFTER, RETRY_AFTER_MAX);
        loop {
            let attempted = Instant::now();
            let Err(error) = self.round(&mut times, &mut activity).await else {
                backoff.reset();
                continue;
            };
            // Losing one race with another node or with garbage collection is normal, so report
            // only a repeated failure.
            let is_race = matches!(error.kind(), Kind::Conflict | Kind::NotFound);
            if !is_race || backoff.failures() > 0 {
                self.progress.failed(attempted, &error);
                self.let_store_rest().await;
            }
            self.progress.rest(backoff.failed()).await;
        }
    }

    pub(super) async fn newest(&self) -> Result<Revision> {
        self.source.changed(Revision::ZERO).await
    }

    /// Runs one round of projection. The position always comes from the database, never from
    /// memory: the database may have been restored or emptied, and a failed update may have been
    /// applied.
    async fn round(&self, times: &mut BatchTimes, activity: &mut Activity) -> Result<()> {
        let turn = self.writing.lock().await;
        let began = Instant::now();
        let claim = self.store.claim().await?;
        let newest = self.newest().await?;
        let reached = match self.usable(claim).await? {
            usable if !claim.is_ours => {
                let caught_up = usable.is_some_and(|mark| mark.revision >= newest);
                self.progress.fell_behind();
                self.progress.succeeded(caught_up);
                self.progress.rest(STANDBY_POLL_INTERVAL).await;
                return Ok(());
            }
            // The next step of the running rebuild replaces the tables.
            None if self.progress.is_rebuilding() && !self.progress.wants_rebuild() => {
                drop(turn);
                self.progress.rest(STANDBY_POLL_INTERVAL).await;
                return Ok(());
            }
            Some(mark) if mark.revision >= newest => mark.revision,
            usable => self.advance(claim.mark, usable, newest).await?,
        };
        self.progress.succeeded(reached >= newest);
        self.progress.found(Phase::Projecting, Some(reached));
        drop(turn);
        if reached >= newest {
            times.note(began.elapsed());
            self.gather(reached, times.gathering(), activity.idle_after(reached))
                .await?;
        }
        Ok(())
    }

    /// Returns the position from which projection can resume, or `None` if the tables must be
    /// rebuilt.
    async fn usable(&self, claim: Claim) -> Result<Option<Mark>> {
        let fit = match claim.mark.filter(|_| !self.progress.wants_rebuild()) {
            Some(mark) => self.source.fit(mark).await?,
            None => Fit::Astray,
        };
        let usable = claim.mark.filter(|_| fit == Fit::Follows);
        let phase = match (claim.is_ours, usable) {
            (false, _) => Phase::StandingBy,
            (true, Some(_)) => Phase::Projecting,
            (true, None) => Phase::Rebuilding,
        };
        self.progress.found(phase, usable.map(|mark| mark.revision));
        if fit == Fit::Foreign && !self.progress.is_rebuilding() {
            self.store.release().await;
            return Err(Error::conflict(
                "the database contains another zone's tables; give this node its own \
                 database, or replace the tables with `nexus records rebuild`",
            ));
        }
        Ok(usable)
    }

    async fn advance(
        &self,
        from: Option<Mark>,
        usable: Option<Mark>,
        newest: Revision,
    ) -> Result<Revision> {
        self.progress.fell_behind();
        let pace = self.pace(newest);
        let update = self.source.update(usable).await?;
        let reached = update.mark.revision;
        self.apply(from, update, pace).await?;
        if usable.is_none() {
            self.progress.rebuilt();
        }
        Ok(reached)
    }

    pub(super) async fn apply(&self, from: Option<Mark>, update: Update, pace: Pace) -> Result<()> {
        let Update { edits, mark } = update;
        let edits = stream::try_unfold((edits, pace), |(mut edits, mut pace)| async move {
            pace.pause_if_due().await?;
            Ok(edits.try_next().await?.map(|edit| (edit, (edits, pace))))
        });
        let progress = Arc::clone(&self.progress);
        let edits = edits.inspect_ok(move |_| progress.count_edit());
        let edits = edits.boxed();
        self.store.apply(from, Update { edits, mark }).await
    }

    /// Waits for a change, then for more changes to accumulate. Lets the store rest if there is no
    /// change within `idle_after`.
    async fn gather(&self, reached: Revision, time: Duration, idle_after: Duration) -> Result<()> {
        let newest = tokio::select! {
            newest = self.source.changed(reached) => newest?,
            () = self.progress.hurried() => return Ok(()),
            () = tokio::time::sleep(idle_after) => {
                self.let_store_rest().await;
                return Ok(());
            }
        };
        self.progress.fell_behind();
        let mut pace = self.pace(newest);
        self.progress.rest(time).await;
        pace.yield_to_writers().await
    }

    async fn let_store_rest(&self) {
        if let Ok(_turn) = self.writing.try_lock() {
            self.store.rest().await;
        }
    }

    pub(super) fn pace(&self, newest: Revision) -> Pace {
        Pace::new(Arc::clone(&self.source), Arc::clone(&self.progress), newest)
    }
}
