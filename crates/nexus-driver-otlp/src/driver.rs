//! Exports the `tracing` spans of Nexus as OpenTelemetry traces.

use std::collections::HashMap;
use std::time::Duration;

use nexus_kernel::Result;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{Status, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing::{Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::{Layer, Registry};

use crate::collector::Collector;
use crate::config::OtlpConfig;

/// How long a shutdown waits for the remaining spans to be sent.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);
/// The request outcomes that indicate a failure of the node rather than of the caller.
const FAILURES: [&str; 3] = ["unavailable", "corrupt", "internal"];

/// Starts the export. Returns a layer for the process's `tracing` subscriber, and a function that
/// flushes the remaining spans.
pub fn export(config: &OtlpConfig) -> Result<(impl Layer<Registry> + use<>, impl Fn() + use<>)> {
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(Collector::at(config.url.clone())?)
        .with_endpoint(config.url.as_str())
        .build()
        .map_err(crate::error::no_exporter)?;
    let resource = Resource::builder()
        .with_service_name("nexus")
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
    let by_share = Sampler::TraceIdRatioBased(config.share);
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_sampler(Sampler::ParentBased(Box::new(by_share)))
        .with_resource(resource.build())
        .build();
    // Export spans only. Log events can contain paths, which must stay on this machine.
    let ours = filter_fn(|what| {
        what.is_span() && *what.level() <= Level::INFO && what.target().starts_with("nexus_")
    });
    let layer = tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("nexus"))
        .with_location(false)
        .with_threads(false)
        .with_filter(ours.with_max_level_hint(Level::INFO));
    let flush = move || {
        if let Err(error) = provider.shutdown_with_timeout(FLUSH_WITHIN) {
            tracing::warn!(%error, "cannot send the remaining traces during shutdown");
        }
    };
    Ok((layer, flush))
}

/// Names the span of a request and links it to the caller's trace. Call this before entering the
/// span.
pub fn begin_request(span: &Span, operation: &str, traceparent: Option<&str>) {
    if let Some(traceparent) = traceparent {
        // An invalid `traceparent` starts a new trace, as the W3C Trace Context standard requires.
        let headers = HashMap::from([("traceparent".to_owned(), traceparent.to_owned())]);
        let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        if let Err(error) = span.set_parent(parent) {
            tracing::debug!(%error, "cannot link the request to the caller's trace");
        }
    }
    span.record("otel.name", operation);
    span.record("otel.kind", "server");
}

/// Records the actor and the outcome of a request in its span.
pub fn end_request(span: &Span, actor: Option<&str>, outcome: &str) {
    if let Some(actor) = actor {
        span.set_attribute("actor", actor.to_owned());
    }
    span.set_attribute("outcome", outcome.to_owned());
    if FAILURES.contains(&outcome) {
        span.set_status(Status::error(outcome.to_owned()));
    }
}
