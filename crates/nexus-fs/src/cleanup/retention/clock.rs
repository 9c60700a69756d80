//! The clock of background collections, which limits the damage when the system clock jumps
//! forward.

use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::Timestamp;
use tokio::time::Instant;

use crate::shared::Shared;

/// The most that this clock can advance in one collection beyond the time that has really elapsed.
const AHEAD_MAX: Duration = Duration::from_secs(3600);

/// Follows the zone's clock, but catches up with a forward jump by only one hour per collection.
/// History that is deleted because of a wrong clock cannot be restored when the clock is corrected.
///
/// It starts at the newest time in the operation log when the zone was opened or, if the log was
/// empty, at the clock's time.
pub(super) struct SlowClock {
    time: Timestamp,
    told: Instant,
}

impl SlowClock {
    pub(super) fn begin(zone: &Shared) -> Self {
        Self {
            time: zone.retention.opened_at,
            told: Instant::now(),
        }
    }

    pub(super) fn now(&mut self, zone: &Shared) -> Timestamp {
        let told = Instant::now();
        let passed = told.duration_since(self.told).saturating_add(AHEAD_MAX);
        let latest = self.time.plus_nanos(nanos(passed));
        *self = Self {
            time: zone.config.clock.now().min(latest),
            told,
        };
        self.time
    }
}
