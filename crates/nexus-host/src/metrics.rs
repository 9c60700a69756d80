//! Exposes the metrics of a zone's drivers and automation to `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_automation::Counts;
use nexus_kernel::Result;
use nexus_platform::managed::Monitor;
use nexus_server::{Gauges, Sample, SampleValue};
use nexus_store_api::{Managed, Metric, MetricValue, metrics};

pub(crate) struct DriverGauges(pub Monitor);

impl Gauges for DriverGauges {
    fn sample(&self) -> Vec<Sample> {
        let sample = |(name, help, value)| {
            let figure = match value {
                MetricValue::Total(value) => SampleValue::Counter(value),
                MetricValue::Now(value) => SampleValue::Gauge(value as f64),
            };
            Sample { name, help, figure }
        };
        let all = self.0.metrics().into_iter().chain(buffer_metrics());
        all.map(sample).collect()
    }
}

fn buffer_metrics() -> Vec<Metric> {
    let stats = nexus_buffers::installed().stats();
    metrics! {
        "buffers_pooled" = Total(stats.pooled), "Large buffers that came from the buffer pool";
        "buffers_from_heap" = Total(stats.from_heap), "Large buffers that came from the heap, because the pool was full or there is none";
        "buffers_used_bytes" = Now(stats.used_bytes), "Bytes of the buffer pool that are in use";
        "buffers_resident_bytes" = Now(stats.resident_bytes), "Bytes of the buffer pool that take memory";
    }
}

pub(crate) struct AutomationCounts(pub Arc<Counts>);

#[async_trait]
impl Managed for AutomationCounts {
    fn metrics(&self) -> Vec<Metric> {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        metrics! {
            "automation_runs_open" = Now(read(&self.0.runs_open)), "Workflow executions that have not ended";
            "automation_runs_succeeded" = Total(read(&self.0.runs_succeeded)), "Workflow executions that succeeded";
            "automation_runs_failed" = Total(read(&self.0.runs_failed)), "Workflow executions that failed";
            "automation_deliveries_pending" = Now(read(&self.0.deliveries_pending)), "Webhook deliveries waiting to be retried";
            "automation_deliveries_dead" = Total(read(&self.0.deliveries_dead)), "Webhook deliveries that were abandoned";
            "automation_hooks_failed" = Total(read(&self.0.hooks_failed)), "Hook calls that failed or were dropped";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }
}
