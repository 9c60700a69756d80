//! The stores of a cluster's member.
//!
//! ```text
//! nexus-data/
//!   metastore.redb   the rows, until the first snapshot
//!   objects/         the blobs
//!   cluster/         credentials, log.redb, and the rows of later snapshots: state-1.redb and so on
//! ```

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_driver_local::LocalObjectStore;
use nexus_driver_raft::{Disk, Leadership};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_fs::Stores;
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use tokio::sync::Mutex;

use super::part::Part;
use super::{Drivers, Opening, local, redb};

pub(crate) const FOLDER: &str = "cluster";

/// Beside the reserve, for the entries that are on their way when the disk fills, and for the log to turn over in.
const LOG_ROOM_BYTES: u64 = 256 << 20;

pub(crate) struct MemberDisk {
    log: Arc<RedbMetastore>,
    objects: Arc<LocalObjectStore>,
    states: Mutex<BTreeMap<u64, Arc<RedbMetastore>>>,
    /// Of generation 0.
    first: RedbConfig,
    folder: PathBuf,
    reserve_bytes: u64,
    /// The rows are still those of a node by itself, which leaves revisions out after a crash.
    pub(crate) is_founding: bool,
}

impl MemberDisk {
    pub(crate) fn open(from: &Opening<'_>) -> Result<Self> {
        // Only the leader refuses changes for want of room: what is committed, every node has to take.
        let mut config = from.config.clone();
        config.disk_reserve_bytes = 0;
        let unreserved = Opening {
            config: &config,
            ..*from
        };
        let (first, folder) = (redb::config(&unreserved), from.folder.join(FOLDER));
        // It is read at the start alone.
        let log = RedbConfig {
            path: folder.join("log.redb"),
            cache_bytes: 8 << 20,
            ..first.clone()
        };
        Ok(Self {
            log: RedbMetastore::open(&log)?,
            objects: local::open(&unreserved, &config.stores.objects)?,
            states: Mutex::default(),
            first,
            folder,
            reserve_bytes: from.config.disk_reserve_bytes,
            is_founding: false,
        })
    }

    /// Whether a node has kept rows there.
    pub(crate) fn is_used(from: &Opening<'_>) -> bool {
        redb::config(from).path.exists()
    }

    fn config_of(&self, generation: u64) -> RedbConfig {
        let mut config = self.first.clone();
        if generation > 0 {
            config.path = self.folder.join(format!("state-{generation}.redb"));
        }
        config
    }

    /// Closes all, whatever fails; answers the first error.
    pub(crate) async fn close(&self) -> Result<()> {
        let states = std::mem::take(&mut *self.states.lock().await).into_values();
        let files = states.chain([Arc::clone(&self.log)]);
        let closed = super::close(files.map(|file| file as Arc<dyn Part>).collect()).await;
        closed.and(self.objects.sync().await)
    }
}

#[async_trait]
impl Disk for MemberDisk {
    fn log(&self) -> Arc<dyn Metastore> {
        self.log.clone()
    }

    fn objects(&self) -> Arc<dyn ObjectStore> {
        self.objects.clone()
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
        let opened = tokio::task::spawn_blocking(move || open(&config)).await;
        let opened = opened
            .map_err(|why| Error::unavailable("the metastore did not open").because(why))??;
        states.insert(generation, Arc::clone(&opened));
        Ok(opened)
    }

    async fn discard_state(&self, generation: u64) -> Result<()> {
        if let Some(open) = self.states.lock().await.remove(&generation) {
            RedbMetastore::close(&open).await?;
        }
        let path = self.config_of(generation).path;
        match tokio::fs::remove_file(&path).await {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                let message =
                    "an old metastore cannot be removed; check the disk of the data folder";
                Err(Error::unavailable(message)
                    .with("file", path.display())
                    .with("cause", error))
            }
            _ => Ok(()),
        }
    }

    /// A disk that cannot be asked fails at the write, and says why.
    fn has_room(&self) -> bool {
        let free = rustix::fs::statvfs(&self.folder)
            .map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        free.ok()
            .is_none_or(|free| free >= self.reserve_bytes.saturating_add(LOG_ROOM_BYTES))
    }
}

/// The stores of one term. Each request passes a gate that confirms the term.
pub(crate) async fn drivers(from: &Opening<'_>, leadership: &Leadership) -> Result<Drivers> {
    let stores = Stores {
        metastore: leadership.metastore_unconfirmed(),
        objects: leadership.objects(),
    };
    let (records, (cache, part)) = (from.records()?, from.cache().await?);
    Ok(Drivers {
        stores,
        records,
        cache,
        parts: part.into_iter().collect(),
    })
}
