//! Creates, checks and restores backups in a local folder, streaming the data from and to the node.

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use nexus_api::{BackupInfo, ImportZone, ListZones, RecordBackup, RestoreReport, ZoneInfo, ask};
use nexus_archive::{BlobName, Progress as Archived};
use nexus_backup::{Contents, Repository, Source, SourceZone, ZoneBackup, check_is_local, is_url};
use nexus_client::{At, ByteStream, Client, Error, ExportOptions, Kind, Result, Timestamp};

use crate::transfer::Progress;
use crate::{report, user_files};

/// Returns the local path that an argument names, or `None` if the argument is missing or is the
/// URL of a bucket.
pub(crate) fn local_path(argument: Option<&str>) -> Result<Option<PathBuf>> {
    let Some(path) = argument.filter(|name| !is_url(name)) else {
        return Ok(None);
    };
    check_is_local(path)?;
    user_files::expand(Path::new(path)).map(Some)
}

pub(super) async fn back_up(
    client: &Client,
    folder: &Repository,
    bar: &Progress,
) -> Result<BackupInfo> {
    let now = client.whoami().await?.now.ok_or_else(|| {
        Error::unsupported(
            "this node is too old for backups; upgrade it, or use `nexus zones export`",
        )
    })?;
    let source = Node { client, bar };
    let made = folder.info(&Box::pin(folder.back_up(&source, now, None)).await?);
    let backup = made.clone();
    if let Err(error) = client.call(ask!(RecordBackup { backup })).await {
        let warning = format!("the backup is finished, but the node did not record it: {error}");
        bar.aside(|| report::warn(&warning));
    }
    Ok(made)
}

pub(super) async fn check(
    client: &Client,
    folder: &Repository,
    id: Option<u64>,
) -> Result<Vec<RestoreReport>> {
    let mut reports = Vec::new();
    for backup in &folder.find(id).await?.zones {
        let checked = send(client, folder, backup, ask!(ImportZone { check: true }));
        reports.push(match checked.await {
            Err(error) if error.kind() == Kind::Corrupt => RestoreReport {
                zone: backup.zone.name.clone(),
                problems: vec![error.to_string()],
                ..RestoreReport::default()
            },
            report => report?,
        });
    }
    Ok(reports)
}

/// Sends one zone of a backup to the node.
pub(crate) async fn send(
    client: &Client,
    folder: &Repository,
    backup: &ZoneBackup,
    mut how: ImportZone,
) -> Result<RestoreReport> {
    let zone = backup.zone.clone();
    (how.name, how.description, how.quota) = (zone.name, zone.description, zone.quota);
    how.storage_quota = zone.storage_quota;
    let (archive, _) = folder.archive(backup, Contents::Stored)?;
    Box::pin(client.import_zone(how, archive)).await
}

struct Node<'a> {
    client: &'a Client,
    bar: &'a Progress,
}

#[async_trait]
impl Source for Node<'_> {
    async fn origin(&self) -> Result<Timestamp> {
        Ok(self.client.stat("/", At::default()).await?.created)
    }

    async fn zones(&self) -> Result<Vec<SourceZone>> {
        let others = self.client.call(ListZones::default()).await?.into_iter();
        let others = others.map(|zone: ZoneInfo| SourceZone {
            name: zone.name,
            description: zone.description,
            quota: zone.quota,
            storage_quota: zone.storage_quota,
            id_in_bucket: None,
        });
        Ok([SourceZone::root()].into_iter().chain(others).collect())
    }

    async fn export(&self, zone: &SourceZone) -> Result<ByteStream> {
        self.bar.say(&format!("backing up zone {}", zone.name));
        let client = self.client.in_zone(&zone.name)?;
        client.export_zone(ExportOptions { secrets: true }).await
    }

    async fn export_rest(
        &self,
        zone: &SourceZone,
        progress: Archived,
        blobs: Vec<BlobName>,
    ) -> Result<ByteStream> {
        let (client, blobs) = (
            self.client.in_zone(&zone.name)?,
            stream::iter(blobs).boxed(),
        );
        client.export_rest(&progress, blobs).await
    }
}
