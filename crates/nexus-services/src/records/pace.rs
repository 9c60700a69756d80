//! Throttles the projector during bursts of writes, so that writers get the CPU and the SQL tables
//! catch up afterwards.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Result, Revision};
use nexus_store_api::RecordSource;
use tokio::time::Instant;

use super::progress::Progress;

/// The shortest time for which changes accumulate before they are projected as a batch, and how
/// often the write rate is sampled.
const TICK: Duration = Duration::from_millis(20);
/// The number of commits per second above which writers count as busy.
const BUSY: f64 = 2_500.0;
/// They count as busy above this lower rate if a task has to wait this long for its turn to run.
const BUSY_IF_CROWDED: f64 = 500.0;
const CROWDED: Duration = Duration::from_millis(1);
/// A pause ends once writers have not been busy for this long, which is more than one slow flush.
const CALM: Duration = Duration::from_millis(100);
/// While writers are busy, the projector pauses for this multiple of the time that it has worked.
const REST: u32 = 40;
/// The longest pause. It is short enough for the lease and an open transaction to survive.
const REST_MAX: Duration = Duration::from_secs(2);

/// Changes accumulate for this multiple of the time that a batch takes, up to the maximum.
const GATHER: u32 = 15;
const GATHER_MAX: Duration = Duration::from_millis(250);

/// How long the last two batches took. Much of that is the same for any size, so a slow or busy
/// machine does less work with fewer and larger batches.
#[derive(Default)]
pub(super) struct BatchTimes([Duration; 2]);

impl BatchTimes {
    pub(super) fn note(&mut self, time: Duration) {
        self.0 = [self.0[1], time];
    }

    /// Returns how long changes accumulate. One slow batch, as during a checkpoint, has no effect.
    pub(super) fn gathering(&self) -> Duration {
        (self.0[0].min(self.0[1]) * GATHER).clamp(TICK, GATHER_MAX)
    }
}

pub(super) struct Pace {
    source: Arc<dyn RecordSource>,
    progress: Arc<Progress>,
    looked: (Instant, Revision),
}

impl Pace {
    pub(super) fn new(
        source: Arc<dyn RecordSource>,
        progress: Arc<Progress>,
        newest: Revision,
    ) -> Self {
        Self {
            source,
            progress,
            looked: (Instant::now(), newest),
        }
    }

    /// Pauses if a pause is due. Called between two units of work.
    pub(super) async fn pause_if_due(&mut self) -> Result<()> {
        if self.looked.0.elapsed() >= TICK {
            self.yield_to_writers().await?;
        }
        Ok(())
    }

    /// Pauses while writers are busy and no caller is waiting for the tables.
    pub(super) async fn yield_to_writers(&mut self) -> Result<()> {
        let until = Instant::now() + (self.looked.0.elapsed() * REST).min(REST_MAX);
        let mut calm_at = Instant::now();
        loop {
            if self.are_writers_busy().await? {
                calm_at = Instant::now() + CALM;
            }
            if self.progress.is_awaited() || Instant::now() >= until.min(calm_at) {
                return Ok(());
            }
            self.progress.rest(TICK).await;
        }
    }

    async fn are_writers_busy(&mut self) -> Result<bool> {
        let yielded = Instant::now();
        tokio::task::yield_now().await;
        let rate_max = match yielded.elapsed() >= CROWDED {
            true => BUSY_IF_CROWDED,
            false => BUSY,
        };
        let now = (Instant::now(), self.source.changed(Revision::ZERO).await?);
        let (then, revision) = std::mem::replace(&mut self.looked, now);
        Ok((now.1.0 - revision.0) as f64 > rate_max * (now.0 - then).max(TICK).as_secs_f64())
    }
}
