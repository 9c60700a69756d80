//! Creates, checks and restores backups on a running node. The node handles backups in buckets,
//! because it has their drivers and credentials. The `nexus` command handles backups in folders.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{
    BackupInfo, BackupStatus, CheckBackup, CreateBackup, ImportZone, ListBackups, PruneBackups,
    PrunedBackups, RestoreReport, RestoreZone, ZoneBucket, ask,
};
use nexus_app::{Backups, ServedZones};
use nexus_backup::Manifest;
use nexus_fs::At;
use nexus_kernel::{ByteStream, Error, Kind, Result, Timestamp};
use nexus_platform::folders::remove_folder;
use nexus_service_api::Context;
use nexus_store_api::opened::Monitor;
use nexus_store_api::store_uri::{StoreUri, is_same_place};
use tokio::sync::{Mutex, RwLock};

use crate::environment::Environment;
use crate::open_zone::OpenZone;
use crate::zones::ZoneStores;

mod destination;
mod own_bucket;
mod schedule;
mod scratch;
mod source;
mod status;

pub(crate) use destination::Destination;
pub use own_bucket::OwnBucket;
pub(crate) use scratch::Scratch;
use source::NodeSource;
pub(crate) use status::Record;
use status::Status;

/// The name of the scratch folder within the data folder.
const SCRATCH_FOLDER: &str = "scratch";

/// A node's backup settings.
#[derive(Clone)]
pub struct BackupSettings {
    /// The destination of scheduled backups. `None` if the node has no bucket or is read-only.
    pub own_bucket: Option<Arc<OwnBucket>>,
    /// The interval between scheduled backups, or `None` if they are disabled.
    pub every: Option<Duration>,
    /// How many scheduled backups are kept.
    pub keep: usize,
    /// Whether file contents are being migrated from another store, which suspends scheduled
    /// backups.
    pub is_moving: bool,
    /// The name under which this node locks a backup destination.
    pub holder: String,
}

#[derive(nexus_macros::SendSync)]
pub(crate) struct NodeBackups {
    host: Arc<ZoneStores>,
    settings: BackupSettings,
    root_stores: Monitor,
    /// When the root zone was created.
    origin: Timestamp,
    pub(crate) status: Arc<Status>,
    /// The parent of temporary folders. `None` on an in-memory node.
    scratch: Option<PathBuf>,
    /// Held during a backup or prune. It holds the manifest of the last backup that this process
    /// wrote to the node's own bucket.
    writing: Mutex<Option<Manifest>>,
    /// Read-locked by restores and checks, so that their backup is not pruned.
    reading: RwLock<()>,
}

impl NodeBackups {
    pub(crate) async fn open(host: Arc<ZoneStores>, root: &OpenZone) -> Result<Self> {
        let Environment {
            storage, backups, ..
        } = &host.environment;
        let scratch = storage.data.as_ref().map(|data| data.join(SCRATCH_FOLDER));
        if let Some(left) = &scratch {
            remove_folder(left).await?;
        }
        let files = root.zone.session(Context::system());
        let backups = Self {
            settings: backups.clone(),
            root_stores: root.monitor(),
            origin: files.stat("/", At::Latest).await?.created,
            status: Status::open(
                Record::open(&*root.parts.settings)?,
                Arc::clone(&host.environment.zone.clock),
            )
            .await?,
            scratch,
            writing: Mutex::default(),
            reading: RwLock::default(),
            host,
        };
        // A failover must not wait for the bucket, so a member reads it when its schedule starts.
        if let Some(own) = &backups.settings.own_bucket
            && !own.is_shared()
        {
            backups.note_newest(own).await;
        }
        Ok(backups)
    }

    async fn note_newest(&self, own: &OwnBucket) {
        match own.newest(self.origin).await {
            Ok(Some(newest)) => self.status.note(newest),
            Ok(None) => {}
            Err(error) => self
                .status
                .note_failure(&own.uri.to_string(), &error.to_string()),
        }
    }

    /// Returns the node's own bucket, if the request names it or names no destination.
    fn own_if_named(&self, named: Option<&str>) -> Option<&Arc<OwnBucket>> {
        let is_own = |own: &&Arc<OwnBucket>| {
            // A request for encryption must not lead to a plain bucket.
            let fits = |uri: StoreUri| {
                is_same_place(&uri, &own.uri) && (own.uri.is_encrypted() || !uri.is_encrypted())
            };
            named.is_none_or(|url| url.parse().is_ok_and(fits))
        };
        self.settings.own_bucket.as_ref().filter(is_own)
    }

