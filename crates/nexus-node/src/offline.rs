//! Imports zone archives and restores backups into the data of a stopped node.

use std::path::PathBuf;

use nexus_api::{BackupInfo, ROOT_ZONE, RestoreReport};
use nexus_config::stores::{bare, bucket_of, filled_by_restore, is_database, needs_data_folder};
use nexus_config::{Config, copies};
use nexus_fs::Imported;
use nexus_host::{ArchiveFile, Restore, Storage};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_platform::data_folder::{DataFolder, check_kind, restoring};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::drivers;
use crate::drivers::zones::storage;
use crate::node::Node;

/// The options for importing a zone archive.
#[derive(Clone, Debug)]
pub struct ImportConfig {
    /// The path of the archive.
    pub archive: PathBuf,
    /// Whether to discard the partial data of an unfinished import and start again.
    pub anew: bool,
}

/// Selects the backup to list, check or restore.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreConfig {
    /// The folder or bucket URL that holds the backups. The default is the bucket that
    /// `object_store` names.
    pub source: Option<String>,
    /// The number of the backup. The default is the newest.
    pub backup: Option<u64>,
    /// Whether to restore a copy that is detached from sites, peers, attached stores and outgoing
    /// automation, instead of a replacement for the original node.
    pub copy: bool,
}

/// The result of restoring or checking a backup.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// The backup that was restored or checked.
    pub backup: BackupInfo,
    /// A report for each zone in the backup, starting with the root zone.
    pub zones: Vec<RestoreReport>,
    /// Whether the restore took over a bucket prefix and protected its contents from `gc` and
    /// erasure.
    pub is_protected: bool,
    /// Whether the node is a detached copy. The backup of a copy always gives a copy.
    pub is_copy: bool,
    /// The sites, peers, attached stores and automation that the node takes over from the original,
    /// or from which a copy is detached.
    pub connections: Vec<String>,
    /// What differs from the node that was backed up, in sentences.
    pub notes: Vec<String>,
}

impl Node {
    /// Imports a zone archive into an unused data folder, or resumes an interrupted import. `watch`
    /// is called with the number of bytes of the archive that have been processed.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`nexus_fs::Zone::import`], `Unavailable` while a node is using the
    /// data, and `InvalidArgument` if the stores are in memory.
    pub async fn import_zone(
        config: &Config,
        import: &ImportConfig,
        watch: impl FnMut(u64),
    ) -> Result<Imported> {
        Self::import_zone_as(config, import, ROOT_ZONE, watch).await
    }

    /// Imports an archive like [`import_zone`](Self::import_zone), but into the zone named `zone`.
    /// The root zone must list that zone and the zone must have no data yet, as is the case after
    /// the root zone has been imported.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`import_zone`](Self::import_zone), and `NotFound` if the zone is
    /// not listed.
    pub async fn import_zone_as(
        config: &Config,
        import: &ImportConfig,
        zone: &str,
        mut watch: impl FnMut(u64),
    ) -> Result<Imported> {
        // Report progress through a channel, so that the import is not compiled again for each
        // caller's closure type.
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
    /// Lists the backups in a folder or bucket, oldest first.
    ///
    /// # Errors
    ///
    /// Returns any error from reading the folder or bucket.
    pub async fn list_backups(config: &Config, which: &RestoreConfig) -> Result<Vec<BackupInfo>> {
        let config = &drivers::with_built_in(config)?;
        nexus_host::list_backups(&storage(config), which.source.as_deref()).await
    }

    /// Restores each zone of a backup into a temporary folder and verifies it. Running nodes are
    /// not affected.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the backup does not exist, and any error from reading the folder or
    /// bucket.
    pub async fn check_backup(config: &Config, which: &RestoreConfig) -> Result<Restored> {
        let config = &drivers::with_built_in(config)?;
        let (storage, source) = (storage(config), which.source.as_deref());
        let (backup, zones) = nexus_host::check_backup(&storage, source, which.backup).await?;
        Ok(Restored {
            backup,
            zones,
            is_protected: false,
            is_copy: false,
            connections: Vec::new(),
            notes: Vec::new(),
        })
    }

    /// Restores all zones of a backup into an unused data folder, or resumes an interrupted
    /// restore.
    ///
    /// If the backup is in the bucket that `object_store` names, the contents are not copied.
    /// Instead, this data folder takes over the bucket prefix from its previous owner. As after any
    /// takeover, the contents are then protected from `gc`.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the backup does not exist, `Conflict` if the data folder has already
    /// been used, and any error from the stores.
    pub async fn restore(config: &Config, which: &RestoreConfig) -> Result<Restored> {
        let (mut config, source) = (checked(config)?, which.source.as_deref());
        let copy = which
            .copy
            .then(|| copies::outside_stores(&config))
            .transpose()?;
        if which.copy {
            nexus_backends::access::check_free_for_copy(&config).await?;
        }
        let (id, stores) = (which.backup, filled_by_restore(&config));
        let mut restore =
            Restore::find(&storage(&config), &config.data, source, id, &stores, copy).await?;
        let in_database = is_database(&config.stores.metastore);
        if in_database || config.requires_cluster {
            restore.check_prefix_is_unused(&storage(&config)).await?;
        }
        if !in_database && config.requires_cluster && bucket_of(&config).is_some() {
            // The cluster moves the contents into the bucket once it runs.
            config.stores.objects = config.objects_from.take().unwrap_or_else(|| bare("local"));
        }
        let mut notes = Vec::new();
        config.object_cache.adopts |= restore.is_in_place;
        let _lock = DataFolder::open_to_restore(&config.data)?;
        let zones = match acquire(&config).await {
            Ok(storage) => restore.run(&storage, &mut notes).await,
            Err(error) => Err(error),
        };
        if zones.is_err() {
            restoring::withdraw(&config.data)?;
        }
        Ok(Restored {
            zones: zones?,
            is_protected: restore.is_in_place && config.keeps_adopted,
            is_copy: restore.connections.is_copy,
            connections: restore.connections.names,
            backup: restore.backup,
            notes,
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
    let config = &checked(config)?;
    let archive = ArchiveFile::open(&import.archive, zone).await?;
    let _lock = DataFolder::open(&config.data)?;
    let storage = acquire(config).await?;
    archive.import(&storage, import.anew, done).await
}

/// Rejects a configuration into which data cannot be imported.
fn checked(config: &Config) -> Result<Config> {
    let config = drivers::checked(config)?;
    match needs_data_folder(&config) {
        true => Ok(config),
        false => Err(Error::invalid(
            "the configured stores are in memory and would lose the data when this \
             command ends; configure durable stores",
        )),
    }
}

/// Acquires the database if the zones are stored in one. The caller holds the lock of the data folder.
async fn acquire(config: &Config) -> Result<Storage> {
    let mut storage = storage(config);
    check_kind(&config.data, is_database(&config.stores.metastore))?;
    if let Some(database) = nexus_backends::access::take(config).await? {
        storage.backend = database.backend;
    }
    Ok(storage)
}
