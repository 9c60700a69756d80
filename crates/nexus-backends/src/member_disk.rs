//! The on-disk stores of a cluster member, which have this layout:
//!
//! ```text
//! nexus-data/
//!   metastore.redb   the root zone's rows, until the first snapshot
//!   objects/         its blobs
//!   cluster/         credentials, log.redb for all zones, and the rows of later snapshots: state-1.redb and so on
//!   zones/ID/        the same layout for each other zone, without credentials or Raft log
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nexus_config::Config;
use nexus_config::stores::{bare, bucket_of, check_shared_bucket, config_of};
use nexus_driver_local::LocalObjectStore;
use nexus_driver_raft::{Credentials, Disk, ROOT, ZoneDisk};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Error, Metastore, ObjectKey, ObjectStore, Result, Revision};
use nexus_platform::data_folder::DataFolder;
use nexus_platform::data_folder::member::{self, CLUSTER};
use nexus_platform::folders::{
    ZONES, disk_space, make_folder, missing, remove_folder, zone_folder,
};
use nexus_services::zones::{ListedZone, SERVICE};
use nexus_store_api::{Managed, Metric};
use tokio::sync::{Mutex, OnceCell};

use super::bucket::replica::ReplicaBucket;
use super::{StoreOpener, bucket, local_objects, redb};

/// The file of the Raft log, in the folder `cluster`.
pub(super) const LOG: &str = "log.redb";

/// The free space required in addition to the disk reserve. It covers entries in flight when the
/// disk fills, and the Raft log's turnover.
const LOG_ROOM_BYTES: u64 = 256 << 20;

/// With this much more free space, the disks are not queried again for this time.
const AMPLE_BYTES: u64 = 1 << 30;
const AMPLE_FOR: Duration = Duration::from_millis(100);

pub(crate) struct MemberDisk {
    log: Arc<RedbMetastore>,
    zones: Mutex<BTreeMap<String, Arc<OnceCell<Arc<ZoneFiles>>>>>,
    config: Config,
    reserve_bytes: u64,
    /// Whether the rows still belong to a standalone node, which skips revision numbers after a
    /// crash.
    pub(crate) is_founding: bool,
    /// The zones that were in async mode on that node.
    pub(crate) async_zones: Vec<Arc<ListedZone>>,
    /// In a group that spans sites, the bucket that replaces the folder `objects` of the only zone.
    pub(crate) bucket: Option<Arc<ReplicaBucket>>,
}

struct ZoneFiles {
    objects: Arc<dyn ObjectStore>,
    /// The same store, unless it is a bucket.
    local: Option<Arc<LocalObjectStore>>,
    states: Mutex<BTreeMap<u64, Arc<RedbMetastore>>>,
    /// The configuration of the metastore for generation 0.
    first: RedbConfig,
    /// The folder for the metastores of later generations.
    folder: PathBuf,
    /// The data folder, which holds the Raft log and may be on another disk.
    data: PathBuf,
    reserve_bytes: u64,
    /// Until when the free space is known to be enough.
    ample_until: std::sync::Mutex<Instant>,
    is_founding: bool,
}

impl MemberDisk {
    pub(crate) fn open(config: &Config) -> Result<Self> {
        // Only the leader rejects changes when space is low, because every member must apply what
        // has been committed.
        let mut config = on_member_disk(config)?;
        let reserve_bytes = std::mem::take(&mut config.disk_reserve_bytes);
        let log = RedbConfig {
            path: config.data.join(CLUSTER).join(LOG),
            // redb buffers writes in half of its cache. If a checkpoint does not fit there, it writes
            // each page twice.
            cache_bytes: 32 << 20,
            // Checkpoints are rare, so that most entries are compacted before one writes them. The
            // delay risks nothing, because every write of the Raft log ends with a durable commit.
            memtable_bytes_max: 64 << 20,
            relaxed_delay_max: Duration::from_secs(10),
            ..redb::config(&StoreOpener::root(&config))
        };
        let log = RedbMetastore::open(&log)?;
        // A slow flush on one of the runtime's threads could delay heartbeats and cause an election.
        log.flush_only_in_background();
        Ok(Self {
            log,
            zones: Mutex::default(),
            config,
            reserve_bytes,
            is_founding: false,
            async_zones: Vec::new(),
            bucket: None,
        })
    }

