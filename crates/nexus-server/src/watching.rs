//! What is told of requests beside their counts: the slow ones, and traces.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::Span;

use crate::audit;

/// What is told of requests beside their counts; by default nothing.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Watching {
    /// A request that takes so long is logged as a warning.
    pub slow: Option<Duration>,
    /// Who makes traces of their spans.
    pub tracer: Option<Arc<dyn Tracer>>,
}

/// Makes the span of a request a part of a trace. The span has the empty fields `otel.name` and `otel.kind`.
pub trait Tracer: Send + Sync + 'static {
    /// Before the span is entered; with the request's header `traceparent`, as it came.
    fn begin(&self, span: &Span, operation: &str, traceparent: Option<&str>);

    /// When the answer begins. The outcome is `ok`, or the kind of an error.
    fn end(&self, span: &Span, actor: Option<&str>, outcome: &str);
}

/// Logs a slow request when it is dropped, so also one that its client has given up.
pub(crate) struct Stopwatch<'a> {
    pub slow: Option<Duration>,
    pub started: Instant,
    pub zone: &'a str,
    pub door: &'a str,
    pub operation: &'a str,
    pub request_id: &'a str,
    /// None until it has an answer.
    pub outcome: Option<Cow<'static, str>>,
}

impl Stopwatch<'_> {
    /// The request has its answer.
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
            door = self.door,
            operation = self.operation,
            actor = audit::actor(),
            request_id = self.request_id,
            outcome = self.outcome.as_deref().unwrap_or("given_up"),
            millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            "slow operation"
        );
    }
}
