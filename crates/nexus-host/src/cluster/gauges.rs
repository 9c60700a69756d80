//! What a member reports about itself at `/ready` and `/metrics`.

use std::sync::Arc;

use nexus_kernel::{Result, Revision};
use nexus_server::{Gauges, MemberHealth, Sample};

use super::Cluster;
use crate::metrics::sample;

/// A member's view of its cluster, after other metrics.
pub(super) struct MemberGauges(Arc<dyn Cluster>, Arc<dyn Gauges>);

impl MemberGauges {
    pub(super) fn beside(cluster: &Arc<dyn Cluster>, others: Arc<dyn Gauges>) -> Arc<Self> {
        Arc::new(Self(Arc::clone(cluster), others))
    }
}

impl Gauges for MemberGauges {
    fn sample(&self) -> Vec<Sample> {
        let mut all = self.1.sample();
        all.extend(self.0.metrics().into_iter().map(sample));
        all
    }
}

impl MemberHealth for MemberGauges {
    fn check_ready(&self) -> Result<Revision> {
        self.0.check_ready()
    }
}
