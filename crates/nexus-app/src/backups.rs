//! The interface between the backup operations and the node: the node implements [`Backups`], and
//! reaches the zones that it serves through [`ServedZones`].

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::{self, StreamExt, TryStreamExt};
use nexus_api::{
    BackupInfo, BackupStatus, CheckBackup, CollectGarbage, CreateBackup, CutZones, ImportZone,
    ListBackups, PruneBackups, PrunedBackups, ROOT_ZONE, RestoreReport, RestoreZone, ZoneCut, ask,
};
use nexus_archive::{BlobName, Progress};
use nexus_client::Client;
use nexus_federation::{MEMBER_CALLER_HEADER, member_caller};
use nexus_fs::{ExportOptions, Session};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_service_api::{Context, Principal};
use nexus_services::task::run_to_completion;
use nexus_services::zones::ListedZone;

use crate::ServedZone;
use crate::audit::note_wait;
use crate::jobs::{BACKUP, JobHandle};
use crate::zones::{OpenZone, Zones};

/// Creates and reads backups. The caller of each method must have checked that the request comes
/// from an administrator of the root zone.
#[async_trait]
pub trait Backups: Send + Sync + 'static {
    /// Backs up all zones.
    async fn create(&self, zones: &ServedZones, request: CreateBackup) -> Result<BackupInfo>;

    /// Lists the backups at a destination.
    async fn list(&self, request: ListBackups) -> Result<Vec<BackupInfo>>;

    /// Removes old backups.
    async fn prune(&self, zones: &ServedZones, request: PruneBackups) -> Result<PrunedBackups>;

    /// Restores a backup into a scratch folder, and verifies it.
    async fn check(&self, request: CheckBackup) -> Result<Vec<RestoreReport>>;

    /// Restores the archive of one zone into a scratch folder, and verifies it.
    async fn check_archive(&self, zone: &str, archive: ByteStream) -> Result<RestoreReport>;

    /// Restores one zone through [`ServedZones::import`].
    async fn restore(
        &self,
        zones: &ServedZones,
        who: &Context,
        request: RestoreZone,
    ) -> Result<RestoreReport>;

    /// Returns the backup status, including when the last backup was made.
    async fn status(&self) -> Result<BackupStatus>;

    /// Like [`status`](Self::status), but also contacts the node's own bucket, and lists the zones
    /// that are still in an old bucket. It opens no zone.
    async fn status_with_bucket(&self, zones: &ServedZones) -> Result<BackupStatus>;

    /// Notes that a client has begun a backup. It has failed if the result is dropped before the backup
    /// is [recorded](Self::record) or begun again.
    async fn begin(&self, _who: &Context, _destination: &str) -> Box<dyn Send + Sync> {
        Box::new(())
    }

    /// Records a backup so that the status reports it.
    async fn record(&self, who: &Context, backup: BackupInfo) -> Result<()>;

    /// Fails once this node has detected that another node took over its bucket prefix. This method
    /// needs no rights.
    async fn check_not_superseded(&self) -> Result<()>;

    /// Creates the scheduled backups. The future is dropped when the node stops serving.
    async fn run_schedule(&self, zones: &ServedZones);
}

/// Access to all zones of a running node, with the rights of the node itself.
#[derive(Clone)]
pub struct ServedZones {
    pub(crate) root: ServedZone,
    pub(crate) zones: Arc<Zones>,
    /// The job to which an import belongs.
    pub(crate) job: JobHandle,
}

impl ServedZones {
    pub(crate) fn new(root: ServedZone, zones: Arc<Zones>) -> Self {
        let job = JobHandle::default();
        Self { root, zones, job }
    }

    /// Notes which backup is being restored, so that an interrupted restore resumes with the same one.
    pub fn note_backup(&self, id: u64) {
        self.job.count(&[(BACKUP, id)]);
    }

    /// Returns the entries of all zones except the root zone, including zones that are being
    /// created or erased.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if this node no longer serves the zones.
    pub async fn listed(&self) -> Result<Vec<Arc<ListedZone>>> {
        if let Some(barrier) = &self.root.services.gate {
            barrier.pass().await?;
        }
        let listed = async { Ok(self.zones.entries().all()) };
        self.root.until_closing(listed).await
    }

    /// Exports a zone as an archive, including its secrets.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Session::export_zone`].
    pub async fn export(&self, zone: &str) -> Result<ByteStream> {
        self.export_cut(zone, None).await
    }

    /// Takes a cut over all zones. They hold their states until the second result is dropped.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if this node no longer serves the zones.
    pub async fn cut(&self, request: CutZones) -> Result<(ZoneCut, Box<dyn Send + Sync>)> {
        let (root, zones) = (self.root.clone(), Arc::clone(&self.zones));
        // A caller that goes away must not leave zones paused.
        let (cut, held) = run_to_completion(async move {
            let site = root.site()?;
            root.until_closing(async { Ok(zones.cut(&site, &request).await) })
                .await
        })
        .await?;
        // Only the root zone's leader knows which zones exist, and which are closed.
        self.listed().await?;
        Ok((cut, Box::new((held, self.root.requests.hold()))))
    }

    /// Like [`export`](Self::export), but given a [cut](Self::cut), exports the state that it holds.
    ///
    /// # Errors
    ///
    /// Also returns `Conflict` if the state is no longer held.
    pub async fn export_cut(&self, zone: &str, cut: Option<String>) -> Result<ByteStream> {
        let options = ExportOptions { secrets: true };
        if let Some(client) = self.client(zone)? {
            return client.export_cut(options, cut).await;
        }
        let (files, open_zone) = self.enter(zone).await?;
        let served = open_zone.as_ref().map_or(&self.root, |it| &it.zone);
        let state = cut.map(|cut| served.site()?.take_held_state(&cut));
        let archive = files.export_state(options, state.transpose()?).await?;
        Ok(holding(archive, open_zone))
    }

