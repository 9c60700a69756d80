//! Connects the node's request tracing to the OpenTelemetry exporter.

use std::sync::Arc;

use nexus_config::Config;
use nexus_driver_otlp::OtlpConfig;
use nexus_kernel::Result;
use nexus_platform::logging::SpanLayer;
use nexus_server::Tracer;
use tracing::Span;

use crate::traces::Traces;

pub(crate) fn tracer(config: &Config) -> Result<Option<Arc<dyn Tracer>>> {
    Ok(collector(config)?.map(|_| Arc::new(Requests) as _))
}

pub(crate) fn export(config: &Config) -> Result<Option<(SpanLayer, Traces)>> {
    let Some(collector) = collector(config)? else {
        return Ok(None);
    };
    let (layer, flush) = nexus_driver_otlp::export(&collector)?;
    let flush = Box::new(flush);
    Ok(Some((Box::new(layer), Traces { flush })))
}

fn collector(config: &Config) -> Result<Option<OtlpConfig>> {
    let traces = config.observing.traces.as_ref();
    let collector = traces.map(|traces| OtlpConfig::new(&traces.url, traces.share));
    collector.transpose()
}

struct Requests;

impl Tracer for Requests {
    fn begin(&self, span: &Span, operation: &str, traceparent: Option<&str>) {
        nexus_driver_otlp::begin_request(span, operation, traceparent);
    }

    fn end(&self, span: &Span, actor: Option<&str>, outcome: &str) {
        nexus_driver_otlp::end_request(span, actor, outcome);
    }
}
