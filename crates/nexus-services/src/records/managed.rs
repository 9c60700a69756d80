//! The metrics of the tables, and how a node closes them.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{Managed, Metric, metrics};

use super::Records;

#[async_trait]
impl Managed for Records {
    fn metrics(&self) -> Vec<Metric> {
        let figures = self.figures();
        let lag = u64::try_from(figures.lag.as_millis()).unwrap_or(u64::MAX);
        metrics! {
            "records_revision" = Now(figures.revision.0), "Up to which revision the tables for SQL know of every change";
            "records_lag_milliseconds" = Now(lag), "For how long they have been behind the zone";
            "records_failures" = Total(figures.failures), "Attempts to bring them further that failed";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
