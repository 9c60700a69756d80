//! Stores that refuse every change, for the setting `read_only`.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_fs::Stores;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Commit, Error, FlushBarrier, Freshness, Limits, Metastore,
    MetastoreSnapshot, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, Page, PutOptions,
    PutOutcome, RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};

use crate::config::Config;
use crate::data_folder::DataFolder;

struct ReadOnly<T: ?Sized>(Arc<T>);

/// Refuses the settings that a read-only node could not honour.
pub(super) fn check(config: &Config) -> Result<()> {
    let other = match config {
        _ if !config.read_only => return Ok(()),
        _ if config.object_cache.adopts => "`object_adopt`",
        _ if config.objects_from.is_some() => "`object_store_from`",
        _ if super::is_database(&config.stores.metastore) => "zones in PostgreSQL",
        _ if DataFolder::is_of_member(&config.data) => "the data folder of a cluster's member",
        _ => return Ok(()),
    };
    Err(Error::invalid(format!(
        "`read_only` cannot be used with {other}; leave one of them out"
    )))
}

pub(super) fn of(stores: Stores) -> Stores {
    Stores {
        metastore: Arc::new(ReadOnly(stores.metastore)),
        objects: Arc::new(ReadOnly(stores.objects)),
    }
}

fn refused<T>() -> Result<T> {
    Err(Error::unsupported(
        "this node is read-only; make changes on another node, or start this one without `read_only`",
    ))
}

#[async_trait]
impl Metastore for ReadOnly<dyn Metastore> {
    fn limits(&self) -> Limits {
        self.0.limits()
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.0.get(key, freshness).await
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.0.get_many(keys, freshness).await
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.0.scan(scan, freshness).await
    }

    async fn commit(&self, _: Txn) -> Result<Commit> {
        refused()
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.0.changed(after).await
    }

    async fn sync(&self) -> Result<Revision> {
        self.0.sync().await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.0.set_barrier(barrier);
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.0.snapshot().await
    }

    async fn restore(&self, _: RestoreStep) -> Result<()> {
        refused()
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        self.0.restoring().await
    }
}

#[async_trait]
impl ObjectStore for ReadOnly<dyn ObjectStore> {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    async fn put(&self, _: &ObjectKey, _: ByteStream, _: PutOptions) -> Result<PutOutcome> {
        refused()
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.0.get(key, range).await
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        self.0.get_uncached(key).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.0.head(key).await
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.0.local_file(key).await
    }

    async fn delete(&self, _: &ObjectKey) -> Result<bool> {
        refused()
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        self.0.list(prefix, after, limit).await
    }

    async fn copy(&self, _: &ObjectKey, _: &ObjectKey, _: PutOptions) -> Result<PutOutcome> {
        refused()
    }

    async fn sync(&self) -> Result<()> {
        self.0.sync().await
    }
}
