//! Logs slow requests.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use nexus_app::audit;

/// Logs a slow request when it is dropped, so that requests abandoned by their clients are logged
/// too.
pub(crate) struct Stopwatch<'a> {
    pub slow: Option<Duration>,
    pub started: Instant,
    pub zone: &'a str,
    pub protocol: &'a str,
    pub operation: &'a str,
    pub request_id: &'a str,
    /// The outcome, or `None` until the request has a response.
    pub outcome: Option<Cow<'static, str>>,
}

impl Stopwatch<'_> {
    /// Records the outcome and stops timing.
    pub(crate) fn stop(mut self, outcome: Cow<'static, str>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        let elapsed = self.started.elapsed();
        if self.slow.is_none_or(|slow| elapsed < slow) || audit::waits_on_purpose() {
            return;
        }
        tracing::warn!(
            zone = self.zone,
            door = self.protocol,
            operation = self.operation,
            actor = audit::actor(),
            request_id = self.request_id,
            outcome = self.outcome.as_deref().unwrap_or("given_up"),
            millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            "slow operation"
        );
    }
}
