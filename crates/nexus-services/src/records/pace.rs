//! Makes way for writers: a burst of them gets the machine, and the tables catch up afterwards.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Result, Revision};
use nexus_store_api::RecordSource;
use tokio::time::Instant;

use super::progress::Progress;

/// Changes gather so long before they are taken together; and so often writers are looked at.
pub(super) const TICK: Duration = Duration::from_millis(20);
/// From so many commits a second on, writers are busy.
const BUSY: f64 = 2_500.0;
/// While they are, the projector rests so many times as long as it has worked.
const REST: u32 = 40;
/// A lease and an open transaction outlast this.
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

    /// Between two pieces of work: rests if it is time to.
    pub(super) async fn go_on(&mut self) -> Result<()> {
        if self.looked.0.elapsed() >= TICK {
            self.make_way().await?;
        }
        Ok(())
    }

    /// Rests while writers are busy and nobody waits for the tables.
    pub(super) async fn make_way(&mut self) -> Result<()> {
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
