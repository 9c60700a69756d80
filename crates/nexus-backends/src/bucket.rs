//! Opens an object store that keeps contents in a bucket, with a cache on the local disk.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_config::{Config, StoreUri};
use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_driver_redb::RedbMetastore;
use nexus_driver_tiered::{Acknowledge, MovingStore, TieredConfig, TieredStore};
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_store_api::opened::Opened;
use nexus_store_api::probe::has_rows;
use nexus_store_api::{Managed, Metric, metrics};

use super::{StoreOpener, local_objects};
use crate::runtime::open_in_place;

mod encryption;
mod index;
pub mod replica;
mod shared;

pub use encryption::connect;
pub use shared::{with_bucket, with_recoverable_bucket};

/// The name of the cache folder for a bucket.
const CACHE: &str = "bucket-cache";
/// The name of the cache folder for the second bucket during a migration.
const OTHER_CACHE: &str = "bucket-cache-before";

/// Does what a node must do before it serves, if it may have a bucket.
pub async fn prepare(config: &Config) -> Result<()> {
    encryption::check_data_key(config).await?;
    shared::remove_old_cache(config).await;
    Ok(())
}

/// Opens the object store of the zone in `metastore`, and the store from which contents are being
/// migrated, if any. The drivers are in the order in which they must be closed.
pub(super) async fn contents(
    from: &StoreOpener<'_>,
    metastore: &dyn Metastore,
) -> Result<(Arc<dyn ObjectStore>, Vec<Arc<dyn Managed>>)> {
    let config = &mut from.config.clone();
    config.lacks_metadata = has_rows(metastore).await? == Some(false);
    let from = StoreOpener { config, ..*from };
    let [cache, old_cache] = caches(&from).await?;
    let (objects, driver) = open(&from, &from.config.stores.objects, cache).await?;
    let Some(uri) = &from.config.objects_from else {
        return Ok((objects, Vec::from_iter(driver)));
    };
    let (old, old_driver) = open(&from, uri, old_cache).await?;
    let moving = Arc::new(MovingStore::start(old, objects));
    // The migration must stop before the stores close.
    let drivers = [Some(moving.clone() as Arc<dyn Managed>), driver, old_driver];
    Ok((moving, drivers.into_iter().flatten().collect()))
}

/// Returns the names of the caches for `object_store` and `object_store_from`. A bucket always uses
/// the cache whose index owns it, whichever of the two settings names the bucket.
async fn caches(from: &StoreOpener<'_>) -> Result<[&'static str; 2]> {
    let (store, old) = (&from.config.stores.objects, &from.config.objects_from);
    for (uri, cache) in [(Some(store), OTHER_CACHE), (old.as_ref(), CACHE)] {
        if let Some(uri) = uri
            && owns(from, uri, cache).await?
        {
            return Ok([OTHER_CACHE, CACHE]);
        }
    }
    Ok([CACHE, OTHER_CACHE])
}

/// Returns whether the folder has the index of a single node's bucket.
pub fn has_index(from: &StoreOpener<'_>) -> bool {
    index::exists(from, CACHE) || index::exists(from, OTHER_CACHE)
}

async fn owns(from: &StoreOpener<'_>, uri: &StoreUri, cache: &str) -> Result<bool> {
    if from.config.read_only || !index::exists(from, cache) {
        return Ok(false);
    }
    let Some(far) = connect(from.config, uri, true).await? else {
        return Ok(false);
    };
    let (rows, identity) = index::open(from, cache).await?;
    let owns = TieredStore::owns(&*far, rows.clone(), &config(from, identity)).await;
    Managed::close(rows).await.and(owns)
}

/// Deletes everything under the bucket prefix of a closed zone, if it has one. Fails unless the
/// zone's folder owns the prefix.
pub(super) async fn erase(from: &StoreOpener<'_>) -> Result<()> {
    let uri = &from.config.stores.objects;
    let Some(far) = connect(from.config, uri, true).await? else {
        return Ok(());
    };
    let (rows, identity) = index::open(from, CACHE).await?;
    let erased = TieredStore::erase(&*far, rows.clone(), &config(from, identity)).await;
    let erased = erased.map_err(|error| error.with("store", uri));
    Managed::close(rows).await.and(erased)
}

/// Returns the cache folder. A read-only node uses a separate one, because the configured cache may
/// belong to the bucket's owner.
fn cache_folder(from: &StoreOpener<'_>, cache: &str) -> PathBuf {
    match &from.config.object_cache.folder {
        _ if from.config.read_only => from.folder.join(format!("{cache}-read-only")),
        Some(folder) => folder.join(cache),
        None => from.folder.join(cache),
    }
}

