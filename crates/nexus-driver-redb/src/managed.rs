//! The metrics of the store, and how a node closes it.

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
            "metastore_rejections" = Total(s.rejections), "Transactions refused or in conflict";
            "metastore_groups" = Total(s.groups), "Commits, each of one or more transactions";
            "metastore_flushes" = Total(s.syncs), "Flushes to the disk";
            "metastore_group_max" = Now(s.group_max), "Transactions in the largest group";
            "metastore_flush_microseconds" = Now(s.last_sync_micros), "The last flush";
            "metastore_waiting" = Now(s.waiting), "Transactions waiting";
            "metastore_memtable_bytes" = Now(s.memtable_bytes), "Commits that are not in the file yet";
            "metastore_bytes" = Now(s.file_bytes), "Size of the file";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await
    }
}
