//! Restores all zones of a backup into the data folder of a new node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{BackupInfo, RestoreReport};
use nexus_app::{ASYNC, record_damage};
use nexus_backup::{Contents, Manifest, ZoneBackup};
use nexus_fs::Stores;
use nexus_kernel::{ByteStream, Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_platform::data_folder::restoring::{
    mark_copy, set_unfinished, stores_of_copy, unfinished,
};
use nexus_service_api::{Context, Expect};
use nexus_services::identity::KeyParts;
use nexus_services::zones::{ListedZone, ZoneList};
use nexus_store_api::probe::has_rows;
use nexus_store_api::store_uri::is_same_place;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::backend::OpenStores;
use crate::backups::{Destination, Record, Scratch};
use crate::connections::{Connections, check_bucket_is_empty};
use crate::import::import_stream;
use crate::storage::{OfflineRoot, Storage, bare_parts, open_bare};

/// The number of an archive's blocks that are read ahead of the import. Most have about 1 MiB.
const BLOCKS_AHEAD: usize = 8;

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
    /// What the zones that have been restored are connected to.
    pub connections: Connections,
    /// For a copy, the stores that it has outside its data folder.
    copy: Option<String>,
    is_resumed: bool,
    from: Destination,
    manifest: Manifest,
    scratch: Scratch,
    data: PathBuf,
    /// The marker in the data folder until the restore has finished. Its first line identifies the
    /// backup, and its second the stores.
    mark: String,
}

#[compile_once]
impl Restore {
    /// Finds the backup: by default the one whose restore into `data` was interrupted, or else the newest.
    /// `stores` describes the stores to fill, without secrets. To restore a copy, also pass those that it
    /// has outside that folder.
    pub async fn find(
        storage: &Storage,
        data: &Path,
        source: Option<&str>,
        id: Option<u64>,
        stores: &str,
        copy: Option<String>,
    ) -> Result<Self> {
        let begun = unfinished(data)?;
        check_same_stores(begun.as_deref(), stores)?;
        if copy.is_some() && stores_of_copy(data)?.is_none() {
            check_bucket_is_empty(storage).await?;
        }
        let from = Destination::to_read(source, storage).await?;
        let id = id.or(begun.as_deref().and_then(number_in));
        let manifest = from.repository.find(id).await?;
        let backup = from.repository.info(&manifest);
        let kind = if copy.is_some() { " copy" } else { "" };
        let mark = format!("{} {}{kind}\n{stores}\n", backup.id, backup.created.0);
        if begun
            .as_ref()
            .is_some_and(|begun| begun.lines().next() != mark.lines().next())
        {
            return Err(Error::conflict(
                "this data folder has an unfinished restore of a different backup, or one that differs \
                 in --copy; finish that restore, or specify a new folder with --data",
            ));
        }
        from.repository.check_rows(&manifest).await?;
        let buckets = from.bucket.as_ref().zip(storage.own_bucket());
        let is_own = buckets.is_some_and(|((one, _), own)| is_same_place(one, own));
        Ok(Self {
            is_in_place: backup.metadata_only && is_own,
            connections: Connections {
                is_copy: copy.is_some(),
                ..Connections::default()
            },
            copy,
            is_resumed: begun.is_some(),
            scratch: Scratch::new(storage, None).await?,
            data: data.to_owned(),
            backup,
            from,
            manifest,
            mark,
        })
    }

    /// Refuses a used prefix for a cluster or a database, which cannot take one over.
    pub async fn check_prefix_is_unused(&self, storage: &Storage) -> Result<()> {
        // The interrupted attempt may have claimed the prefix for a database.
        let Some(uri) = storage
            .bucket
            .as_ref()
            .filter(|_| !self.is_resumed || storage.own_bucket().is_some())
        else {
            return Ok(());
        };
        let prefix = Destination::to_read(None, storage).await?;
        match prefix.check_holds_no_contents().await {
            Err(error) if error.kind() == Kind::Conflict => Err(Error::conflict(
                "a restored cluster or database needs an unused bucket prefix; set `object_store` to \
                 one, and give the old prefix as the source if it holds the backups",
            )
            .with("object_store", uri)),
            checked => checked,
        }
    }

