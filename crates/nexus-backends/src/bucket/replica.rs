//! Keeps the blobs of a site's replica in that site's own bucket.
//!
//! The bucket lies below Raft. The sites exchange only blobs, and each has its own packs, index and
//! keys. A blob counts as stored once it is in the local cache, so a bucket that is down holds up
//! no write.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_config::Config;
use nexus_config::stores::{bare, bucket_of, config_of};
use nexus_driver_redb::RedbMetastore;
use nexus_driver_tiered::MovingStore;
use nexus_kernel::{Durability, Error, Kind, ObjectKey, ObjectStore, PutMode, PutOptions, Result};
use nexus_platform::folders::{remove_folder, zone_folder};
use nexus_services::zones::ListedZone;
use nexus_store_api::{Managed, Metric, probe};
use tokio::time::timeout;

use super::{Bucket, CACHE, cache_folder, connect, has_index, index};
use crate::{StoreOpener, local_objects};

const PAGE: usize = 1_000;
const AT_A_TIME: usize = 8;
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The prefix of one replica, as the settings of a node whose data folder is the zone's folder.
#[derive(nexus_macros::SendSync)]
pub struct Prefix {
    config: Config,
    /// Whether the prefix exists only while the zone is shared, as in a cluster. The zone's contents
    /// then arrive and leave through the local disk. A single node's zone keeps its usual prefix.
    pub is_temporary: bool,
}

/// The open object store of a replica. It belongs to the member, and outlives each opening of the zone.
#[derive(nexus_macros::SendSync)]
pub struct ReplicaBucket {
    bucket: Bucket,
    moving: Option<Arc<MovingStore>>,
}

#[nexus_macros::compile_once]
impl Prefix {
    /// Returns `None` if the zone's replica keeps its contents on the disk.
    pub fn of(node: &Config, zone: &ListedZone) -> Result<Option<Self>> {
        // Only a cluster or a database has a holder, unless a single node has restored its backup.
        let is_temporary = zone.holder.is_some() && zone.bucket.is_none();
        let mut config = match bucket_of(node).filter(|_| is_temporary) {
            // Below the zone's folder in the bucket, so that destroying the zone deletes it too.
            Some(uri) => config_of(node, &format!("{}/replica", zone.id), Some(&uri.unmasked()))?,
            None => config_of(node, &zone.id, zone.bucket.as_deref())?,
        };
        config.data = zone_folder(&node.data, &zone.id);
        config.member.sites_address.get_or_insert_default();
        config.object_cache.acknowledges = true;
        if bucket_of(&config).is_some() {
            return Ok(Some(Self {
                config,
                is_temporary,
            }));
        }
        match has_index(&StoreOpener::root(&config)) {
            true => Err(Error::conflict(
                "this site's replica has its contents in a bucket, but the node has none; set \
                 `object_store` as before, and restart the node",
            )),
            false => Ok(None),
        }
    }

    /// Opens the store. A temporary prefix begins to take over the blobs on the disk.
    pub async fn open(&self) -> Result<ReplicaBucket> {
        // Only the leader rejects changes when space is low.
        let mut config = self.config.clone();
        config.disk_reserve_bytes = 0;
        let mut old = None;
        if self.is_temporary {
            let disk = on_disk(&config)?;
            let has_blobs = !disk.list("", None, 1).await?.objects.is_empty();
            old = has_blobs.then_some(disk);
        }
        let bucket = open_bucket(&config).await?;
        let moving = old.map(|old| Arc::new(MovingStore::start(old, bucket.store.clone())));
        Ok(ReplicaBucket { bucket, moving })
    }

    /// Moves all blobs to the disk, and deletes the prefix. It can be repeated after a failure, but
    /// the store must never be opened again.
    pub async fn move_to_disk(&self) -> Result<()> {
        let from = StoreOpener::root(&self.config);
        if has_index(&from) {
            let (disk, bucket) = (on_disk(&self.config)?, open_bucket(&self.config).await?);
            let copied = copy_all(&*bucket.store, &*disk).await;
            copied.and(close(&bucket).await)?;
            // From here on, only the disk counts.
            index::remove(&from, CACHE)?;
        }
        delete_all(&*reach(&self.config).await?).await?;
        remove_folder(&cache_folder(&from, CACHE)).await
    }
}

