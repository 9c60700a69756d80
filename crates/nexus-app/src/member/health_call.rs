//! What members ask each other about their health.

use std::time::Duration;

use nexus_placement::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) enum HealthCall {
    /// Returns the member's wall clock.
    Time,
    /// Returns the problems of the member, and of its links to these others.
    Problems { check: bool, links: Vec<NodeId> },
    /// Returns whether the member could lead zones whose contents are in this bucket.
    CanTakeOver { bucket: String, tests_writes: bool },
}

impl HealthCall {
    pub(super) const fn time_limit(&self) -> Duration {
        match self {
            Self::Time | Self::Problems { check: false, .. } => Duration::from_secs(3),
            _ => Duration::from_secs(10),
        }
    }
}
