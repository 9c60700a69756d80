//! [`Housekeeper`]: the settings, limits and counters that the zones of a node share.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Metastore, Result, Revision};
use nexus_store_api::{Managed, Metric, metrics};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::pacer::{Pacer, Throttle};

/// The number of idle zones that stay open for their scrubs.
const OPEN_FOR_SCRUB_MAX: usize = 2;

/// The settings of a [`Housekeeper`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct HousekeepingConfig {
    /// The longest time between two rounds of a zone. `None` turns housekeeping off.
    pub every: Option<Duration>,
    /// The percentage of the time during which a step of housekeeping or retention may run.
    pub share: u32,
    /// The time from the start of one scrub of a zone to the next. `None` starts no scrubs.
    pub scrub_every: Option<Duration>,
    /// The bytes of contents that all scrubs together read in a second.
    pub scrub_rate: NonZeroU64,
}

impl Default for HousekeepingConfig {
    fn default() -> Self {
        Self {
            every: Some(Duration::from_mins(1)),
            share: 25,
            scrub_every: Some(Duration::from_hours(30 * 24)),
            scrub_rate: NonZeroU64::new(4 << 20).expect("the rate is not zero"),
        }
    }
}

/// Paces the [`Housekeeping`](super::Housekeeping) of all zones of a node.
#[derive(nexus_macros::SendSync)]
pub struct Housekeeper {
    pub(super) config: HousekeepingConfig,
    pub(super) pacer: Pacer,
    pub(super) scrub_throttle: Throttle,
    pub(super) open_for_scrub: Arc<Semaphore>,
    /// The zones that had no garbage when they were closed, each with its last logged revision.
    pub(super) clean_zones: Mutex<HashMap<String, Revision>>,
    pub(super) counts: Counts,
    /// Held during a compaction, so that the disk needs room for only one copy.
    compacting: tokio::sync::Mutex<()>,
}

#[derive(Default)]
pub(super) struct Counts {
    pub collected_blobs: AtomicU64,
    pub collected_bytes: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
    pub scrubs: AtomicU64,
    pub problems: AtomicU64,
    compactions: AtomicU64,
    compacted_bytes: AtomicU64,
}

pub(super) fn count(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

#[nexus_macros::compile_once]
impl Housekeeper {
    /// Creates a housekeeper.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the share is not from 1 to 100.
    pub fn new(config: HousekeepingConfig) -> Result<Arc<Self>> {
        if !(1..=100).contains(&config.share) {
            let message = "the share of housekeeping must be from 1 to 100 percent";
            return Err(Error::invalid(message).with("share", config.share));
        }
        Ok(Arc::new(Self {
            config,
            pacer: Pacer::new(config.share),
            scrub_throttle: Throttle::new(config.scrub_rate),
            open_for_scrub: Arc::new(Semaphore::new(OPEN_FOR_SCRUB_MAX)),
            clean_zones: Mutex::default(),
            counts: Counts::default(),
            compacting: tokio::sync::Mutex::default(),
        }))
    }

    /// Compacts a metastore when no other is being compacted, if that is still worth it then.
    /// Returns the number of bytes freed.
    ///
    /// # Errors
    ///
    /// Any error from the store.
    pub async fn compact(&self, store: &dyn Metastore) -> Result<u64> {
        let _alone = self.compacting.lock().await;
        if store.reclaimable_bytes().await? == 0 {
            return Ok(0);
        }
        let freed = store.compact().await?;
        count(&self.counts.compactions, 1);
        count(&self.counts.compacted_bytes, freed);
        Ok(freed)
    }
}

#[async_trait]
impl Managed for Housekeeper {
    fn metrics(&self) -> Vec<Metric> {
        let (it, read) = (&self.counts, |it: &AtomicU64| it.load(Ordering::Relaxed));
        metrics! {
            "housekeeping_collected_blobs" = Total(read(&it.collected_blobs)), "Unused blobs that this node deleted automatically";
            "housekeeping_collected_bytes" = Total(read(&it.collected_bytes)), "Bytes of unused blobs that this node deleted automatically";
            "housekeeping_compactions" = Total(read(&it.compactions)), "Compactions of metastore files on this node";
            "housekeeping_compacted_bytes" = Total(read(&it.compacted_bytes)), "Bytes that compactions of metastore files freed";
            "scrub_checked_bytes" = Total(read(&it.scrubbed_bytes)), "Bytes of contents that scrubs verified on this node";
            "scrub_passes" = Total(read(&it.scrubs)), "Scrubs that reached the end of their zone on this node";
            "scrub_problems" = Total(read(&it.problems)), "Cases of damage that scrubs found and could not repair";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }
}
