//! What the node sees of the tables for SQL.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_server::Sample;
use nexus_services::records::Records;

use super::part::Value::{Now, Total};
use super::part::{Part, samples};

#[async_trait]
impl Part for Records {
    fn sample(&self) -> Vec<Sample> {
        let figures = self.figures();
        let lag = u64::try_from(figures.lag.as_millis()).unwrap_or(u64::MAX);
        samples([
            (
                "records_revision",
                "Up to which revision the tables for SQL know of every change",
                Now(figures.revision.0),
            ),
            (
                "records_lag_milliseconds",
                "For how long they have been behind the zone",
                Now(lag),
            ),
            (
                "records_failures",
                "Attempts to bring them further that failed",
                Total(figures.failures),
            ),
        ])
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
