//! Implements `Managed` for the SQL service, so that a node can collect its metrics and close it.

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
            "records_revision" = Now(figures.revision.0), "The revision up to which the SQL tables include every change";
            "records_lag_milliseconds" = Now(lag), "How long the SQL tables have been behind the zone";
            "records_failures" = Total(figures.failures), "Failed attempts to update the SQL tables";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