    /// Restores all zones, the root zone first, and adds what it had to change to `notes`. The caller
    /// holds the lock of the data folder.
    pub async fn run(
        &mut self,
        storage: &Storage,
        notes: &mut Vec<String>,
    ) -> Result<Vec<RestoreReport>> {
        let zones = self.manifest.zones.clone();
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
        if let Some(stores) = &self.copy {
            mark_copy(&self.data, stores)?;
        }
        if self.is_in_place {
            self.connections
                .names
                .push(format!("the bucket prefix {}", storage.contents_store()));
        }
        set_unfinished(&self.data, Some(&self.mark))?;
        let mut reports = vec![self.zone(storage.open(None).await?, root).await?];
        let root = OfflineRoot::open(storage).await?;
        let listed = async {
            self.record(&root.parts()).await?;
            relist(
                &ZoneList::open(root.parts()).await?,
                others,
                storage,
                self.connections.is_copy,
            )
            .await
        };
        let listed = Box::pin(listed).await;
        let listed = root.close_after(listed).await?;
        for (listed, backup) in listed.iter().zip(others) {
            reports.push(
                self.zone(storage.backend.stage(listed).await?, backup)
                    .await?,
            );
            if storage.backend.capabilities().is_shared {
                notes.extend(end_async_mode(storage, listed).await?);
            }
        }
        notes.push(crate::credentials::HEADING.to_owned());
        notes.append(&mut self.connections.credentials);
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

    async fn zone(&mut self, open: OpenStores, backup: &ZoneBackup) -> Result<RestoreReport> {
        let report = async {
            let report = self.fill(&open.stores, backup).await?;
            if !report.problems.is_empty() {
                note_damage(&open.stores, &backup.zone.name).await?;
            }
            self.connections
                .add(&open.stores, &backup.zone.name)
                .await?;
            Ok(report)
        };
        let report = Box::pin(report).await;
        let report = open.close_after(report).await;
        report.map_err(|error| error.with("zone", &backup.zone.name))
    }

    async fn fill(&self, stores: &Stores, backup: &ZoneBackup) -> Result<RestoreReport> {
        let name = &backup.zone.name;
        if self.is_resumed && has_rows(&*stores.metastore).await? == Some(true) {
            // The interrupted attempt did not get to report the contents that this zone lacks.
            let contents = Contents::LeftIn(Arc::clone(&stores.objects));
            let (mut archive, lost) = self.from.repository.archive(backup, contents)?;
            while archive.try_next().await?.is_some() {}
            return Ok(RestoreReport {
                problems: lost.problem().into_iter().collect(),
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
        let report = import_stream(stores, name, read_ahead(archive)).await;
        source.close().await;
        report
    }
}

/// Reads and verifies the backup in a task of its own, while the import verifies and stores earlier
/// blocks. Dropping the stream ends the task.
fn read_ahead(mut archive: ByteStream) -> ByteStream {
    let ((sender, mut receiver), mut reading) = (mpsc::channel(BLOCKS_AHEAD), JoinSet::new());
    reading.spawn(async move {
        while let Some(block) = archive.next().await {
            if sender.send(block).await.is_err() {
                break;
            }
        }
    });
    let blocks = stream::poll_fn(move |context| {
        let _kept_running = &reading;
        receiver.poll_recv(context)
    });
    blocks.boxed()
}

/// Makes the root zone's list of zones match the manifest. The two may differ, because zones are
/// backed up one after another.
async fn relist(
    list: &ZoneList,
    zones: &[ZoneBackup],
    storage: &Storage,
    is_copy: bool,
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
            // With a holder, the site would replace the restored copy with that of the other sites.
            listed.holder = None;
            if is_copy {
                listed.voter = None;
                (listed.is_frozen, listed.is_site_removed) = (false, false);
            }
            if let Some(id) = &zone.id_in_bucket {
                listed.id.clone_from(id);
            }
        });
        all.push(listed.await?);
    }
    Ok(all)
}

/// Makes `nexus doctor` report the zone as damaged, until a verification finds it intact.
#[compile_once]
async fn note_damage(stores: &Stores, name: &str) -> Result<()> {
    let zone = open_bare(stores, name).await?;
    let KeyParts {
        settings, clock, ..
    } = bare_parts(&zone, name);
    let noted = record_damage(&*settings, clock.now()).await;
    zone.close().await.and(noted)
}

/// Makes a zone in a database strong, and says so if it was async.
#[compile_once]
async fn end_async_mode(storage: &Storage, listed: &ListedZone) -> Result<Option<String>> {
    let (open, name) = (storage.backend.open(Some(listed)).await?, &listed.name);
    let was_async = async {
        let zone = open_bare(&open.stores, name).await?;
        let was_async = zone.settings().get(ASYNC).await?.is_some();
        if was_async {
            zone.settings().put(ASYNC, None, Expect::Any).await?;
        }
        zone.close().await.map(|()| was_async)
    };
    let was_async = was_async.await;
    let note =
        format!("the zone {name} was async and is now strong, as every zone in a database is");
    Ok(open.close_after(was_async).await?.then_some(note))
}

/// A resumed restore accepts stores that hold data, so they must be those that it began to fill. The mark
/// of an earlier release names none.
fn check_same_stores(mark: Option<&str>, stores: &str) -> Result<()> {
    match mark.and_then(|mark| mark.lines().nth(1)) {
        Some(first) if first != stores => Err(Error::conflict(
            "the unfinished restore in this data folder began with other stores; repeat it with the \
             same settings, or specify a new folder with --data",
        )
        .with("settings", first)),
        _ => Ok(()),
    }
}

fn number_in(mark: &str) -> Option<u64> {
    mark.split(' ').next()?.parse().ok()
}