fn config(from: &StoreOpener<'_>, identity: String) -> TieredConfig {
    let cache = &from.config.object_cache;
    let mut config = TieredConfig::default();
    config.kept_bytes_max = cache.bytes_max;
    config.adopt = cache.adopts;
    config.keep_adopted = from.config.keeps_adopted;
    config.lacks_metadata = from.config.lacks_metadata;
    config.read_only = from.config.read_only;
    config.identity = identity;
    config.acknowledge = match cache.acknowledges {
        true => Acknowledge::Near,
        false => Acknowledge::Far,
    };
    config
}

/// Opens the object store at `uri`. A bucket is combined with the local cache named `cache`.
async fn open(
    from: &StoreOpener<'_>,
    uri: &StoreUri,
    cache: &str,
) -> Result<Opened<dyn ObjectStore>> {
    let Some(far) = connect(from.config, uri, true).await? else {
        return from.objects(uri);
    };
    let bucket = Bucket::open(from, uri, cache, far, false).await?;
    let store: Arc<dyn ObjectStore> = bucket.store.clone();
    Ok((store, Some(Arc::new(bucket))))
}

struct Bucket {
    store: Arc<TieredStore>,
    near: Arc<LocalObjectStore>,
    rows: Arc<RedbMetastore>,
}

impl Bucket {
    /// Combines `far`, the bucket at `uri`, with the local cache named `cache`.
    async fn open(
        from: &StoreOpener<'_>,
        uri: &StoreUri,
        cache: &str,
        far: Arc<dyn ObjectStore>,
        list_adopted: bool,
    ) -> Result<Self> {
        let folder = cache_folder(from, cache).join("objects");
        let (near, reserve) = (
            LocalConfig::new(folder.clone()),
            from.config.disk_reserve_bytes,
        );
        let near = local_objects::open_once(from.config, folder, || {
            let open = || LocalObjectStore::open_with_reserve(near, Arc::new(SystemClock), reserve);
            open_in_place(open).map(Arc::new)
        })?;
        let (rows, identity) = index::open(from, cache).await?;
        let mut settings = config(from, identity);
        settings.list_adopted = list_adopted;
        let world = (Arc::new(SystemClock) as _, &SystemEntropy as _);
        let store = TieredStore::open(near.clone(), far, rows.clone(), settings, world);
        let store = store.await.map_err(|error| error.with("prefix", uri))?;
        if let bytes @ 1.. = store.stats().protected_bytes {
            if from.config.objects_from.as_ref() == Some(uri) {
                return Err(Error::conflict(
                    "the adopted contents of this bucket are protected and cannot be moved; \
                     if this node has all their metadata, start once with --set \
                     object_keep_adopted=false",
                )
                .with("store", uri));
            }
            tracing::warn!(
                bytes,
                store = %uri,
                "adopted contents are protected from gc and erase; if no other data folder or backup needs them, start once with --set object_keep_adopted=false"
            );
        }
        let store = Arc::new(store);
        Ok(Self { store, near, rows })
    }
}

#[nexus_macros::forward(self.store)]
#[async_trait]
impl Managed for Bucket {
    fn metrics(&self) -> Vec<Metric> {
        let s = self.store.stats();
        metrics! {
            "bucket_waiting_blobs" = Now(s.waiting_blobs), "Blobs waiting to be uploaded to the bucket";
            "bucket_waiting_bytes" = Now(s.waiting_bytes), "Bytes waiting to be uploaded to the bucket";
            "bucket_cache_bytes" = Now(s.kept_bytes), "Bytes of the bucket's contents in the local cache";
            "bucket_protected_bytes" = Now(s.protected_bytes), "Bytes of adopted contents that are protected from deletion";
            "bucket_packs" = Total(s.packs), "Objects uploaded to the bucket";
            "bucket_packs_bytes" = Total(s.packs_bytes), "Bytes uploaded to the bucket";
            "bucket_cache_hits" = Total(s.near_reads), "Reads served from the local cache";
            "bucket_cache_misses" = Total(s.far_reads), "Reads served from the bucket";
        }
    }

    fn has_failing_uploads(&self) -> bool {
        self.store.has_failing_uploads()
    }

    fn is_bucket(&self) -> bool {
        true
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        let closed = self.store.close().await;
        let (near, rows) = (Arc::clone(&self.near), Arc::clone(&self.rows));
        drop(self);
        // Close the index first, because its flush barrier holds a reference to the cache.
        let closed = closed.and(Managed::close(rows).await);
        closed.and(Managed::close(near).await)
    }

    async fn check_owner(&self) -> Result<()>;
    async fn check_not_superseded(&self) -> Result<()>;
    async fn upload_all(&self) -> Result<()>;
}
