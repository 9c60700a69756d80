//! What the node supplies for observing it: the limit for slow requests, a tracer, and gauges.

use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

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

/// Figures that only the node knows, such as the sizes of its stores. Asked for at each scrape.
pub trait Gauges: Send + Sync + 'static {
    /// The figures now: cheap, and without waiting for anything.
    fn sample(&self) -> Vec<Sample>;
}

/// One figure.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Its name, without the `nexus_` that `/metrics` puts before it.
    pub name: &'static str,
    /// What it is, in a sentence without a full stop.
    pub help: &'static str,
    /// Its value.
    pub figure: Figure,
}

/// The value of a figure.
#[derive(Clone, Debug, PartialEq)]
pub enum Figure {
    /// Only grows. `/metrics` adds `_total` to its name.
    Counter(u64),
    /// Goes up and down.
    Gauge(f64),
}
