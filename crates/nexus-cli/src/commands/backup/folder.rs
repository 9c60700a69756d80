//! Creates, checks and restores backups in a local folder, streaming the data from and to the node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use futures::lock::Mutex;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{
    BackupInfo, CutZones, GetBackupStatus, ImportZone, ListZones, RecordBackup, RestoreReport,
    ZoneCut, ZoneInCut, ZoneInfo, ask,
};
use nexus_archive::{BlobName, Progress as Archived};
use nexus_backup::{
    Contents, Repository, Source, SourceZone, ZoneBackup, check_is_local, is_url, split_encryption,
};
use nexus_client::{At, ByteStream, Client, Error, ExportOptions, Kind, Result, Timestamp};
use nexus_encryption::{KeySource, MasterKeys};
use tokio::time::timeout;

use crate::app::App;
use crate::transfer::Progress;
use crate::{report, user_files};

const WITHOUT_CUT: &str = "the zones are saved one by one, so a change across zones may be incomplete \
     in the backup; upgrade the node, or all members of the cluster";
/// How long a node that hangs can delay the pruning of a folder.
const NODE_WITHIN: Duration = Duration::from_secs(30);

/// Returns the local path that an argument names, or `None` if the argument is missing or is the
/// URL of a bucket.
pub(crate) fn local_path(argument: Option<&str>) -> Result<Option<PathBuf>> {
    let Some(path) = argument.filter(|name| !is_url(name)) else {
        return Ok(None);
    };
    let (path, _) = split_encryption(path);
    check_is_local(path)?;
    user_files::expand(Path::new(path)).map(Some)
}

/// Opens the backups in the folder that an argument names, if it names one.
pub(crate) async fn open(argument: Option<&str>, backs_up: bool) -> Result<Option<Repository>> {
    let Some((argument, path)) = argument.zip(local_path(argument)?) else {
        return Ok(None);
    };
    let masters = split_encryption(argument).1.then(master_keys).transpose()?;
    Repository::open_folder(path, masters, backs_up)
        .await
        .map(Some)
}

/// Like [`open`], for a new backup. The node hears of a failure, such as a missing key.
pub(super) async fn open_to_write(
    client: &Client,
    argument: Option<&str>,
) -> Result<Option<Repository>> {
    let opened = open(argument, true).await;
    if let (Err(error), Some(argument), Some(path)) = (&opened, argument, local_path(argument)?) {
        let option = &argument[split_encryption(argument).0.len()..];
        let name = format!("{}{option}", Repository::in_folder(path).name());
        record_failure(client, name, error.to_string()).await;
    }
    opened
}

/// Reads the keys that `NEXUS_MASTER_KEY` names. There are none unless it names a source.
#[expect(
    clippy::disallowed_methods,
    reason = "this is the command's configuration"
)]
fn master_keys() -> Result<MasterKeys> {
    let source = match KeySource::parse(&std::env::var("NEXUS_MASTER_KEY").unwrap_or_default()) {
        Some(KeySource::File(path)) => KeySource::File(user_files::expand(&path)?),
        Some(source) => source,
        None => return Ok(MasterKeys::default()),
    };
    source.read()?.parse()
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
    let source = Node {
        client,
        bar,
        cut: Mutex::default(),
    };
    let made = match Box::pin(folder.back_up(&source, now, None)).await {
        Ok(made) => folder.info(&made),
        Err(error) => {
            record_failure(client, folder.name().to_owned(), error.to_string()).await;
            return Err(error);
        }
    };
    let backup = made.clone();
    if let Err(error) = client.call(ask!(RecordBackup { backup })).await {
        let warning = format!("the backup is finished, but the node did not record it: {error}");
        bar.aside(|| report::warn(&warning));
    }
    Ok(made)
}

/// Reports a failed backup to the node, if it answers. The caller shows the failure in any case.
pub(super) async fn record_failure(client: &Client, destination: String, why: String) {
    let problems = vec![why];
    let backup = ask!(BackupInfo {
        destination,
        problems
    });
    drop(client.call(ask!(RecordBackup { backup })).await);
}

/// Keeps a copy from pruning the backups of its original. Pruning a folder needs no node, so it goes
/// ahead if none answers.
pub(super) async fn check_may_prune(app: &mut App, folder: &Repository) -> Result<()> {
    let Ok(Ok(Some(origin))) = timeout(NODE_WITHIN, origin_of_copy(app)).await else {
        return Ok(());
    };
    match folder.newest_of(origin).await {
        Err(error) if error.kind() == Kind::Conflict => Err(Error::conflict(
            "this node was restored with --copy, and the folder holds the backups of another node; \
             to prune them, connect to that node",
        )
        .with("destination", folder.name())),
        found => found.map(drop),
    }
}

async fn origin_of_copy(app: &mut App) -> Result<Option<Timestamp>> {
    let client = app.client().await?;
    if client.call(GetBackupStatus::default()).await?.is_copy != Some(true) {
        return Ok(None);
    }
    Ok(Some(client.stat("/", At::default()).await?.created))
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
    /// The stream of the latest cut. Its end tells the node that this program has gone.
    cut: Mutex<Option<BoxStream<'static, Result<ZoneCut>>>>,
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

    async fn cut(&self, request: CutZones) -> Result<ZoneCut> {
        let mut items = match self.client.stream(request).await {
            Err(error) if error.kind() == Kind::Unsupported => {
                self.bar.aside(|| report::warn(WITHOUT_CUT));
                let names = self.zones().await?.into_iter().map(|zone| zone.name);
                let zones = names.map(|name| ask!(ZoneInCut { name })).collect();
                return Ok(ask!(ZoneCut { zones }));
            }
            items => items?,
        };
        let cut = items.try_next().await?;
        *self.cut.lock().await = Some(items);
        let cut = cut.ok_or_else(|| Error::unavailable("the node is stopping; back up again"))?;
        if let [root, _, ..] = &cut.zones[..]
            && !(cut.is_deferred || cut.problem.is_some())
            && !(root.is_copied || root.cut.is_some())
        {
            self.bar.aside(|| report::warn(WITHOUT_CUT));
        }
        Ok(cut)
    }

    async fn export(&self, zone: &SourceZone, cut: Option<String>) -> Result<ByteStream> {
        self.bar.say(&format!("backing up zone {}", zone.name));
        let client = self.client.in_zone(&zone.name)?;
        client
            .export_cut(ExportOptions { secrets: true }, cut)
            .await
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
