//! Finds and removes the folders of replicas, which in a cluster or on a database only one node has.

use std::fs;

use nexus_kernel::Result;
use nexus_platform::data_folder::DataFolder;
use nexus_platform::data_folder::member::CLUSTER;
use nexus_platform::folders::{ZONES, remove_folder, zone_folder};

use super::Groups;
use crate::member_disk::LOG;

impl Groups {
    pub(super) fn has_folder(&self, id: &str) -> bool {
        let (data, folder) = (&self.config.data, zone_folder(&self.config.data, id));
        // Only in a Raft cluster do other zones have rows on this disk.
        folder.join(CLUSTER).join(LOG).exists()
            || !DataFolder::is_of_member(data) && folder.join("metastore.redb").exists()
    }

    pub(super) fn folders(&self) -> Vec<String> {
        let entries = fs::read_dir(self.config.data.join(ZONES)).into_iter();
        let ids = entries
            .flatten()
            .flatten()
            .flat_map(|entry| entry.file_name().into_string());
        ids.filter(|id| self.has_folder(id)).collect()
    }

    pub(super) async fn remove_stores(&self, id: &str) -> Result<()> {
        let state = self.members.lock().remove(id);
        if let Some(state) = state {
            state.lock().await.stop().await;
        }
        remove_folder(&zone_folder(&self.config.data, id)).await
    }
}