/// Fails unless the zone's own bucket, or else the node's, responds promptly. It changes nothing.
pub async fn check(node: &Config, zone: &ListedZone) -> Result<()> {
    let mut config = Box::new(match zone.bucket.as_deref() {
        Some(bucket) => config_of(node, &zone.id, Some(bucket))?,
        None => node.clone(),
    });
    config.read_only = true;
    let Some(uri) = bucket_of(&config) else {
        return Ok(());
    };
    let probing = async {
        match connect(&config, uri, false).await? {
            Some(far) => probe::objects((far, None)).await.map(drop),
            None => Ok(()),
        }
    };
    // The cause reaches other sites, so it omits the facts, which have the bucket's address.
    let cause = match timeout(ANSWER_WITHIN, Box::pin(probing)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.message().to_owned(),
        Err(_) => format!("no response within {ANSWER_WITHIN:?}"),
    };
    Err(Error::unavailable(
        "the site cannot reach its bucket; check the bucket and the node's credentials for it",
    )
    .with("cause", cause))
}

fn on_disk(config: &Config) -> Result<Arc<dyn ObjectStore>> {
    let uri = bare("local");
    Ok(local_objects::open(StoreOpener::root(config).at(&uri))?)
}

async fn reach(config: &Config) -> Result<Arc<dyn ObjectStore>> {
    let uri = &config.stores.objects;
    let far = connect(config, uri, true).await.map_err(unreachable)?;
    far.ok_or_else(|| config.drivers.0.objects.missing(uri))
}

async fn open_bucket(config: &Config) -> Result<Bucket> {
    let (from, far) = (StoreOpener::root(config), reach(config).await?);
    // Another site must receive every blob, including those that this site protects.
    let opening = Bucket::open(&from, &config.stores.objects, CACHE, far, true);
    opening.await.map_err(unreachable)
}

/// A refusal by the bucket must not look like one by the zone's other sites.
fn unreachable(error: Error) -> Error {
    match error.kind() {
        Kind::Conflict => error,
        _ => Error::unavailable(
            "this site cannot open its bucket; check that the bucket is reachable, and that the \
             node may write to it",
        )
        .with("cause", error),
    }
}

/// The cache stays open until its last user has gone.
async fn close(bucket: &Bucket) -> Result<()> {
    let closed = bucket.store.close().await;
    closed.and(RedbMetastore::close(&bucket.rows).await)
}

async fn copy_all(from: &dyn ObjectStore, to: &dyn ObjectStore) -> Result<()> {
    let mut after = None;
    loop {
        let page = from.list("", after.as_ref(), PAGE).await?;
        let Some(last) = page.objects.last() else {
            return to.sync().await;
        };
        let copies = Vec::from_iter(page.objects.iter().map(|it| copy(from, to, &it.key)));
        stream::iter(copies)
            .buffer_unordered(AT_A_TIME)
            .try_collect::<()>()
            .await?;
        after = Some(last.key.clone());
    }
}

async fn copy(from: &dyn ObjectStore, to: &dyn ObjectStore, key: &ObjectKey) -> Result<()> {
    let options = PutOptions {
        mode: PutMode::Overwrite,
        durability: Durability::Relaxed,
    };
    match from.get(key, None).await {
        Ok(blob) => to.put(key, blob.body, options).await.map(drop),
        // One lost pack must not keep the site from leaving with everything else.
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => {
            tracing::error!(%error, %key, "the bucket has lost a content of a replica; run `nexus verify` in its zone");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

async fn delete_all(far: &dyn ObjectStore) -> Result<()> {
    let mut after = None;
    loop {
        let page = far.list("", after.as_ref(), PAGE).await?;
        for object in page.objects {
            far.delete(&object.key).await?;
            after = Some(object.key);
        }
        if !page.more {
            return Ok(());
        }
    }
}

#[nexus_macros::compile_once]
impl ReplicaBucket {
    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        match &self.moving {
            Some(moving) => moving.clone(),
            None => self.bucket.store.clone(),
        }
    }

    /// Closes the store. The blobs that wait for upload stay in the cache.
    pub async fn stop(&self) -> Result<()> {
        if let Some(moving) = &self.moving {
            moving.stop();
        }
        close(&self.bucket).await
    }
}

#[async_trait]
impl Managed for ReplicaBucket {
    fn metrics(&self) -> Vec<Metric> {
        self.bucket.metrics()
    }

    fn has_failing_uploads(&self) -> bool {
        self.bucket.has_failing_uploads()
    }

    /// The zone closes whenever its leader changes, but only the member stops the store.
    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }
}