    /// Returns whether the configured metastore file already exists.
    pub(crate) fn is_used(config: &Config) -> bool {
        redb::config(&StoreOpener::root(config)).path.exists()
    }

    /// Returns the free space beyond what a member keeps in reserve.
    pub(crate) fn spare_bytes(&self) -> Option<u64> {
        let data = &self.config.data;
        let free = [data, &data.join(ZONES)]
            .into_iter()
            .filter_map(|it| Some(disk_space(it)?.0))
            .min()?;
        Some(free.saturating_sub(self.reserve_bytes.saturating_add(LOG_ROOM_BYTES)))
    }

    async fn open_files(&self, zone: &str) -> Result<Arc<ZoneFiles>> {
        let (config, folder) = match zone {
            ROOT => (self.config.clone(), self.config.data.clone()),
            _ => (
                config_of(&self.config, zone, None)?,
                zone_folder(&self.config.data, zone),
            ),
        };
        if self.is_founding && !folder.is_dir() {
            return Err(missing(zone));
        }
        if !folder.join(CLUSTER).exists() {
            make_folder(&folder).await?;
            make_folder(&folder.join(CLUSTER)).await?;
        }
        let (is_founding, reserve_bytes) = (self.is_founding, self.reserve_bytes);
        let in_bucket = self.bucket.as_ref().filter(|_| zone == ROOT);
        let in_bucket = in_bucket.map(|it| it.objects());
        let opening = move || {
            let (config, folder) = (&config, &folder);
            let from = StoreOpener { config, folder };
            let (objects, local) = if let Some(objects) = in_bucket {
                (objects, None)
            } else {
                let local = local_objects::open(from.at(&config.stores.objects))?;
                (Arc::clone(&local) as Arc<dyn ObjectStore>, Some(local))
            };
            Ok(Arc::new(ZoneFiles {
                objects,
                local,
                states: Mutex::default(),
                first: redb::config(&from),
                folder: folder.join(CLUSTER),
                data: config.data.clone(),
                ample_until: Instant::now().into(),
                reserve_bytes,
                is_founding,
            }))
        };
        blocking(opening).await
    }

    /// Returns the open metastores, each with the id of its zone.
    pub(crate) async fn open_states(&self) -> Vec<(String, Weak<RedbMetastore>)> {
        let (zones, mut all) = (self.zones.lock().await, Vec::new());
        for (id, files) in &*zones {
            // A store that is just being opened is left out.
            if let Some(Ok(states)) = files.get().map(|files| files.states.try_lock()) {
                all.extend(states.values().map(|it| (id.clone(), Arc::downgrade(it))));
            }
        }
        all
    }

    /// Returns the metrics of the root zone's stores, without those that are just being opened or closed.
    pub(crate) fn metrics(&self) -> Vec<Metric> {
        let zones = self.zones.try_lock().ok();
        let Some(files) = zones.as_ref().and_then(|zones| zones.get(ROOT)?.get()) else {
            return Vec::new();
        };
        let states = files.states.try_lock().ok();
        let newest = states
            .as_ref()
            .and_then(|states| states.values().next_back());
        let mut all = Vec::from_iter(files.local.iter().flat_map(|it| it.metrics()));
        all.extend(newest.into_iter().flat_map(|state| state.metrics()));
        all
    }

    /// Closes all stores even if some fail, and returns the first error.
    pub(crate) async fn close_all(&self) -> Result<()> {
        let open = std::mem::take(&mut *self.zones.lock().await);
        let mut closed = Ok(());
        for files in open.values().filter_map(|files| files.get()) {
            closed = closed
                .and(files.close_states().await)
                .and(files.objects.sync().await);
        }
        if let Some(bucket) = &self.bucket {
            closed = closed.and(bucket.stop().await);
        }
        closed.and(RedbMetastore::close(&self.log).await)
    }
}