    /// Imports the archive of a zone as the zone `to`.
    pub(crate) async fn copy(&self, zone: &str, to: &str, replace: bool) -> Result<()> {
        let open_zone = self.enter(zone).await?.1;
        let source = open_zone.as_ref().map_or(&self.root, |it| &it.zone);
        let archive = holding(source.export_as(to).await?, open_zone);
        let (who, name) = (Context::system(), to.to_owned());
        let request = ask!(ImportZone { name, replace });
        self.import(&who, request, archive).await.map(drop)
    }

    /// Exports the remainder of an archive from `progress` onwards, with the given blobs.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Session::export_rest`].
    pub async fn export_rest(
        &self,
        zone: &str,
        progress: Progress,
        blobs: Vec<BlobName>,
    ) -> Result<ByteStream> {
        if let Some(client) = self.client(zone)? {
            return client
                .export_rest(&progress, stream::iter(blobs).boxed())
                .await;
        }
        let (files, open_zone) = self.enter(zone).await?;
        let rest = files.export_rest(progress, stream::iter([Ok(blobs)]).boxed());
        Ok(holding(rest.await?, open_zone))
    }

    /// Runs garbage collection in a zone.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Session::gc`].
    pub async fn gc(&self, zone: &str) -> Result<()> {
        if let Some(client) = self.client(zone)? {
            return client.call(CollectGarbage::default()).await.map(drop);
        }
        let (files, _open_zone) = self.enter(zone).await?;
        files.gc(false).await.map(drop)
    }

    /// Creates or replaces a zone from an archive. A failure leaves the zone unchanged.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the zone exists and the request does not replace it, and
    /// `Corrupt` if the archive is damaged.
    pub async fn import(
        &self,
        who: &Context,
        request: ImportZone,
        archive: ByteStream,
    ) -> Result<RestoreReport> {
        let closing = self.root.app.closing.clone().cancelled_owned();
        let archive = self.job.metered(archive).take_until(closing).boxed();
        let zones = Arc::clone(&self.zones);
        let report = zones
            .restore(
                self.root.clone(),
                who.clone(),
                request,
                archive,
                self.job.clone(),
            )
            .await?;
        // Open the zone now, so that its workflows and other background work resume without waiting
        // for a request.
        self.root.describe_zone(who, &report.zone).await?;
        Ok(report)
    }

    /// Returns a client for a zone that any member of the cluster may be serving.
    fn client(&self, zone: &str) -> Result<Option<Client>> {
        let Some(member) = self
            .root
            .services
            .member
            .as_ref()
            .filter(|_| zone != ROOT_ZONE)
        else {
            return Ok(None);
        };
        self.zones.entries().find(zone)?;
        let caller = member_caller(&Context::system());
        member
            .client(zone)?
            .with_header(MEMBER_CALLER_HEADER, &caller)
            .map(Some)
    }

    /// Opens a zone. The zone stays open, even when idle, while the `OpenZone` is held.
    async fn enter(&self, zone: &str) -> Result<(Session, Option<OpenZone>)> {
        if zone == ROOT_ZONE {
            return Ok((self.root.files(Context::system()), None));
        }
        let open_zone = self.zones.enter(&self.root, zone, None).await?;
        let open_zone = open_zone
            .ok_or_else(|| Error::not_found("there is no such zone").with("zone", zone))?;
        Ok((open_zone.zone.files(Context::system()), Some(open_zone)))
    }
}

fn holding(archive: ByteStream, open_zone: Option<OpenZone>) -> ByteStream {
    Box::pin(archive.inspect_ok(move |_| _ = &open_zone))
}

impl ServedZone {
    /// Exports this zone as an archive that can be imported as `name`. Only an archive for the zone
    /// itself has its secrets.
    pub(crate) async fn export_as(&self, name: &str) -> Result<ByteStream> {
        // An archive names the zone of the caller who exported it.
        let who = Principal {
            zone: name.to_owned(),
            ..Principal::system()
        };
        let files = self.files(Context::new(Arc::new(who)));
        let secrets = name == self.app.zone_id;
        files.export_zone(ExportOptions { secrets }).await
    }

    /// Returns the backup service and the zones. Only administrators of the root zone are allowed.
    pub(crate) async fn backups(&self, who: &Context) -> Result<(Arc<dyn Backups>, ServedZones)> {
        let (root, zones) = self.zones()?;
        zones.entries().permit(who).await.map_err(|_| {
            Error::denied(
                "only administrators of the root zone may manage backups, because a backup \
                 contains all zones; use such a key, without --zone",
            )
        })?;
        let backups = root.services.backups.clone().ok_or_else(|| {
            Error::unsupported("backups are not available on this server; use `nexus zones export`")
        })?;
        note_wait(true);
        Ok((backups, ServedZones::new(root, zones)))
    }

    /// Starts the backup schedule of a root zone. The schedule ends when the node stops serving.
    pub(crate) fn start_backups(&self) {
        let (Some(backups), Ok((root, zones))) = (self.services.backups.clone(), self.zones())
        else {
            return;
        };
        let zones = ServedZones::new(root, zones);
        self.spawn_until_closing(async move { backups.run_schedule(&zones).await });
    }
}
