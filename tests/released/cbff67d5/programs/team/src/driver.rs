//! A driver for attached stores, which wraps the one in memory.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use nexus_driver_memory::MemoryExternalStore;
use nexus_fs::{At, NewStoreMount, SyncCursor};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_service_api::SystemClock;
use nexus_store_api::{
    AccessTokens, Attempts, Changed, Condition, ExternalBlob, ExternalCapabilities, ExternalObject, ExternalStore,
    KeyGuard, KeyLocks, ListRequest, Listing, Managed, Metric, MetricValue, OpenExternal,
};

use crate::zone;

const ADDRESS: &str = "drive://team";

struct Drive {
    inner: MemoryExternalStore,
    locks: KeyLocks,
    puts: AtomicU64,
}

#[async_trait]
impl ExternalStore for Drive {
    fn address(&self) -> &str {
        ADDRESS
    }

    fn capabilities(&self) -> ExternalCapabilities {
        ExternalCapabilities {
            conditional_put: true,
            conditional_delete: true,
            server_side_copy: true,
            object_bytes_max: 1 << 20,
        }
    }

    fn caveats(&self) -> &'static [&'static str] {
        &["The files are kept in memory."]
    }

    async fn list(&self, request: &ListRequest) -> Result<Listing> {
        let Listing { objects, folders, next } = self.inner.list(request).await?;
        Ok(Listing { objects, folders, next })
    }

    async fn head(&self, key: &str) -> Result<Option<ExternalObject>> {
        let mut attempts = Attempts::new(Duration::from_secs(60), Duration::from_secs(60));
        attempts.run(self.inner.head(key)).await.ok_or_else(|| Error::unavailable("the drive did not respond"))?
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>, etag: Option<&str>) -> Result<ExternalBlob> {
        let ExternalBlob { object, range, body } = self.inner.get(key, range, etag).await?;
        let ExternalObject { key, size, modified, etag } = object;
        Ok(ExternalBlob { object: ExternalObject { key, size, modified, etag }, range, body })
    }

    async fn put(&self, key: &str, body: ByteStream, condition: &Condition) -> Result<Changed<ExternalObject>> {
        let _guard: KeyGuard = self.locks.take(key).await;
        self.puts.fetch_add(1, Ordering::SeqCst);
        self.inner.put(key, body, condition).await
    }

    async fn delete(&self, key: &str, condition: &Condition) -> Result<Changed<bool>> {
        self.inner.delete(key, condition).await
    }

    async fn copy(&self, from: &str, to: &str, condition: &Condition) -> Result<Changed<ExternalObject>> {
        self.inner.copy(from, to, condition).await
    }
}

#[async_trait]
impl Managed for Drive {
    fn metrics(&self) -> Vec<Metric> {
        vec![("drive_puts", "The number of uploads", MetricValue::Total(self.puts.load(Ordering::SeqCst)))]
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }
}

struct Account(Arc<Drive>);

#[async_trait]
impl AccessTokens for Account {
    async fn token(&self, rejected: Option<&str>) -> Result<String> {
        rejected.map_or(Ok("token".into()), |_| Err(self.refusal()))
    }

    fn refusal(&self) -> Error {
        Error::denied("the drive refused the token; sign in again")
    }

    fn endpoint(&self) -> Option<&str> {
        None
    }
}

#[async_trait]
impl OpenExternal for Account {
    fn check(&self, address: &str) -> Result<()> {
        (address == ADDRESS).then_some(()).ok_or_else(|| Error::invalid("there is no such drive"))
    }

    async fn open(&self, _address: &str, _writable: bool) -> Result<Arc<dyn ExternalStore>> {
        self.token(None).await?;
        Ok(self.0.clone())
    }
}

pub async fn attach() -> Result<()> {
    let (zone, files) = zone::open().await?;
    let inner = MemoryExternalStore::new(Arc::new(SystemClock));
    let drive = Arc::new(Drive { inner, locks: KeyLocks::default(), puts: AtomicU64::new(0) });
    zone.serve_external(Arc::new(Account(drive.clone()))).await?;
    assert!(files.mount_store("/other", NewStoreMount::new("drive://other")).await.is_err());
    let mount = files.mount_store("/drive", NewStoreMount::new(ADDRESS)).await?;
    assert!(mount.caveats.iter().any(|caveat| caveat == drive.caveats()[0]));

    zone::write(&files, "/drive/a.md", "shared").await?;
    match drive.copy("a.md", "b.md", &Condition::Absent).await? {
        Changed::Made(object) => assert_eq!(object.size, 6),
        Changed::Refused(_) => panic!("the copy was refused"),
    }
    assert_eq!(files.sync_store_from("/drive", SyncCursor::default(), &()).await?.added, 1);
    assert_eq!(files.read("/drive/b.md", At::Latest).await?.bytes, "shared");
    files.check_stores().await?;
    assert_eq!(zone.unreachable_stores(), 0);
    zone.close().await?;

    let managed: Arc<dyn Managed> = drive;
    assert!(matches!(managed.metrics()[0].2, MetricValue::Total(1..)));
    managed.close().await
}
