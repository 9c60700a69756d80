//! Imports and restores into the data of a node that does not run.

use std::path::PathBuf;

use nexus_api::{BackupInfo, ROOT_ZONE, RestoreReport};
use nexus_fs::Imported;
use nexus_host::{ArchiveFile, Restore, Storage};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_platform::data_folder::{DataFolder, check_kind};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::config::Config;
use crate::drivers::zones::storage;
use crate::node::Node;
use crate::{database, drivers};

/// What is to be imported.
#[derive(Clone, Debug)]
pub struct ImportConfig {
    /// The archive.
    pub archive: PathBuf,
    /// Throw away what an import has left behind that was not ended.
    pub anew: bool,
}

/// Which backup.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreConfig {
    /// A folder, or the URL of a bucket. By default, the bucket that `object_store` names.
    pub source: Option<String>,
    /// Its number. By default, the newest.
    pub backup: Option<u64>,
}

/// What was restored or checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// The backup.
    pub backup: BackupInfo,
    /// Its zones, the root zone first.
    pub zones: Vec<RestoreReport>,
    /// Whether the restore took a bucket prefix over, and protected its contents from `gc` and erasure.
    pub is_protected: bool,
}

impl Node {
    /// Brings the archive of a zone into a data folder that no node has used yet, or goes on with
    /// that where it stopped. `watch` is told how many bytes of the archive are done.
    ///
    /// # Errors
    ///
    /// As [`nexus_fs::Zone::import`]; `Unavailable` while a node runs on the data, `InvalidArgument` for
    /// stores that forget what they hold.
    pub async fn import_zone(
        config: &Config,
        import: &ImportConfig,
        watch: impl FnMut(u64),
    ) -> Result<Imported> {
        Self::import_zone_as(config, import, ROOT_ZONE, watch).await
    }

    /// The same as the zone of this name, which the root zone lists and has nothing of, as after an import of its own.
    ///
    /// # Errors
    ///
    /// As [`import_zone`](Self::import_zone); `NotFound` for a zone that is not listed.
    pub async fn import_zone_as(
        config: &Config,
        import: &ImportConfig,
        zone: &str,
        mut watch: impl FnMut(u64),
    ) -> Result<Imported> {
        // Through a channel, so that the import is not compiled again for each caller's closure.
        let (done, mut reports) = unbounded_channel();
        let watching = async {
            while let Some(bytes) = reports.recv().await {
                watch(bytes);
            }
        };
        tokio::join!(import_file(config, import, zone, done), watching).0
    }
}

#[compile_once]
impl Node {
    /// The backups of a source, oldest first.
    ///
    /// # Errors
    ///
    /// Those of the folder or bucket.
    pub async fn list_backups(config: &Config, which: &RestoreConfig) -> Result<Vec<BackupInfo>> {
        nexus_host::list_backups(&storage(config), which.source.as_deref()).await
    }

    /// Restores each zone of a backup into a temporary folder, and verifies it. No node is disturbed.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such backup; those of the folder or bucket.
    pub async fn check_backup(config: &Config, which: &RestoreConfig) -> Result<Restored> {
        let (storage, source) = (storage(config), which.source.as_deref());
        let (backup, zones) = nexus_host::check_backup(&storage, source, which.backup).await?;
        Ok(Restored {
            backup,
            zones,
            is_protected: false,
        })
    }

    /// Restores all zones of a backup into a data folder that no node has used, or resumes that.
    ///
    /// If the backup is in the bucket that `object_store` names, the contents stay where they are, and this data folder
    /// takes the bucket prefix over from the node that had it. As after any takeover, they are protected from `gc`.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such backup, `Conflict` for a data folder that has been used; those of the stores.
    pub async fn restore(config: &Config, which: &RestoreConfig) -> Result<Restored> {
        check(config)?;
        let (mut config, source) = (config.clone(), which.source.as_deref());
        let restore = Restore::find(&storage(&config), &config.data, source, which.backup).await?;
        config.object_cache.adopts |= restore.is_in_place;
        let (_lock, storage) = lock(&config).await?;
        Ok(Restored {
            zones: restore.run(&storage).await?,
            is_protected: restore.is_in_place && config.keeps_adopted,
            backup: restore.backup,
        })
    }
}

#[compile_once]
async fn import_file(
    config: &Config,
    import: &ImportConfig,
    zone: &str,
    done: UnboundedSender<u64>,
) -> Result<Imported> {
    check(config)?;
    let archive = ArchiveFile::open(&import.archive, zone).await?;
    let (_lock, storage) = lock(config).await?;
    archive.import(&storage, import.anew, done).await
}

/// Refuses settings with which nothing can be imported.
fn check(config: &Config) -> Result<()> {
    drivers::check(config)?;
    match drivers::needs_data_folder(config) {
        true => Ok(()),
        false => Err(Error::invalid(
            "these stores forget what they hold when the import ends; name others",
        )),
    }
}

/// Takes the data folder, and the database if the zones are in one.
async fn lock(config: &Config) -> Result<(DataFolder, Storage)> {
    let (folder, mut storage) = (DataFolder::open(&config.data)?, storage(config));
    check_kind(&config.data, drivers::is_database(&config.stores.metastore))?;
    storage.shared = database::take(config).await?.map(|database| database.zones);
    Ok((folder, storage))
}
