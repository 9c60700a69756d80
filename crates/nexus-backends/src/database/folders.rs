//! The local folders of the zones that a node on a database leads. They hold only what can be
//! rebuilt, and are removed when the zone leaves, so that nothing erased from it stays behind.
//! The folder of a site's replica is not one of them.

use std::collections::HashSet;
use std::path::PathBuf;

use nexus_kernel::Result;
use nexus_platform::data_folder::member::CLUSTER;
use nexus_platform::folders::{ZONES, make_folder, remove_folder, zone_folder};

pub(super) struct Folders {
    data: PathBuf,
    /// The ids of the zones that this node leads, once it knows.
    pub led: parking_lot::Mutex<Option<HashSet<String>>>,
    /// The ids of the open zones. It is locked while a folder is made or removed.
    open: tokio::sync::Mutex<HashSet<String>>,
}

impl Folders {
    pub(super) fn new(data: PathBuf) -> Self {
        Self {
            data,
            led: parking_lot::Mutex::default(),
            open: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn leads(&self, id: &str) -> bool {
        self.led.lock().as_ref().is_some_and(|led| led.contains(id))
    }

    /// Returns the ids of the zones that have a folder.
    pub(super) fn present(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.data.join(ZONES))
            .into_iter()
            .flatten()
            .flatten();
        entries
            .flat_map(|entry| entry.file_name().into_string())
            .collect()
    }

    pub(super) async fn open(&self, id: &str) -> Result<()> {
        let (mut open, folder) = (self.open.lock().await, zone_folder(&self.data, id));
        open.insert(id.to_owned());
        match folder.exists() {
            true => Ok(()),
            false => make_folder(&folder).await,
        }
    }

    pub(super) async fn close(&self, id: &str) {
        self.open.lock().await.remove(id);
        self.remove_if_unused(id).await;
    }

    pub(super) async fn remove_if_unused(&self, id: &str) {
        let (open, folder) = (self.open.lock().await, zone_folder(&self.data, id));
        let is_replica = folder.join(CLUSTER).exists() || folder.join("metastore.redb").exists();
        if !open.contains(id)
            && !self.leads(id)
            && !is_replica
            && let Err(error) = remove_folder(&folder).await
        {
            tracing::warn!(%error, "cannot remove the folder of a zone that has left this node; will retry at the next start");
        }
    }
}
