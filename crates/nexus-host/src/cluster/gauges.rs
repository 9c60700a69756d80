//! What a member reports about itself at `/ready` and `/metrics`.

use std::sync::Arc;

use nexus_kernel::{Result, Revision};
use nexus_platform::managed::Monitor;
use nexus_server::{Gauges, MemberHealth, Sample};
use nexus_store_api::Managed;

use super::{Cluster, Member};
use crate::environment::Environment;
use crate::metrics::{AutomationCounts, DriverGauges, sample};

/// A member's view of its cluster, and the metrics that do not belong to one zone.
pub(super) struct MemberGauges(Arc<dyn Cluster>, DriverGauges, Environment);

impl MemberGauges {
    pub(super) fn new(member: &Member, drivers: &[Arc<dyn Managed>]) -> Self {
        let machine = DriverGauges(
            Monitor::of(drivers),
            member.environment.storage.data.clone(),
        );
        Self(
            Arc::clone(&member.cluster),
            machine,
            member.environment.clone(),
        )
    }
}

impl Gauges for MemberGauges {
    fn sample(&self) -> Vec<Sample> {
        let Self(cluster, machine, environment) = self;
        let automation = AutomationCounts(Arc::clone(&environment.automation.counts));
        let others = [
            cluster.metrics(),
            automation.metrics(),
            environment.storage.drivers.shared_metrics(),
        ];
        machine
            .sample()
            .into_iter()
            .chain(others.into_iter().flatten().map(sample))
            .collect()
    }
}

impl MemberHealth for MemberGauges {
    fn check_ready(&self) -> Result<Revision> {
        self.0.check_ready()
    }
}
