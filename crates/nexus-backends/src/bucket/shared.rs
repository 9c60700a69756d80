//! Keeps the contents of shared zones in a bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_config::stores::{bucket_of, needs_data_folder};
use nexus_config::{Config, StoreUri};
use nexus_driver_tiered::{
    DiskCache, DiskCacheConfig, HasZone, RecoveryWindow, SharedBucket, SharedConfig,
};
use nexus_host::{Backend, Capabilities, OpenStores};
use nexus_kernel::{Error, Freshness, ObjectStore, Result};
use nexus_platform::folders::{disk_space, remove_folder};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_services::zones::ListedZone;
use nexus_store_api::store_uri::location_of;
use nexus_store_api::{Managed, Metric};

/// The row in which the driver records the bucket of a zone.
const BUCKET_ROW: &[u8] = b"\xffbucket/location";
/// The free space that the cache leaves beyond the disk reserve, because a member without space refuses changes.
const ROOM_BYTES: u64 = 1 << 30;

struct WithBucket {
    below: Arc<dyn Backend>,
    bucket: Option<(Arc<SharedBucket>, Arc<DiskCache>)>,
    /// No zone moves to the bucket before the root zone, so that one member's setting cannot take a
    /// zone out of the others' reach.
    holds_root: AtomicBool,
}

/// Returns `below` with its contents in the configured bucket, if there is one, without contacting it.
pub fn with_bucket(config: &Config, below: Arc<dyn Backend>) -> Arc<dyn Backend> {
    wrap(config, below, None)
}

/// Like [`with_bucket`], for a database. The bucket keeps deleted contents for the recovery window.
pub fn with_recoverable_bucket(
    config: &Config,
    below: Arc<dyn Backend>,
    has_zone: Box<HasZone>,
) -> Arc<dyn Backend> {
    let length = config.recovery_window.unwrap_or_default();
    wrap(config, below, Some(RecoveryWindow { length, has_zone }))
}

fn wrap(
    config: &Config,
    below: Arc<dyn Backend>,
    recovery: Option<RecoveryWindow>,
) -> Arc<dyn Backend> {
    Arc::new(WithBucket {
        below,
        bucket: bucket(config, recovery),
        holds_root: true.into(),
    })
}

fn bucket(
    config: &Config,
    recovery: Option<RecoveryWindow>,
) -> Option<(Arc<SharedBucket>, Arc<DiskCache>)> {
    let (uri, settings) = (bucket_of(config)?.clone(), Arc::new(config.clone()));
    let shared = SharedConfig {
        location: location_of(&uri),
        connect: Box::new(move || connect(Arc::clone(&settings), uri.clone()).boxed()),
        adopt: config.object_cache.adopts,
        keep_adopted: config.keeps_adopted,
        raise_format: |rows| nexus_fs::format_with_shared_bucket(rows).boxed(),
        is_intact: nexus_fs::is_intact_blob,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
    };
    let cache = DiskCache::new(cache(config)?, Arc::new(SystemEntropy));
    Some((SharedBucket::with_recovery(shared, recovery), cache))
}

fn cache(config: &Config) -> Option<DiskCacheConfig> {
    let data = needs_data_folder(config).then_some(&config.data);
    let disk = config.object_cache.folder.as_ref().or(data)?.clone();
    let needed = config.disk_reserve_bytes.saturating_add(ROOM_BYTES);
    Some(DiskCacheConfig {
        folder: disk.join("shared-bucket-cache"),
        bytes_max: config.object_cache.bytes_max,
        is_intact: nexus_fs::is_intact_blob,
        has_room: Box::new(move || disk_space(&disk).is_some_and(|(free, _)| free >= needed)),
    })
}

/// Removes the copies that a killed node left in its cache. Their keys are gone.
pub(crate) async fn remove_old_cache(config: &Config) {
    if let Some(cache) = cache(config)
        && cache.folder.exists()
        && let Err(error) = remove_folder(&cache.folder).await
    {
        tracing::warn!(%error, "the old disk cache still takes space; delete its folder");
    }
}

async fn connect(config: Arc<Config>, uri: StoreUri) -> Result<Arc<dyn ObjectStore>> {
    let bucket = super::connect(&config, &uri, true).await?;
    bucket.ok_or_else(|| config.drivers.0.objects.missing(&uri))
}

impl WithBucket {
    /// Replaces the object store. Fails if the contents are in a bucket that is not configured.
    async fn attach(&self, id: &str, mut open: OpenStores) -> Result<OpenStores> {
        let (rows, is_read_only) = (&open.stores.metastore, open.is_read_only);
        let may_move = id.is_empty() || is_read_only || self.capabilities().uses_bucket;
        let (bucket, cache) = match &self.bucket {
            Some(bucket) if may_move => bucket,
            _ if rows.restoring().await?.is_some() => return Ok(open),
            bucket => match (rows.get(BUCKET_ROW, Freshness::Linearizable).await?, bucket) {
                (None, _) => return Ok(open),
                (_, Some(bucket)) => bucket,
                (Some(row), None) => {
                    let message = "the zone's contents are in a bucket, but this node has none; \
                         give all nodes the same `object_store`";
                    let expected = String::from_utf8_lossy(&row.bytes);
                    return Err(Error::conflict(message).with("expected", expected));
                }
            },
        };
        let opening = Arc::clone(bucket).open(id, rows, open.stores.objects, is_read_only);
        let (objects, driver) = opening.await?;
        open.stores.objects = cache.over(objects);
        open.managed.extend([driver, cache.clone()]);
        Ok(open)
    }
}

#[nexus_macros::forward(self.below)]
#[async_trait]
impl Backend for WithBucket {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            uses_bucket: self.holds_root.load(Ordering::Relaxed),
            ..self.below.capabilities()
        }
    }

    fn metrics(&self) -> Vec<Metric> {
        let mut all = self.below.metrics();
        if let Some((bucket, cache)) = &self.bucket {
            all.extend(bucket.metrics().into_iter().chain(cache.metrics()));
        }
        all
    }

    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let (id, name) = zone.map_or(("", nexus_api::ROOT_ZONE), |zone| (&zone.id, &zone.name));
        let open = self.attach(id, self.below.open(zone).await?).await;
        open.map_err(|error| error.with("zone", name))
    }

    async fn follow(&self, id: &str) -> Result<(OpenStores, BoxFuture<'static, ()>)> {
        let (open, ended) = self.below.follow(id).await?;
        Ok((self.attach(id, open).await?, ended))
    }

    async fn stage(&self, zone: &ListedZone) -> Result<OpenStores> {
        match self.below.stage(zone).await? {
            not_yet_shared if not_yet_shared.gate.is_none() => Ok(not_yet_shared),
            open => self.attach(&zone.id, open).await,
        }
    }

    async fn erase(&self, zone: &ListedZone, is_in_backup: bool) -> Result<()> {
        self.below.erase(zone, is_in_backup).await?;
        match &self.bucket {
            Some((bucket, _)) if !is_in_backup => Arc::clone(bucket).erase(&zone.id).await,
            _ => Ok(()),
        }
    }

    fn note_root_bucket(&self, is_same: bool) {
        self.holds_root.store(is_same, Ordering::Relaxed);
    }

    async fn create(&self, zone: &ListedZone) -> Result<()>;
    fn may_be_staged(&self, zone: &ListedZone) -> bool;
    async fn publish(&self, zone: &ListedZone) -> Result<()>;
    async fn release(&self, zone: &ListedZone);
}
