//! Objects in a bucket, with those in use on this machine, too.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_driver_tiered::{Acknowledge, TieredConfig, TieredStore};
use nexus_kernel::{ObjectStore, Result};
use nexus_server::Sample;
use nexus_service_api::SystemEntropy;

use super::part::Value::{Now, Total};
use super::part::{Part, samples};
use super::{Opened, Opening};

/// Memory for the pages of the index of packs.
const INDEX_CACHE_BYTES: usize = 16 << 20;

/// Opens what lies between the filesystem and a bucket, in a folder of this name.
pub(super) async fn open(
    from: &Opening<'_>,
    far: Arc<dyn ObjectStore>,
    name: &str,
) -> Result<Opened<dyn ObjectStore>> {
    let cache = &from.config.object_cache;
    let folder = cache.folder.clone();
    let folder = folder.unwrap_or_else(|| from.folder.to_owned()).join(name);
    let near = LocalConfig::new(folder.join("objects"));
    let reserve = from.config.disk_reserve_bytes;
    let near = LocalObjectStore::open_with_reserve(near, Arc::clone(from.clock), reserve)?;
    let mut rows = RedbConfig::new(folder.join("packs.redb"));
    rows.cache_bytes = INDEX_CACHE_BYTES;
    rows.free_bytes_min = reserve;
    let (near, rows) = (Arc::new(near), RedbMetastore::open(&rows)?);
    let mut config = TieredConfig::default();
    config.kept_bytes_max = cache.bytes_max;
    config.adopt = cache.adopts;
    config.acknowledge = match cache.acknowledges {
        true => Acknowledge::Near,
        false => Acknowledge::Far,
    };
    let world = (Arc::clone(from.clock), &SystemEntropy as _);
    let store = TieredStore::open(near.clone(), far, rows.clone(), config, world).await?;
    let store = Arc::new(store);
    let part = Bucket {
        store: Arc::clone(&store),
        near,
        rows,
    };
    Ok((store, Some(Arc::new(part))))
}

struct Bucket {
    store: Arc<TieredStore>,
    near: Arc<LocalObjectStore>,
    rows: Arc<RedbMetastore>,
}

#[async_trait]
impl Part for Bucket {
    fn sample(&self) -> Vec<Sample> {
        let s = self.store.stats();
        samples([
            (
                "bucket_waiting_blobs",
                "Contents that wait for their upload",
                Now(s.waiting_blobs),
            ),
            ("bucket_waiting_bytes", "Their bytes", Now(s.waiting_bytes)),
            (
                "bucket_cache_bytes",
                "Bytes of the bucket that are on this machine, too",
                Now(s.kept_bytes),
            ),
            ("bucket_packs", "Objects uploaded", Total(s.packs)),
            ("bucket_packs_bytes", "Their bytes", Total(s.packs_bytes)),
            (
                "bucket_cache_hits",
                "Reads answered from this machine",
                Total(s.near_reads),
            ),
            (
                "bucket_cache_misses",
                "Reads that went to the bucket",
                Total(s.far_reads),
            ),
        ])
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        let closed = self.store.close().await;
        let (near, rows) = (Arc::clone(&self.near), Arc::clone(&self.rows));
        drop(self);
        let closed = closed.and(Part::close(near).await);
        closed.and(Part::close(rows).await)
    }
}
