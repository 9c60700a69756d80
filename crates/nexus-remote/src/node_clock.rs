//! Estimates the node's time from a timestamp in one of its responses.

use nexus_kernel::Timestamp;
use tokio::time::Instant;

/// The node's clock as seen from here. It lags by the time that the response took to arrive.
pub(crate) struct NodeClock {
    told: Timestamp,
    received: Instant,
}

impl NodeClock {
    /// Starts from a time that the node has just sent.
    pub(crate) fn starting_at(told: Timestamp) -> Self {
        let received = Instant::now();
        Self { told, received }
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp(self.told.0 + self.received.elapsed().as_nanos() as i64)
    }
}
