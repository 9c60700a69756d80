//! A zone that is open, and whether anybody uses it.

use std::any::Any;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Passage, ServedZone};

/// A zone stays open at least so many times as long as it took to open.
const OPENINGS: u32 = 20;

/// A zone beside the root zone. It is not closed for being idle while somebody has a clone of this.
#[derive(Clone)]
pub struct OpenZone {
    /// The zone.
    pub zone: ServedZone,
    attachment: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
    used_until: Arc<Mutex<Instant>>,
}

/// An answer on its way.
struct Use {
    until: Arc<Mutex<Instant>>,
    outlasts_by: Duration,
}

impl OpenZone {
    pub(super) fn new(zone: ServedZone, opened_in: Duration) -> Self {
        let used_until = Arc::new(Mutex::new(Instant::now() + opened_in * OPENINGS));
        Self {
            zone,
            attachment: Arc::default(),
            used_until,
        }
    }

    pub(super) async fn may_answer(&self, passage: Option<Passage>) -> bool {
        match &self.zone.services.gate {
            Some(gate) => passage
                .unwrap_or_else(Passage::now)
                .enter(&**gate)
                .await
                .is_ok(),
            None => true,
        }
    }

    /// What the server keeps for as long as the zone is open, such as its routes. `make` is called at the first request.
    ///
    /// # Panics
    ///
    /// If it is asked for with two types.
    pub fn attachment<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let attachment = self.attachment.get_or_init(|| Box::new(make()));
        attachment.downcast_ref().expect("one server serves a zone")
    }

    /// Keeps the zone in use until the guard is dropped, and for `outlasts_by` after that.
    #[must_use]
    pub fn in_use(&self, outlasts_by: Duration) -> impl Send + Sync + use<> {
        let until = Arc::clone(&self.used_until);
        Use { until, outlasts_by }
    }

    pub(super) fn is_idle_for(&self, time: Duration) -> bool {
        let sandboxes = self
            .zone
            .root()
            .and_then(|root| root.services.sandboxes.clone());
        let jobs = self.zone.services.jobs.as_ref();
        Arc::strong_count(&self.used_until) == 1
            && sandboxes.is_none_or(|sandboxes| !sandboxes.has_any_in(&self.zone.app.zone_id))
            && self.used_until.lock().elapsed() >= time
            && self.zone.handles.is_unused()
            && !self
                .zone
                .services
                .automation
                .as_ref()
                .is_some_and(|it| it.workflows.are_busy())
            && jobs.is_none_or(|jobs| !jobs.is_busy())
            && self.zone.app.zone.stats().feeds == 0
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        let mut until = self.until.lock();
        *until = (Instant::now() + self.outlasts_by).max(*until);
    }
}
