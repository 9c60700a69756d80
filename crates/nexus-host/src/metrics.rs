//! Exposes the metrics of a zone's drivers and automation to `/metrics`.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_api::{Component, HealthProblem};
use nexus_app::{Gauges, Sample, SampleValue};
use nexus_automation::Counts;
use nexus_kernel::Result;
use nexus_resources::Tenant;
use nexus_store_api::opened::Monitor;
use nexus_store_api::{Managed, Metric, MetricValue, metrics};

mod machine;

/// The metrics of some drivers, and those of the data folder's disk and the tenant's node.
pub(crate) struct DriverGauges(pub Monitor, pub Option<PathBuf>, pub Tenant);

impl Gauges for DriverGauges {
    fn sample(&self) -> Vec<Sample> {
        let machine = self.2.sync_scope(|| machine::metrics(self.1.as_deref()));
        let all = self.0.metrics().into_iter().chain(machine);
        all.map(sample).collect()
    }

    // The cause is left out, because it can show the node's bucket to a tenant.
    fn problems(&self) -> Vec<HealthProblem> {
        Vec::from_iter(self.0.has_failing_uploads().then(|| HealthProblem::new(
            Component::Bucket,
            "Uploads to the bucket fail.",
            "check that the bucket has room, and that the node may write to it; see the node's log",
        )))
    }
}

pub(crate) fn sample((name, help, value): Metric) -> Sample {
    let figure = match value {
        MetricValue::Total(value) => SampleValue::Counter(value),
        MetricValue::Now(value) => SampleValue::Gauge(value as f64),
    };
    Sample { name, help, figure }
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
