//! What the node supplies for observing it: the limit for slow requests, a tracer, and gauges.

use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

use crate::App;
use crate::handles::Handles;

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

/// The figures of a zone, followed by those of the node.
pub(crate) struct ZoneGauges(pub(crate) App, pub(crate) Arc<Handles>);

/// A row has the name, the kind of [`Figure`] with its value, and the help text.
macro_rules! samples {
    ($($name:literal: $kind:ident($value:expr), $help:literal;)*) => {
        vec![$(Sample { name: $name, help: $help, figure: Figure::$kind($value) }),*]
    };
}

impl Gauges for ZoneGauges {
    fn sample(&self) -> Vec<Sample> {
        let Self(app, handles) = self;
        let stats = app.zone.stats();
        let mut all = samples! {
            "cache_hits": Counter(stats.cache_hits), "Names and inodes answered from memory";
            "cache_misses": Counter(stats.cache_misses), "Names and inodes read from the metastore";
            "commits": Counter(stats.commits), "Transactions that applied";
            "commit_retries": Counter(stats.retries), "Transactions that lost a race and ran again";
            "cache_entries": Gauge(stats.cache_entries as f64), "Names and inodes in memory";
            "feeds": Gauge(stats.feeds as f64), "Change feeds that are open";
            "oldest_readable_revision": Gauge(stats.oldest_readable.0 as f64),
                "Where history begins, but for what is pinned";
            "collected_rows": Counter(stats.collected), "Rows of history and of the log that retention let go";
            "open_handles": Gauge(handles.count() as f64), "Files that clients have open";
        };
        all.extend(app.gauges.sample());
        all
    }
}
