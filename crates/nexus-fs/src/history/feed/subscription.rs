//! Follows the end of the operation log: each feed's subscription, and the one task that reads new
//! commits for all feeds.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Result, Revision};
use tokio::sync::watch;

use super::slots::Owner;
use super::tail::{AwaitedRange, Found, PAUSE_MIN};
use crate::session::Session;
use crate::shared::Shared;

/// How long the shared task waits after the store has failed.
const REST: Duration = Duration::from_secs(1);

/// One feed's subscription. It counts towards the limit of open feeds until it is dropped.
pub(super) struct Reader {
    zone: Arc<Shared>,
    owner: Owner,
    end: watch::Receiver<Revision>,
}

impl Reader {
    /// Subscribes to new commits.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the zone or the caller's key has too many open feeds.
    pub(super) fn new(session: &Session) -> Result<Self> {
        let zone = &session.zone;
        let owner = Owner::of(&session.caller.context.principal);
        zone.tail.readers.take(&owner, zone.config.feeds_max)?;
        Ok(Self {
            zone: Arc::clone(zone),
            owner,
            end: zone.tail.end.subscribe(),
        })
    }

    pub(super) fn find(&self, after: Revision) -> Found {
        self.zone.tail.find(after)
    }

    /// Waits until the ring has a commit after `after`.
    ///
    /// # Cancel safety
    ///
    /// The future can be dropped at any time.
    pub(super) async fn more(&mut self, after: Revision) {
        self.zone.tail.ask(after);
        let more = self.end.wait_for(|end| *end > after).await;
        more.expect("the reader keeps the zone alive, and the zone owns the sender");
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let tail = &self.zone.tail;
        if tail.readers.release(&self.owner) == 0 {
            tail.forget();
        }
    }
}

impl Shared {
    /// Waits until everything up to `until` is durable.
    pub(super) async fn make_durable(&self, until: Revision) -> Result<()> {
        if self.tail.durable.load(Ordering::Relaxed) < until.0 {
            let durable = self.metastore.sync().await?;
            self.tail.durable.fetch_max(durable.0, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Reads new commits for all feeds until the future is dropped.
pub(crate) async fn run(zone: Arc<Shared>) {
    loop {
        let asked = zone.tail.next_demand().await;
        if let Err(error) = read_on(&zone, asked).await {
            // Waiting feeds soon read the store themselves, and get the error from there.
            zone.tail.restart(asked.latest);
            tracing::warn!(
                ?error,
                "failed to read the newest commits for the change feeds"
            );
            tokio::time::sleep(REST).await;
        }
        let pause = zone.tail.pause();
        if pause >= PAUSE_MIN {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Reads commits that change files until every waiting feed has something new.
async fn read_on(zone: &Shared, asked: AwaitedRange) -> Result<()> {
    let tail = &zone.tail;
    tail.begin_at(asked.earliest);
    let mut end = tail.end();
    while tail.end() <= asked.latest {
        let newest = zone.metastore.changed(end).await?;
        let mut segment = zone.segment(end, newest).await?;
        end = segment.until;
        if end < asked.earliest {
            // No feed was waiting for a while, so skip the commits that none of them needs.
            end = asked.earliest;
            tail.restart(end);
        } else if !segment.records.is_empty() {
            segment.after = tail.end();
            tail.publish(segment);
        }
    }
    Ok(())
}
