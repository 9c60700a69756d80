//! Throttles the projector during bursts of writes, so that writers get the CPU and the SQL tables
//! catch up afterwards.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Result, Revision};
use nexus_store_api::RecordSource;
use tokio::time::Instant;

use super::progress::Progress;

/// How long changes accumulate before they are projected as a batch, and how often the write rate
/// is sampled.
pub(super) const TICK: Duration = Duration::from_millis(20);
/// The number of commits per second above which writers count as busy.
const BUSY: f64 = 2_500.0;
/// While writers are busy, the projector pauses for this multiple of the time that it has worked.
const REST: u32 = 40;
/// The longest pause. It is short enough for the lease and an open transaction to survive.
const REST_MAX: Duration = Duration::from_secs(2);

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
        while self.are_writers_busy().await?
            && !self.progress.is_awaited()
            && Instant::now() < until
        {
            self.progress.rest(TICK).await;
        }
        Ok(())
    }

    async fn are_writers_busy(&mut self) -> Result<bool> {
        let now = (Instant::now(), self.source.changed(Revision::ZERO).await?);
        let (then, revision) = std::mem::replace(&mut self.looked, now);
        Ok((now.1.0 - revision.0) as f64 > BUSY * (now.0 - then).max(TICK).as_secs_f64())
    }
}
