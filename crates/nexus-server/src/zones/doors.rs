//! The doors of one zone, and whether anybody uses them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::app::Shared;
use crate::door::Door;
use crate::gate::Passage;

/// A zone stays open at least so many times as long as it took to open.
const OPENINGS: u32 = 20;

#[derive(Clone)]
pub(crate) struct Doors {
    pub shared: Shared,
    /// Made at its first request.
    pub router: Arc<OnceLock<Router>>,
    /// Whoever has a clone of this uses them too.
    used_until: Arc<Mutex<Instant>>,
}

/// An answer on its way.
struct Use {
    until: Arc<Mutex<Instant>>,
    outlasts_by: Duration,
}

impl Doors {
    pub(super) fn new(shared: Shared, opened_in: Duration) -> Self {
        let used_until = Arc::new(Mutex::new(Instant::now() + opened_in * OPENINGS));
        Self {
            shared,
            router: Arc::default(),
            used_until,
        }
    }

    pub(super) async fn may_answer(&self, passage: Option<Passage>) -> bool {
        match &self.shared.services.gate {
            Some(gate) => passage
                .unwrap_or_else(Passage::now)
                .enter(&**gate)
                .await
                .is_ok(),
            None => true,
        }
    }

    /// For a request that is given up before it has an answer.
    pub(crate) fn in_use(&self) -> impl Send + use<> {
        Use {
            until: Arc::clone(&self.used_until),
            outlasts_by: Duration::ZERO,
        }
    }

    /// Until the answer has been sent. A session of MCP lives on between its requests.
    pub(crate) fn keep_open_for(self, door: Door, answer: Response) -> Response {
        let has_session = door == Door::Mcp && answer.status().is_success();
        let in_use = Use {
            until: self.used_until,
            outlasts_by: if has_session {
                nexus_mcp::SESSION_IDLE_MAX
            } else {
                Duration::ZERO
            },
        };
        answer.map(|body| {
            Body::new(body.map_err(move |error| {
                let _held = &in_use;
                error
            }))
        })
    }

    pub(super) fn is_idle_for(&self, time: Duration) -> bool {
        let sandboxes = self
            .shared
            .root()
            .and_then(|root| root.services.sandboxes.clone());
        let jobs = self.shared.services.jobs.as_ref();
        Arc::strong_count(&self.used_until) == 1
            && sandboxes.is_none_or(|sandboxes| !sandboxes.has_any_in(&self.shared.app.zone_id))
            && self.used_until.lock().elapsed() >= time
            && self.shared.handles.is_unused()
            && !self
                .shared
                .services
                .automation
                .as_ref()
                .is_some_and(|it| it.workflows.are_busy())
            && jobs.is_none_or(|jobs| !jobs.is_busy())
            && self.shared.app.zone.stats().feeds == 0
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        let mut until = self.until.lock();
        *until = (Instant::now() + self.outlasts_by).max(*until);
    }
}