    async fn destination(&self, named: Option<&str>) -> Result<Destination> {
        match (self.own_if_named(named), named) {
            (Some(own), _) => own.destination().await.cloned(),
            (None, Some(url)) => Destination::requested(url, &self.host.environment).await,
            (None, None) => Err(Error::invalid(
                "this node does not store file contents in a bucket, so backups have no \
                 default destination; specify a folder or a bucket",
            )),
        }
    }

    async fn scratch(&self) -> Result<Scratch> {
        Scratch::new(&self.host.environment.storage, self.scratch.as_deref()).await
    }

    fn now(&self) -> Timestamp {
        self.host.environment.zone.clock.now()
    }

    async fn back_up_to_own(&self, own: &OwnBucket, zones: &ServedZones) -> Result<BackupInfo> {
        let made = self.write_to_own(own, zones, true).await;
        self.status.end_own(&own.uri.to_string(), &made).await;
        made
    }

    async fn write_to(&self, named: Option<&str>, zones: &ServedZones) -> Result<BackupInfo> {
        let destination = self.destination(named).await?;
        destination.check_holds_no_contents().await?;
        destination.check_states_encryption(&self.host.environment.storage)?;
        let (repository, source) = (destination.repository, NodeSource::new(self, zones, None));
        let _writing = self.writing.lock().await;
        Ok(repository.info(&repository.back_up(&source, self.now(), None).await?))
    }

    async fn write_to_own(
        &self,
        own: &OwnBucket,
        zones: &ServedZones,
        skips_unchanged: bool,
    ) -> Result<BackupInfo> {
        if self.settings.is_moving {
            return Err(Error::conflict(
                "metadata cannot be backed up while `object_store_from` is set; remove \
                 that setting once all file contents have moved",
            ));
        }
        let mut last = self.writing.lock().await;
        if let Err(error) = self.root_stores.check_owner().await {
            // Check the other zones as well, so that they also detect the takeover and refuse
            // changes.
            if error.kind() == Kind::Conflict {
                for stores in self.host.monitors().await {
                    drop(stores.check_owner().await);
                }
            }
            return Err(error);
        }
        let _changing = own.begin_change();
        let repository = &own.destination().await?.repository;
        let source = NodeSource::new(self, zones, Some(own));
        let made = repository.back_up(
            &source,
            self.now(),
            last.as_ref().filter(|_| skips_unchanged),
        );
        let made = Box::pin(made).await?;
        Ok(repository.info(last.insert(made)))
    }

    /// Prunes old backups. Returns `None` if a restore or check is reading a backup.
    async fn prune_unless_read(
        &self,
        zones: &ServedZones,
        named: Option<&str>,
        keep: usize,
    ) -> Result<Option<PrunedBackups>> {
        let destination = self.destination(named).await?;
        let _writing = self.writing.lock().await;
        let Ok(_unread) = self.reading.try_write() else {
            return Ok(None);
        };
        let pruned = match self.own_if_named(named) {
            Some(own) => {
                self.root_stores.check_owner().await?;
                let listed = zones.listed().await?;
                Box::pin(own.prune(keep, &listed, self.origin)).await?
            }
            None => {
                destination.check_holds_no_contents().await?;
                if self.host.environment.is_copy() {
                    // This refuses the destination of the original node.
                    destination.repository.newest_of(self.origin).await?;
                }
                Box::pin(destination.repository.prune(keep)).await?
            }
        };
        Ok(Some(pruned))
    }
}

#[async_trait]
impl Backups for NodeBackups {
    async fn create(&self, zones: &ServedZones, ask: CreateBackup) -> Result<BackupInfo> {
        let named = ask.destination.as_deref();
        let own = self.own_if_named(named);
        if let Some(own) = own.filter(|own| !own.is_shared()) {
            return self.back_up_to_own(own, zones).await;
        }
        // Only a valid URL can be shown without its secrets.
        let Some(uri) = own
            .map(|own| own.uri.clone())
            .or_else(|| named?.parse().ok())
        else {
            return self.write_to(named, zones).await;
        };
        let (who, destination) = (Context::system(), uri.to_string());
        let _attempt = self.begin(&who, &destination).await;
        let made = match own {
            // Copied contents are looked for again, so that removing a damaged one repairs it.
            Some(own) => self.write_to_own(own, zones, false).await,
            None => self.write_to(named, zones).await,
        };
        let outcome = match &made {
            Ok(backup) => backup.clone(),
            Err(error) => BackupInfo {
                destination,
                problems: vec![error.to_string()],
                ..BackupInfo::default()
            },
        };
        if let Err(error) = self.record(&who, outcome).await {
            tracing::warn!(%error, "the outcome of a backup could not be recorded");
        }
        made
    }

