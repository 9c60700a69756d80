//! Measures the lag and the losses of the open zones that are async, eventual or shared, for `/metrics`.

use std::time::Duration;

use futures::future::join_all;
use nexus_api::{Consistency, ZoneStatus};
use tokio::time::sleep;

use super::Owner;
use crate::ServedZone;
use crate::observability::replication_samples;

const MEASURE_EVERY: Duration = Duration::from_secs(5);

impl Owner {
    /// Runs until the future is dropped.
    #[nexus_macros::compile_once]
    pub(crate) async fn measure_lag(self) {
        loop {
            let asking = Vec::from_iter(self.registry().served().into_iter().map(status_of));
            let all = Vec::from_iter(join_all(asking).await.into_iter().flatten());
            *self.registry().replication.lock() = replication_samples(&all);
            sleep(MEASURE_EVERY).await;
        }
    }
}

async fn status_of(zone: ServedZone) -> Option<ZoneStatus> {
    let mechanisms = &zone.services.mechanisms;
    let asking = match zone.mode() {
        Consistency::Eventual => mechanisms.synchroniser.as_ref()?.status(),
        Consistency::Strong if !zone.services.federation.as_ref()?.is_shared() => return None,
        _ => mechanisms.copies.as_ref()?.status(),
    };
    zone.until_closing(asking).await.ok()
}