/// Returns the settings of the stores on a cluster member's own disk. With a bucket, they hold the
/// contents that have not been moved yet.
pub fn on_member_disk(config: &Config) -> Result<Config> {
    let mut local = config.clone();
    if bucket_of(config).is_none() {
        return Ok(local);
    }
    check_shared_bucket(config)?;
    if !DataFolder::is_of_member(&config.data) && bucket::has_index(&StoreOpener::root(config)) {
        return Err(Error::unsupported(
            "a cluster cannot read a single node's bucket; back this node up, restore it into \
             a new data folder with --set cluster.required=true and an unused prefix as \
             `object_store`, and run `cluster init` there",
        )
        .with("folder", config.data.display()));
    }
    local.stores.objects = match local.objects_from.take() {
        Some(old) => old,
        None if has_objects_elsewhere(config) => {
            return Err(Error::invalid(
                "this node kept its contents outside the data folder; set `object_store_from` to \
                 its previous `object_store`. If all contents have moved, create this folder instead",
            )
            .with("folder", config.data.join("objects").display()));
        }
        None => bare("local"),
    };
    Ok(local)
}

/// Returns whether the root zone has a metastore on this node, but no `objects` folder.
fn has_objects_elsewhere(config: &Config) -> bool {
    let cluster = config.data.join(CLUSTER);
    let mut files = std::fs::read_dir(cluster).into_iter().flatten().flatten();
    let has_rows = MemberDisk::is_used(config)
        || files.any(|file| file.file_name().to_string_lossy().starts_with("state-"));
    has_rows && !config.data.join("objects").exists()
}

/// Returns the file of a metastore whose generation is not 0, given the folder `cluster`.
pub(super) fn state_file(folder: &std::path::Path, generation: u64) -> PathBuf {
    folder.join(format!("state-{generation}.redb"))
}

pub(super) async fn blocking<T: Send + 'static>(
    open: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let opened = tokio::task::spawn_blocking(open).await;
    opened.map_err(|why| Error::unavailable("cannot open a store").because(why))?
}

#[async_trait]
impl Disk for MemberDisk {
    /// Tools that copy files cannot preserve their creation time on Linux.
    fn storage_id(&self) -> Option<u64> {
        let log = self.config.data.join(CLUSTER).join(LOG).metadata().ok()?;
        let created = log
            .created()
            .ok()?
            .duration_since(std::time::UNIX_EPOCH)
            .ok()?;
        u64::try_from(created.as_nanos()).ok()
    }

    fn log(&self) -> Arc<dyn Metastore> {
        self.log.clone()
    }

    async fn open(&self, zone: &str) -> Result<Arc<dyn ZoneDisk>> {
        let place = Arc::clone(self.zones.lock().await.entry(zone.to_owned()).or_default());
        Ok(place
            .get_or_try_init(|| self.open_files(zone))
            .await?
            .clone())
    }

    async fn close(&self, zone: &str) -> Result<()> {
        let place = self.zones.lock().await.remove(zone);
        let Some(files) = place.and_then(|place| place.get().cloned()) else {
            return Ok(());
        };
        let (closed, local) = (files.close_states().await, files.local.clone());
        drop(files);
        let Some(objects) = local else {
            return closed;
        };
        // A member may have thousands of closed zones.
        objects.shrink_when_closed();
        closed.and(objects.close().await)
    }

    async fn erase(&self, zone: &str) -> Result<()> {
        if let Err(error) = self.close(zone).await {
            tracing::warn!(
                ?error,
                zone,
                "cannot cleanly close a zone that is being destroyed"
            );
        }
        let folder = zone_folder(&self.config.data, zone);
        // A store that is still open must not be used again once its folder is erased.
        local_objects::OPEN.lock().remove(&folder.join("objects"));
        remove_folder(&folder).await
    }

