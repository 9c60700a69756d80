//! The `Managed` implementation, through which a node reads the store's metrics and closes it.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{Managed, Metric, metrics};

use crate::RedbMetastore;

#[async_trait]
impl Managed for RedbMetastore {
    fn metrics(&self) -> Vec<Metric> {
        let s = self.stats();
        metrics! {
            "metastore_transactions" = Total(s.commits), "Transactions applied";
            "metastore_rejections" = Total(s.rejections), "Transactions that were rejected or in conflict";
            "metastore_groups" = Total(s.groups), "Group commits, each of one or more transactions";
            "metastore_flushes" = Total(s.syncs), "Flushes to the disk";
            "metastore_group_max" = Now(s.group_max), "Transactions in the largest group commit";
            "metastore_flush_microseconds" = Now(s.last_sync_micros), "Duration of the last flush";
            "metastore_waiting" = Now(s.waiting), "Transactions waiting to be committed";
            "metastore_memtable_bytes" = Now(s.memtable_bytes), "Bytes of commits that are not yet written to the file";
            "metastore_bytes" = Now(s.file_bytes), "Size of the metastore file";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await
    }
}
