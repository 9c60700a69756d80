//! What the backup operations need of the node, and what the node needs of the zones that are served.

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::{self, StreamExt, TryStreamExt};
use nexus_api::{
    BackupInfo, BackupStatus, CheckBackup, CreateBackup, ImportZone, ListBackups, PruneBackups,
    PrunedBackups, ROOT_ZONE, RestoreReport, RestoreZone,
};
use nexus_archive::{BlobName, Progress};
use nexus_fs::{ExportOptions, Session};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_service_api::Context;
use nexus_services::zones::ListedZone;

use crate::ServedZone;
use crate::audit::note_wait;
use crate::zones::{OpenZone, Zones};

/// Makes and reads backups. The caller of each method has checked that an administrator of the root zone asks.
#[async_trait]
pub trait Backups: Send + Sync + 'static {
    /// Backs up all zones.
    async fn create(&self, zones: &ServedZones, ask: CreateBackup) -> Result<BackupInfo>;

    /// Lists the backups of a destination.
    async fn list(&self, ask: ListBackups) -> Result<Vec<BackupInfo>>;

    /// Removes old backups.
    async fn prune(&self, zones: &ServedZones, ask: PruneBackups) -> Result<PrunedBackups>;

    /// Restores a backup into a scratch folder, and verifies it.
    async fn check(&self, ask: CheckBackup) -> Result<Vec<RestoreReport>>;

    /// Does the same with the archive of one zone.
    async fn check_archive(&self, zone: &str, archive: ByteStream) -> Result<RestoreReport>;

    /// Restores one zone through [`ServedZones::import`].
    async fn restore(
        &self,
        zones: &ServedZones,
        who: &Context,
        ask: RestoreZone,
    ) -> Result<RestoreReport>;

    /// When the last backup was made.
    async fn status(&self) -> Result<BackupStatus>;

    /// Remembers a backup for the status.
    async fn record(&self, who: &Context, backup: BackupInfo) -> Result<()>;

    /// Fails once this node has found that another took its bucket prefix over. Anybody may ask this.
    async fn check_not_superseded(&self) -> Result<()>;

    /// Makes the scheduled backups. It is dropped when serving ends.
    async fn run_schedule(&self, zones: &ServedZones);
}

/// All zones of a running node, with the rights of the node itself.
#[derive(Clone)]
pub struct ServedZones {
    root: ServedZone,
    zones: Arc<Zones>,
}

impl ServedZones {
    /// The entries of all zones beside the root zone, including those that are being made or erased.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this node no longer serves them.
    pub async fn listed(&self) -> Result<Vec<Arc<ListedZone>>> {
        if let Some(gate) = &self.root.services.gate {
            gate.pass().await?;
        }
        let listed = async { Ok(self.zones.entries().all()) };
        self.root.until_closing(listed).await
    }

    /// The archive of a zone, with its secrets.
    ///
    /// # Errors
    ///
    /// As [`Session::export_zone`].
    pub async fn export(&self, zone: &str) -> Result<ByteStream> {
        let (files, open_zone) = self.enter(zone).await?;
        let archive = files.export_zone(ExportOptions { secrets: true }).await?;
        Ok(holding(archive, open_zone))
    }

    /// The rest of an archive, with these blobs.
    ///
    /// # Errors
    ///
    /// As [`Session::export_rest`].
    pub async fn export_rest(
        &self,
        zone: &str,
        progress: Progress,
        blobs: Vec<BlobName>,
    ) -> Result<ByteStream> {
        let (files, open_zone) = self.enter(zone).await?;
        let rest = files.export_rest(progress, stream::iter([Ok(blobs)]).boxed());
        Ok(holding(rest.await?, open_zone))
    }

    /// Collects the garbage of a zone.
    ///
    /// # Errors
    ///
    /// As [`Session::gc`].
    pub async fn gc(&self, zone: &str) -> Result<()> {
        let (files, _open_zone) = self.enter(zone).await?;
        files.gc(false).await.map(drop)
    }

    /// Makes a zone from an archive, or replaces one. A failure leaves the zone as it was.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` for a zone that is not to be replaced, `Corrupt` for a damaged archive.
    pub async fn import(
        &self,
        who: &Context,
        ask: ImportZone,
        archive: ByteStream,
    ) -> Result<RestoreReport> {
        let closing = self.root.app.closing.clone().cancelled_owned();
        let archive = archive.take_until(closing).boxed();
        let zones = Arc::clone(&self.zones);
        let report = zones
            .restore(self.root.clone(), who.clone(), ask, archive)
            .await?;
        // Its workflows and other background work resume without a first request.
        self.enter(&report.zone).await?;
        Ok(report)
    }

    /// An idle zone stays open while its `OpenZone` is held.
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
    /// Refuses everybody but the administrators of the root zone.
    pub(crate) async fn backups(&self, who: &Context) -> Result<(Arc<dyn Backups>, ServedZones)> {
        let (root, zones) = self.zones()?;
        zones.entries().permit(who).await.map_err(|_| {
            Error::denied("backups hold all zones, so only administrators of the root zone manage them; use such a key, without --zone")
        })?;
        let backups = root.services.backups.clone().ok_or_else(|| {
            Error::unsupported("this server makes no backups; use `nexus zone export`")
        })?;
        note_wait(true);
        Ok((backups, ServedZones { root, zones }))
    }

    /// Of a root zone. The schedule ends when serving does.
    pub(crate) fn start_backups(&self) {
        let (Some(backups), Ok((root, zones))) = (self.services.backups.clone(), self.zones())
        else {
            return;
        };
        let closing = self.app.closing.clone();
        tokio::spawn(async move {
            let zones = ServedZones { root, zones };
            closing
                .run_until_cancelled(backups.run_schedule(&zones))
                .await;
        });
    }
}