    async fn listed_zones(&self, root: &dyn Metastore) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for row in nexus_fs::stored_service_rows(root, SERVICE).await? {
            let zone = ListedZone::read(&row)?;
            match zone.holder.filter(|_| !self.is_founding) {
                Some(holder) if holder.is_returning => {}
                // The zone has no Raft group in this cluster.
                Some(_) => continue,
                None if self.is_founding && zone.is_shared() => {
                    let message = "a zone has replicas at other sites; start this folder as a single node, \
                         without `cluster.required` or a bucket, and run `nexus zones leave` for that \
                         zone, with --force after a restore";
                    return Err(Error::conflict(message).with("zone", zone.name));
                }
                None => zone.check_not_shared()?,
            }
            if zone.bucket.is_some() && self.is_founding {
                let message = "a zone stores its contents in a single node's bucket, which a cluster \
                     cannot read; export the zone and destroy it first";
                return Err(Error::unsupported(message).with("zone", zone.name));
            }
            ids.extend((!zone.destroyed).then_some(zone.id));
        }
        Ok(ids)
    }

    async fn store_credentials(&self, credentials: &Credentials) -> Result<()> {
        let (data, bytes) = (self.config.data.clone(), credentials.to_bytes());
        blocking(move || member::write_credentials(&data, &bytes)).await
    }

    fn begins_async(&self, zone: &str) -> bool {
        self.async_zones.iter().any(|it| it.id == zone)
    }

    fn is_intact(&self, key: &str, content: &[u8]) -> bool {
        ObjectKey::new(key).is_ok_and(|key| nexus_fs::is_intact_blob(&key, content))
    }
}

impl ZoneFiles {
    fn config_of(&self, generation: u64) -> RedbConfig {
        let mut config = self.first.clone();
        if generation > 0 {
            config.path = state_file(&self.folder, generation);
        }
        config
    }

    async fn close_states(&self) -> Result<()> {
        let states = std::mem::take(&mut *self.states.lock().await).into_values();
        nexus_store_api::opened::close(states.map(|file| file as Arc<dyn Managed>).collect()).await
    }
}

#[async_trait]
impl ZoneDisk for ZoneFiles {
    fn objects(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.objects)
    }

    fn is_busy(&self) -> bool {
        let states = self.states.try_lock();
        states.is_ok_and(|states| states.values().any(|it| it.is_compacting()))
    }

    /// Returns whether both disks have enough free space. A disk that cannot be queried is ignored,
    /// because the write itself then fails with a specific error.
    fn has_room(&self) -> bool {
        let now = Instant::now();
        let mut ample_until = self
            .ample_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if now < *ample_until {
            return true;
        }
        let free = [&self.folder, &self.data]
            .into_iter()
            .filter_map(|folder| Some(disk_space(folder)?.0));
        let needed = self.reserve_bytes.saturating_add(LOG_ROOM_BYTES);
        let spare = free.min().unwrap_or(u64::MAX).checked_sub(needed);
        if spare.is_some_and(|spare| spare >= AMPLE_BYTES) {
            *ample_until = now + AMPLE_FOR;
        }
        spare.is_some()
    }

    async fn open_state(&self, generation: u64) -> Result<Arc<dyn Metastore>> {
        let mut states = self.states.lock().await;
        if let Some(open) = states.get(&generation) {
            return Ok(open.clone());
        }
        let open = if self.is_founding {
            RedbMetastore::open
        } else {
            RedbMetastore::open_to_replay
        };
        let config = self.config_of(generation);
        let opened = blocking(move || open(&config)).await?;
        opened.flush_only_in_background();
        states.insert(generation, Arc::clone(&opened));
        Ok(opened)
    }

    async fn durable_revision(&self, generation: u64) -> Option<Revision> {
        Some(self.states.lock().await.get(&generation)?.last_flushed())
    }

    fn needs_quorum(&self, key: &[u8]) -> bool {
        nexus_fs::needs_quorum(key)
    }

    async fn close_state(&self, generation: u64) -> Result<()> {
        if let Some(open) = self.states.lock().await.remove(&generation) {
            // The store does not close cleanly if it is damaged or its barrier fails.
            drop(RedbMetastore::close(&open).await);
        }
        Ok(())
    }

    async fn discard_state(&self, generation: u64) -> Result<()> {
        self.close_state(generation).await?;
        let config = self.config_of(generation);
        blocking(move || RedbMetastore::remove(&config)).await
    }
}
