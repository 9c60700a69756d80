//! Housekeeping: the garbage collection, compaction and scrubbing that a node does by itself.
//!
//! This module says when there is work, and does the work in paced steps. The application runs it as
//! jobs.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use nexus_api::VerifyProgress;
use nexus_api::time::nanos;
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::keys;
use crate::places::gone;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::{At, Ino};
use crate::zone::Zone;

mod exports;
mod garbage;
mod housekeeper;
mod pacer;
pub(crate) mod state;
mod sweep;

use exports::RecentExports;
use housekeeper::count;
pub use housekeeper::{Housekeeper, HousekeepingConfig};
use pacer::Turn;
use state::{State, Sweep};

/// The shortest time between two rounds. It also lets the last puts of a cancelled write arrive.
const ROUND_DELAY: Duration = Duration::from_secs(1);

/// The housekeeping of one zone. No permissions are checked, and every method that returns a
/// `Result` can fail with an error from the stores.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Housekeeping {
    zone: Arc<Shared>,
    state: Arc<State>,
}

#[compile_once]
impl Zone {
    /// Makes [`housekeeping`](Self::housekeeping) available, and lets `keeper` pace retention. `name`
    /// identifies the zone when it is opened again.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` if this was called before, and any error from the metastore.
    pub async fn set_housekeeper(&self, keeper: Arc<Housekeeper>, name: &str) -> Result<()> {
        let zone = &self.shared;
        let clean_at = keeper.clean_zones.lock().remove(name);
        // A later operation shows that another node has served the zone meanwhile.
        let is_clean = clean_at.is_some() && clean_at == Some(zone.last_logged().await?);
        let mut sweep = Sweep::default();
        if let Some(every) = keeper.config.every {
            zone.content.candidates.turn_on();
            if !is_clean {
                sweep.request(every);
            }
        }
        let set = zone.housekeeping.set(Arc::new(State {
            keeper,
            name: name.to_owned(),
            sweep: sweep.into(),
            exports: RecentExports::default(),
            open_for_scrub: Mutex::default(),
        }));
        set.map_err(|_| Error::already_exists("this zone already has a housekeeper"))
    }

    /// Returns the zone's housekeeping, if it has a housekeeper that is not turned off.
    #[must_use]
    pub fn housekeeping(&self) -> Option<Housekeeping> {
        let state = Arc::clone(self.shared.housekeeping.get()?);
        let zone = Arc::clone(&self.shared);
        state
            .keeper
            .config
            .every
            .map(|_| Housekeeping { zone, state })
    }
}

#[compile_once]
impl Shared {
    /// Waits for a turn to do one step of background work, if the zone has a housekeeper.
    pub(crate) async fn turn(&self) -> Option<Turn> {
        Some(self.housekeeping.get()?.keeper.pacer.turn().await)
    }

    async fn last_logged(&self) -> Result<Revision> {
        let log = keys::log_between(Revision::ZERO, Revision(u64::MAX - 1));
        let last = self.last_row(log).await?;
        Ok(Revision(last.map_or(0, |row| keys::last_number(&row.key))))
    }

    /// Returns when the zone was created.
    async fn created(&self) -> Result<Timestamp> {
        let root = self.view(At::Latest).await?.inode(Ino::ROOT.0).await?;
        Ok(Timestamp(
            root.ok_or_else(|| gone(Ino::ROOT.0))?.record.created,
        ))
    }
}

#[compile_once]
impl Housekeeping {
    /// Collects and compacts until the future is dropped, for a program that has no jobs.
    pub async fn run(&self) {
        loop {
            self.next_round().await;
            if let Err(error) = self.collect(&()).await.and(self.compact().await) {
                tracing::warn!(%error, "housekeeping failed; it will be retried");
            }
        }
    }

    /// Waits until it is time to look for work: at the regular interval, or sooner after a failed
    /// write, a pass of retention or a call of [`wake`](Self::wake).
    pub async fn next_round(&self) {
        let rest = self.interval().saturating_sub(ROUND_DELAY);
        _ = timeout(rest, self.zone.content.candidates.wake.notified()).await;
        sleep(ROUND_DELAY).await;
    }

