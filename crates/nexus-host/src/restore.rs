//! Restores all zones of a backup into the data folder of a new node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_api::{BackupInfo, RestoreReport};
use nexus_backup::{Contents, Manifest, ZoneBackup};
use nexus_fs::Stores;
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_platform::data_folder::restoring::{set_unfinished, unfinished};
use nexus_service_api::Context;
use nexus_services::identity::KeyParts;
use nexus_services::zones::{ListedZone, ZoneList};
use nexus_store_api::probe::has_rows;
use nexus_store_api::store_uri::is_same_place;

use crate::backend::OpenStores;
use crate::backups::{Destination, Record, Scratch};
use crate::import::import_stream;
use crate::storage::{OfflineRoot, Storage};

/// Lists the backups in a folder or bucket, oldest first. The default source is the node's own
/// bucket.
#[compile_once]
pub async fn list_backups(storage: &Storage, source: Option<&str>) -> Result<Vec<BackupInfo>> {
    let from = Destination::to_read(source, storage).await?;
    from.repository.list().await
}

/// Restores each zone of a backup, by default the newest, into a temporary folder, and verifies it.
#[compile_once]
pub async fn check_backup(
    storage: &Storage,
    source: Option<&str>,
    id: Option<u64>,
) -> Result<(BackupInfo, Vec<RestoreReport>)> {
    let from = Destination::to_read(source, storage).await?;
    let manifest = from.repository.find(id).await?;
    let scratch = Scratch::new(storage, None).await?;
    let zones = Box::pin(scratch.check(&from, &manifest)).await?;
    Ok((from.repository.info(&manifest), zones))
}

/// A backup that is about to be restored.
pub struct Restore {
    /// The backup's description.
    pub backup: BackupInfo,
    /// Whether the backup's file contents are in the node's own bucket, which the stores must then
    /// adopt.
    pub is_in_place: bool,
    is_resumed: bool,
    from: Destination,
    manifest: Manifest,
    scratch: Scratch,
    data: PathBuf,
    /// The marker that identifies the backup in the data folder until the restore has finished.
    mark: String,
}

#[compile_once]
impl Restore {
    /// Finds the backup: by default the one whose restore into `data` was interrupted, or else the newest.
    pub async fn find(
        storage: &Storage,
        data: &Path,
        source: Option<&str>,
        id: Option<u64>,
    ) -> Result<Self> {
        let from = Destination::to_read(source, storage).await?;
        let begun = unfinished(data)?;
        let id = id.or(begun.as_deref().and_then(number_in));
        let manifest = from.repository.find(id).await?;
        let backup = from.repository.info(&manifest);
        let mark = format!("{} {}\n", backup.id, backup.created.0);
        if begun.as_ref().is_some_and(|begun| *begun != mark) {
            return Err(Error::conflict(
                "this data folder has an unfinished restore of a different backup; finish \
                 that restore, or specify a new folder with --data",
            ));
        }
        let buckets = from.bucket.as_ref().zip(storage.own_bucket());
        let is_own = buckets.is_some_and(|((one, _), own)| is_same_place(one, own));
        Ok(Self {
            is_in_place: backup.metadata_only && is_own,
            is_resumed: begun.is_some(),
            scratch: Scratch::new(storage, None).await?,
            data: data.to_owned(),
            backup,
            from,
            manifest,
            mark,
        })
    }

    /// Restores all zones, the root zone first. The caller holds the lock of the data folder.
    pub async fn run(&self, storage: &Storage) -> Result<Vec<RestoreReport>> {
        let zones = &self.manifest.zones;
        let (root, others) = zones
            .split_first()
            .expect("a manifest always has a root zone");
        if !self.is_resumed && storage.backend.has_root().await? {
            return Err(Error::conflict(
                "these stores already hold a node's data, and a restore never overwrites \
                 data; specify a new folder with --data, or restore one zone into the \
                 running node with `nexus zones restore`",
            )
            .with("folder", self.data.display()));
        }
        set_unfinished(&self.data, Some(&self.mark))?;
        let mut reports = vec![self.zone(storage.open(None).await?, root).await?];
        let root = OfflineRoot::open(storage).await?;
        let listed = async {
            self.record(&root.parts()).await?;
            relist(&ZoneList::open(root.parts()).await?, others, storage).await
        };
        let listed = Box::pin(listed).await;
        let listed = root.close_after(listed).await?;
        for (listed, backup) in listed.iter().zip(others) {
            reports.push(
                self.zone(storage.backend.stage(listed).await?, backup)
                    .await?,
            );
        }
        set_unfinished(&self.data, None)?;
        Ok(reports)
    }

    /// Records the restored backup as the last one. A backup is recorded after it is taken, so its
    /// own rows refer to the previous backup.
    async fn record(&self, root: &KeyParts) -> Result<()> {
        // The node reads the status of backups in its own bucket directly from the bucket.
        if self.is_in_place {
            return Ok(());
        }
        let record = Record::open(&*root.settings)?;
        if let Err(error) = record.write(&Context::system(), &self.backup).await {
            tracing::warn!(%error, "`nexus backup status` will not show the restored backup");
        }
        Ok(())
    }

    async fn zone(&self, open: OpenStores, backup: &ZoneBackup) -> Result<RestoreReport> {
        let report = Box::pin(self.fill(&open.stores, backup)).await;
        let report = open.close_after(report).await;
        report.map_err(|error| error.with("zone", &backup.zone.name))
    }

    async fn fill(&self, stores: &Stores, backup: &ZoneBackup) -> Result<RestoreReport> {
        let name = &backup.zone.name;
        if self.is_resumed && has_rows(&*stores.metastore).await? == Some(true) {
            return Ok(RestoreReport {
                zone: name.clone(),
                revision: Revision(backup.revision),
                secrets: true,
                ..RestoreReport::default()
            });
        }
        if self.is_in_place && backup.zone.id_in_bucket.is_some() {
            let contents = Contents::LeftIn(Arc::clone(&stores.objects));
            let (archive, lost) = self.from.repository.archive(backup, contents)?;
            let report = import_stream(stores, name, archive).await?;
            let problems = lost.problem().into_iter().collect();
            return Ok(RestoreReport { problems, ..report });
        }
        let (archive, source) = self.scratch.archive(&self.from, backup).await?;
        let report = import_stream(stores, name, archive).await;
        source.close().await;
        report
    }
}

/// Makes the root zone's list of zones match the manifest. The two may differ, because zones are
/// backed up one after another.
async fn relist(
    list: &ZoneList,
    zones: &[ZoneBackup],
    storage: &Storage,
) -> Result<Vec<Arc<ListedZone>>> {
    for listed in list.all() {
        if !zones.iter().any(|backup| backup.zone.name == listed.name) {
            list.forget(&listed).await?;
        }
    }
    let mut all = Vec::new();
    for ZoneBackup { zone, .. } in zones {
        let listed = list.relist(&zone.name, |listed| {
            listed.description.clone_from(&zone.description);
            (listed.quota, listed.bucket) = (zone.quota, storage.bucket_url());
            listed.storage_quota = zone.storage_quota;
            if let Some(id) = &zone.id_in_bucket {
                listed.id.clone_from(id);
            }
        });
        all.push(listed.await?);
    }
    Ok(all)
}

fn number_in(mark: &str) -> Option<u64> {
    mark.split(' ').next()?.parse().ok()
}
