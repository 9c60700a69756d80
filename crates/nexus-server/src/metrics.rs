//! The Prometheus metrics of the server: request counts and latencies, plus the metrics that the
//! zone and the node supply.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use nexus_app::{Gauges, Sample, SampleValue};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use crate::protocol::Protocol;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Request {
    /// The protocol. The field name is the name of a released label.
    door: &'static str,
    operation: Cow<'static, str>,
    outcome: Cow<'static, str>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Operation {
    door: &'static str,
    operation: Cow<'static, str>,
}

/// The registry of the server's metrics.
pub(crate) struct Metrics {
    registry: Registry,
    requests: Family<Request, Counter>,
    latencies: Family<Operation, Histogram, fn() -> Histogram>,
}

impl Metrics {
    pub(crate) fn new(gauges: Arc<dyn Gauges>) -> Self {
        let mut registry = Registry::with_prefix("nexus");
        let requests = Family::default();
        let latencies = Family::new_with_constructor(latency_histogram as fn() -> Histogram);
        registry.register(
            "requests",
            "Requests handled, by protocol (the label door), operation and outcome",
            requests.clone(),
        );
        registry.register_with_unit(
            "request_latency",
            "Time from receiving a request's headers to sending the response's headers",
            Unit::Seconds,
            latencies.clone(),
        );
        registry.register_collector(Box::new(Stores(gauges)));
        Self {
            registry,
            requests,
            latencies,
        }
    }

    /// Counts one request.
    pub(crate) fn request(
        &self,
        protocol: Protocol,
        operation: Cow<'static, str>,
        outcome: Cow<'static, str>,
        elapsed: Duration,
    ) {
        let door = protocol.as_str();
        let latency = Operation {
            door,
            operation: operation.clone(),
        };
        self.latencies
            .get_or_create(&latency)
            .observe(elapsed.as_secs_f64());
        let request = Request {
            door,
            operation,
            outcome,
        };
        self.requests.get_or_create(&request).inc();
    }

    /// Encodes all metrics in the text format that Prometheus scrapes.
    pub(crate) fn text(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

/// Returns a histogram whose buckets range from 50 microseconds to 26 seconds.
fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 20))
}

/// A collector for the metrics of the zone and the node.
struct Stores(Arc<dyn Gauges>);

impl fmt::Debug for Stores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Stores")
    }
}

impl Collector for Stores {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Sample { name, help, figure } in self.0.sample() {
            match figure {
                SampleValue::Counter(value) => {
                    encode(&mut encoder, name, help, &ConstCounter::new(value))
                }
                SampleValue::Gauge(value) => {
                    encode(&mut encoder, name, help, &ConstGauge::new(value))
                }
            }?;
        }
        Ok(())
    }
}

fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> fmt::Result {
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}