    /// Returns the longest time between two rounds.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.state.keeper.config.every.unwrap_or_default()
    }

    /// Brings the next round forward.
    pub fn wake(&self) {
        self.zone.content.candidates.wake.notify_one();
    }

    /// Makes all deferred work due, for a zone that is about to be closed for a long time.
    pub async fn hurry(&self) -> Result<()> {
        self.state.sweep.lock().await.hurry();
        // A metastore may count the space of deleted rows only when the deletion is durable.
        self.zone.metastore.sync().await.map(drop)
    }

    /// Returns whether the zone is known to have no garbage.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.zone.content.candidates.is_empty()
            && self.state.sweep.try_lock().is_ok_and(|it| it.is_done())
    }

    /// Spares a clean zone the sweep when this node opens it again.
    pub(crate) async fn close(&self) {
        if self.is_clean()
            && let Ok(revision) = self.zone.last_logged().await
        {
            let State { keeper, name, .. } = &*self.state;
            keeper.clean_zones.lock().insert(name.clone(), revision);
        }
    }

    /// Returns whether it is worth compacting the metastore.
    pub async fn should_compact(&self) -> Result<bool> {
        let _turn = self.zone.turn().await;
        Ok(self.zone.metastore.reclaimable_bytes().await? > 0)
    }

    /// Compacts the metastore, and returns the number of bytes freed.
    pub async fn compact(&self) -> Result<u64> {
        self.state.keeper.compact(&*self.zone.metastore).await
    }

    /// Returns when the next scrub is due, given the start of the last one, or `None` if scrubs are
    /// turned off.
    pub async fn next_scrub(&self, last: Option<Timestamp>) -> Result<Option<Timestamp>> {
        let Some(every) = self.state.keeper.config.scrub_every else {
            return Ok(None);
        };
        let since = match last {
            Some(last) => last,
            None => self.zone.created().await?,
        };
        Ok(Some(since.plus_nanos(nanos(every))))
    }

    /// Returns whether the zone should stay open for its scrub although it is idle. Only a few zones
    /// of a node do. A zone keeps its place until this is called without a running scrub.
    pub fn stays_open_for_scrub(&self, is_running: bool) -> bool {
        let places = Arc::clone(&self.state.keeper.open_for_scrub);
        let mut place = self.state.open_for_scrub.lock();
        *place = match is_running {
            true => place.take().or_else(|| places.try_acquire_owned().ok()),
            false => None,
        };
        place.is_some()
    }

    /// Works like [`Session::verify_from`], but slowly, and also reports damage in the log and the
    /// metrics. A sweep for garbage follows.
    #[must_use]
    pub fn scrub(
        &self,
        cursor: Option<&str>,
    ) -> BoxStream<'static, Result<(VerifyProgress, Option<String>)>> {
        let Self { zone, state } = self.clone();
        let mut reports = Session::new(&zone, Context::system()).verify_from(cursor);
        let stream = async_stream::try_stream! {
            let (keeper, mut paid) = (&state.keeper, None);
            loop {
                let turn = zone.turn().await;
                let next = reports.try_next().await;
                drop(turn);
                if let Some(error) = next.as_ref().err().filter(|it| it.kind() == Kind::Corrupt) {
                    state.report_damage(&error.to_string());
                }
                let Some((report, cursor)) = next? else { break };
                report.problem.iter().for_each(|problem| state.report_damage(problem));
                let total = report.checked_bytes;
                let bytes = total - paid.replace(total).unwrap_or(total);
                count(&keeper.counts.scrubbed_bytes, bytes);
                yield (report, cursor);
                keeper.scrub_throttle.pay(bytes).await;
            }
            count(&keeper.counts.scrubs, 1);
            state.sweep.lock().await.request(Duration::ZERO);
        };
        stream.boxed()
    }
}

impl State {
    fn report_damage(&self, problem: &str) {
        count(&self.keeper.counts.problems, 1);
        tracing::error!(zone = self.name, problem, "the scrub found damage");
    }
}
