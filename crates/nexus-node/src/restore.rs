//! Restoring all zones of a backup into the data folder of a new node.

use std::sync::Arc;

use nexus_api::{BackupInfo, RestoreReport};
use nexus_backup::{Contents, Manifest, ZoneBackup};
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Context;
use nexus_services::identity::KeyParts;
use nexus_services::zones::{ListedZone, ZoneList};

use crate::backups::{self, Destination, Record, Scratch, is_same_place};
use crate::config::Config;
use crate::drivers::Drivers;
use crate::node::Node;
use crate::offline::{Offline, has_zone};
use crate::unfinished_restore::{set_unfinished, unfinished};
use crate::zone_places;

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
    /// The backups of a source, oldest first.
    ///
    /// # Errors
    ///
    /// Those of the folder or bucket.
    pub async fn list_backups(config: &Config, which: &RestoreConfig) -> Result<Vec<BackupInfo>> {
        source(config, which).await?.repository.list().await
    }

    /// Restores each zone of a backup into a temporary folder, and verifies it. No node is disturbed.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such backup; those of the folder or bucket.
    pub async fn check_backup(config: &Config, which: &RestoreConfig) -> Result<Restored> {
        let from = source(config, which).await?;
        let manifest = from.repository.find(which.backup).await?;
        let scratch = Scratch::new(config, None).await?;
        Ok(Restored {
            backup: from.repository.info(&manifest),
            zones: Box::pin(scratch.check(&from, &manifest)).await?,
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
        Offline::check(config)?;
        let from = source(config, which).await?;
        let begun = unfinished(&config.data)?;
        let id = which.backup.or(begun.as_deref().and_then(number_in));
        let manifest = from.repository.find(id).await?;
        let backup = from.repository.info(&manifest);
        let mark = format!("{} {}\n", backup.id, backup.created.0);
        if begun.as_ref().is_some_and(|begun| *begun != mark) {
            return Err(Error::conflict(
                "the restore of another backup was begun in this data folder; finish that one, or name a new folder with --data",
            ));
        }
        let buckets = from.bucket.as_ref().zip(zone_places::bucket_of(config));
        let is_in_place =
            backup.metadata_only && buckets.is_some_and(|((one, _), own)| is_same_place(one, own));
        let mut config = config.clone();
        config.object_cache.adopts |= is_in_place;
        let is_protected = is_in_place && config.keeps_adopted;
        let restore = Restore {
            scratch: Scratch::new(&config, None).await?,
            offline: Offline::open(config).await?,
            is_resumed: begun.is_some(),
            is_in_place,
            from,
        };
        let zones = Box::pin(restore.all(&manifest, &mark)).await?;
        Ok(Restored {
            backup,
            zones,
            is_protected,
        })
    }
}

struct Restore {
    offline: Offline,
    scratch: Scratch,
    from: Destination,
    is_resumed: bool,
    is_in_place: bool,
}

impl Restore {
    async fn all(&self, manifest: &Manifest, mark: &str) -> Result<Vec<RestoreReport>> {
        let (root, others) = manifest.zones.split_first().expect("it has a root zone");
        let folder = self.offline.folder();
        if !self.is_resumed && self.offline.is_used().await? {
            return Err(Error::conflict(
                "a node has used these stores, and a restore replaces nothing; name a new folder with --data, or restore one zone into the running node with `nexus zone restore`",
            )
            .with("folder", folder.display()));
        }
        set_unfinished(folder, Some(mark))?;
        let drivers = self.offline.root().await?;
        let mut reports = vec![Box::pin(self.zone(drivers, root)).await?];
        let relist = async |parts: KeyParts| {
            self.record(&parts, manifest).await?;
            self.relist(&ZoneList::open(parts).await?, others).await
        };
        let listed = Box::pin(self.offline.change_root(relist)).await?;
        for (listed, backup) in listed.iter().zip(others) {
            let drivers = self.offline.zone(listed).await?;
            reports.push(Box::pin(self.zone(drivers, backup)).await?);
        }
        set_unfinished(folder, None)?;
        Ok(reports)
    }

    /// A backup is recorded after it is made, so its own rows name the backup before it.
    async fn record(&self, root: &KeyParts, manifest: &Manifest) -> Result<()> {
        // The node reads those in its own bucket from there.
        if self.is_in_place {
            return Ok(());
        }
        let backup = self.from.repository.info(manifest);
        let record = Record::open(&*root.settings)?;
        if let Err(error) = record.write(&Context::system(), &backup).await {
            tracing::warn!(%error, "`nexus backup status` will not show the restored backup");
        }
        Ok(())
    }

    /// Zones are backed up one after the other, so the root zone's list may differ from the manifest, which decides.
    async fn relist(&self, list: &ZoneList, zones: &[ZoneBackup]) -> Result<Vec<Arc<ListedZone>>> {
        for listed in list.all() {
            if !zones.iter().any(|backup| backup.zone.name == listed.name) {
                list.forget(&listed).await?;
            }
        }
        let mut all = Vec::new();
        for ZoneBackup { zone, .. } in zones {
            let listed = list.relist(&zone.name, |listed| {
                listed.description.clone_from(&zone.description);
                (listed.quota, listed.bucket) = (zone.quota, self.offline.bucket());
                if let Some(id) = &zone.id_in_bucket {
                    listed.id.clone_from(id);
                }
            });
            all.push(listed.await?);
        }
        Ok(all)
    }

    async fn zone(&self, drivers: Drivers, backup: &ZoneBackup) -> Result<RestoreReport> {
        let report = self.fill(&drivers, backup).await;
        let closed = drivers.close().await;
        let report = report.and_then(|report| closed.map(|()| report));
        report.map_err(|error| error.with("zone", &backup.zone.name))
    }

    async fn fill(&self, drivers: &Drivers, backup: &ZoneBackup) -> Result<RestoreReport> {
        let (stores, name) = (&drivers.stores, &backup.zone.name);
        if self.is_resumed && has_zone(&*stores.metastore).await? {
            return Ok(RestoreReport {
                zone: name.clone(),
                revision: Revision(backup.revision),
                secrets: true,
                problems: Vec::new(),
            });
        }
        if self.is_in_place && backup.zone.id_in_bucket.is_some() {
            let contents = Contents::LeftIn(Arc::clone(&stores.objects));
            let (archive, lost) = self.from.repository.archive(backup, contents)?;
            let report = backups::import(stores, name, archive).await?;
            let problems = lost.problem().into_iter().collect();
            return Ok(RestoreReport { problems, ..report });
        }
        let (archive, source) = self.scratch.archive(&self.from, backup).await?;
        let report = backups::import(stores, name, archive).await;
        source.close().await;
        report
    }
}

async fn source(config: &Config, which: &RestoreConfig) -> Result<Destination> {
    match (&which.source, zone_places::bucket_of(config)) {
        (Some(name), _) => Destination::named(name).await,
        (None, Some(bucket)) => Destination::to_read(bucket).await,
        (None, None) => Err(Error::invalid(
            "name the folder or bucket with the backups, or set `object_store` to the bucket that the lost node had",
        )),
    }
}

fn number_in(mark: &str) -> Option<u64> {
    mark.split(' ').next()?.parse().ok()
}