    async fn begin(&self, who: &Context, destination: &str) -> Box<dyn Send + Sync> {
        Box::new(self.status.begin(who, destination).await)
    }

    async fn list(&self, ask: ListBackups) -> Result<Vec<BackupInfo>> {
        let destination = self.destination(ask.destination.as_deref()).await?;
        destination.repository.list().await
    }

    async fn prune(&self, zones: &ServedZones, ask: PruneBackups) -> Result<PrunedBackups> {
        let keep = ask.keep.ok_or_else(|| {
            Error::invalid("`keep` is required; set it to the number of backups to retain")
        })?;
        let pruned = self.prune_unless_read(zones, ask.destination.as_deref(), keep as usize);
        pruned.await?.ok_or_else(|| {
            Error::conflict("a backup is being restored or checked; prune after that has finished")
        })
    }

    async fn check(&self, ask: CheckBackup) -> Result<Vec<RestoreReport>> {
        let _reading = self.reading.read().await;
        let destination = self.destination(ask.destination.as_deref()).await?;
        let manifest = destination.repository.find(ask.id).await?;
        self.scratch().await?.check(&destination, &manifest).await
    }

    async fn check_archive(&self, zone: &str, archive: ByteStream) -> Result<RestoreReport> {
        let scratch = self.scratch().await?;
        scratch.check_archive(zone, archive, None).await
    }

    async fn restore(
        &self,
        zones: &ServedZones,
        who: &Context,
        ask: RestoreZone,
    ) -> Result<RestoreReport> {
        let _reading = self.reading.read().await;
        let destination = self.destination(ask.destination.as_deref()).await?;
        let manifest = destination.repository.find(ask.id).await?;
        let backup = manifest.zone(&ask.name)?;
        let listed = zones.listed().await?;
        if !ask.foreign && listed.iter().any(|it| it.name == ask.name && !it.destroyed) {
            manifest.check_may_replace(self.origin)?;
        } else if !ask.foreign && manifest.check_may_replace(self.origin).is_err() {
            tracing::warn!(
                zone = ask.name,
                "the backup is from another node or cluster, whose keys for the zone will work here too; review them"
            );
        }
        zones.note_backup(destination.repository.info(&manifest).id);
        let import = ask!(ImportZone {
            name: ask.name,
            replace: ask.replace,
            description: backup.zone.description.clone(),
            quota: backup.zone.quota,
            storage_quota: backup.zone.storage_quota,
        });
        let scratch = self.scratch().await?;
        let (archive, source) = scratch.archive(&destination, backup).await?;
        let report = zones.import(who, import, archive).await;
        source.close().await;
        report
    }

    async fn status(&self) -> Result<BackupStatus> {
        let every = self.settings.own_bucket.as_ref().and(self.settings.every);
        Ok(BackupStatus {
            is_copy: Some(self.host.environment.is_copy()),
            ..self.status.report(every)
        })
    }

    async fn status_with_bucket(&self, zones: &ServedZones) -> Result<BackupStatus> {
        let storage = &self.host.environment.storage;
        let mut status = self.status().await?;
        status.bucket_problem = self.host.probe.bucket_failure(storage).await;
        let own = storage.own_bucket();
        for zone in zones.listed().await? {
            let Some(url) = zone.bucket.as_ref().filter(|_| !zone.destroyed) else {
                continue;
            };
            let bucket = url.parse::<StoreUri>().map_err(|why| {
                Error::corrupt(
                    "a zone's recorded bucket URL is invalid; restore the node from a backup",
                )
                .with("zone", &zone.name)
                .with("why", why)
            })?;
            if own.is_none_or(|own| !is_same_place(own, &bucket)) {
                status.zones_in_old_buckets.push(ZoneBucket {
                    zone: zone.name.clone(),
                    bucket: bucket.to_string(),
                });
            }
        }
        Ok(status)
    }

    async fn record(&self, who: &Context, mut backup: BackupInfo) -> Result<()> {
        // A client whose clock is ahead must not hide later backups.
        backup.created = backup.created.min(self.now());
        self.status.end(who, backup).await
    }

    async fn check_not_superseded(&self) -> Result<()> {
        self.root_stores.check_not_superseded().await
    }

    async fn run_schedule(&self, zones: &ServedZones) {
        if let (Some(own), Some(every)) = (&self.settings.own_bucket, self.settings.every) {
            if own.is_shared() {
                self.note_newest(own).await;
            }
            schedule::run(self, own, zones, every).await;
        }
    }
}
