//! [`OpenZone`]: a handle on an open zone, which tracks whether the zone is in use or idle.

use std::any::Any;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nexus_services::zones::ListedZone;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{ConsistencyLevel, ServedZone};

/// A zone stays open for at least this multiple of the time that it took to open.
const OPENINGS: u32 = 20;

/// An open zone other than the root zone. The zone is not closed as idle while a clone of this
/// value is held.
#[derive(Clone)]
pub struct OpenZone {
    /// The zone.
    pub zone: ServedZone,
    /// Its entry when it was opened.
    pub(crate) listed: Arc<ListedZone>,
    attachment: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
    used_until: Arc<Mutex<Instant>>,
}

/// A guard that keeps the zone in use while a response is being sent.
struct UsageGuard {
    until: Arc<Mutex<Instant>>,
    outlasts_by: Duration,
}

impl OpenZone {
    pub(super) fn new(zone: ServedZone, listed: Arc<ListedZone>, opened_in: Duration) -> Self {
        let used_until = Arc::new(Mutex::new(Instant::now() + opened_in * OPENINGS));
        Self {
            zone,
            listed,
            attachment: Arc::default(),
            used_until,
        }
    }

    pub(super) async fn may_answer(&self, consistency: Option<ConsistencyLevel>) -> bool {
        match &self.zone.services.gate {
            Some(barrier) => consistency
                .unwrap_or_else(ConsistencyLevel::now)
                .enter(&**barrier)
                .await
                .is_ok(),
            None => true,
        }
    }

    /// Returns the state that the server keeps while the zone is open. `make` creates that state
    /// at the first call.
    ///
    /// # Panics
    ///
    /// Panics if it is called with two different types.
    pub fn attachment<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let attachment = self.attachment.get_or_init(|| Box::new(make()));
        attachment
            .downcast_ref()
            .expect("a zone is served by only one server")
    }

    /// Keeps the zone in use until the returned guard is dropped, and for `outlasts_by` after that.
    #[must_use]
    pub fn in_use(&self, outlasts_by: Duration) -> impl Send + Sync + use<> {
        let until = Arc::clone(&self.used_until);
        UsageGuard { until, outlasts_by }
    }

    /// Returns whether another clone of this value exists, as it does during a request.
    pub(super) fn is_held(&self) -> bool {
        Arc::strong_count(&self.used_until) > 1
    }

    pub(super) fn is_idle_for(&self, time: Duration) -> bool {
        let automation = self.zone.services.automation.as_ref();
        let jobs = self.zone.services.jobs.as_ref();
        Arc::strong_count(&self.used_until) == 1
            && self.used_until.lock().elapsed() >= time
            && !self.zone.has_local_work()
            && !self.listed.is_shared()
            && self.zone.mode() != nexus_api::Consistency::Eventual
            && !jobs.is_some_and(|it| it.keeps_zone_open())
            && !automation.is_some_and(|it| it.workflows.are_busy())
            && self.zone.app.zone.stats().feeds == 0
    }
}

impl Drop for UsageGuard {
    fn drop(&mut self) {
        let mut until = self.until.lock();
        *until = (Instant::now() + self.outlasts_by).max(*until);
    }
}
