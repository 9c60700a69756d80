//! `nexus zones restore`: restores one zone into a running node, from an archive or a backup.

use std::collections::BTreeSet;

use clap::Args;
use futures::TryStreamExt;
use nexus_api::time::format_rfc3339;
use nexus_api::{
    ImportZone, ListUsers, ListZones, ROOT_ZONE, ReadLog, RestoreReport, RestoreZone, StartImport,
    ask,
};
use nexus_backup::check_is_local;
use nexus_client::{At, Client, Error, Result};
use tokio_util::io::ReaderStream;

use super::{BUFFER_BYTES, open};
use crate::app::App;
use crate::commands::backup::{folder, show_reports};
use crate::commands::jobs;
use crate::format::shell_word;
use crate::io::{io_error, is_standard};
use crate::report;
use crate::transfer::Progress;

#[derive(Args, Debug)]
#[command(after_help = "\
This command needs an admin key of the root zone. Other zones are not affected. A zone that is being
replaced stays available until the restore is complete, and is unchanged if the restore fails.
The restore is a job; see `nexus jobs`. From a bucket, it resumes after a restart or a failover.

Examples:
  nexus zones restore acme --from acme.nxz                  Restore from an archive
  nexus zones restore acme --from /mnt/backups --replace    Use the newest backup in a folder
  nexus zones restore acme --from s3://my-bucket/backups --backup 12
  nexus zones restore acme --replace                        Use the node's scheduled backups")]
pub(super) struct Restore {
    /// The zone's name
    name: String,
    /// An archive (- for standard input), or a folder or bucket with backups [default: the bucket
    /// that stores the node's contents]
    #[arg(long = "from", value_name = "SOURCE")]
    source: Option<String>,
    /// The number of the backup [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    backup: Option<u64>,
    /// Replace the zone if it exists; its later changes are lost
    #[arg(long)]
    replace: bool,
    /// Replace the zone even if the backup is from another node or cluster
    #[arg(long, requires = "replace")]
    foreign: bool,
    /// Print the job instead of waiting for it; the source must be a bucket
    #[arg(long)]
    background: bool,
}

impl Restore {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        if self.background {
            let job = client.call(self.into_job()?).await?;
            return app.out.show_value(&job, |style| jobs::details(&job, style));
        }
        let bar = Progress::spinner(!app.out.is_json());
        bar.say("restoring");
        let replaces = self.replace;
        let restored = Box::pin(self.restore(&client, &bar)).await;
        bar.end();
        let restored = restored?;
        if restored.secrets {
            report::warn(match replaces {
                true => {
                    "roles and keys are as of the backup, so check them; users who left stay locked out; other keys and links that were revoked since stay revoked, unless the replaced zone was missing or could not be opened"
                }
                false => {
                    "roles, keys and links are as of the backup, including those that were revoked since, so check them; users who left this node stay locked out"
                }
            });
        } else {
            report::warn(&format!(
                "the archive has no keys or users; create a key with `nexus --zone {} \
                 keys create NAME --rights admin`",
                restored.zone
            ));
        }
        match Box::pin(handovers_to_repeat(&client, &restored)).await {
            Ok(warnings) => report::warn_all(&warnings),
            Err(error) => report::warn(&format!(
                "repeat each `nexus users offboard NAME --to USER` since the backup; the users who left could not be listed: {error}"
            )),
        }
        show_reports(app, &[restored], "restored")
    }

    fn into_job(self) -> Result<StartImport> {
        if folder::local_path(self.source.as_deref())?.is_some() {
            return Err(Error::invalid(
                "a local archive or folder is sent by this command, which must keep running; leave \
                 out --background, or restore from a bucket",
            ));
        }
        Ok(ask!(StartImport {
            name: self.name,
            destination: self.source,
            id: self.backup,
            replace: self.replace,
            foreign: self.foreign,
        }))
    }

    async fn restore(self, client: &Client, bar: &Progress) -> Result<RestoreReport> {
        let Self {
            name,
            source,
            backup: id,
            replace,
            foreign,
            ..
        } = self;
        let Some(path) = folder::local_path(source.as_deref())? else {
            let destination = source;
            return client
                .call(ask!(RestoreZone {
                    name,
                    destination,
                    id,
                    replace,
                    foreign
                }))
                .await;
        };
        if path.is_dir()
            && !is_standard(&path)
            && let Some(backups) = folder::open(source.as_deref(), false).await?
        {
            let (manifest, how) = (backups.find(id).await?, ask!(ImportZone { replace }));
            let origin = client.stat("/", At::default()).await?.created;
            let refusal = manifest
                .check_may_replace(origin)
                .err()
                .filter(|_| !foreign);
            let is_unexpected = refusal.is_some();
            if replace
                && let Some(refusal) = refusal
                && client
                    .call(ListZones::default())
                    .await?
                    .iter()
                    .any(|zone| zone.name == name)
            {
                return Err(refusal);
            }
            let restored = folder::send(client, &backups, manifest.zone(&name)?, how).await?;
            if is_unexpected {
                bar.aside(|| report::warn(&format!(
                    "this backup is from another node or cluster, whose keys for the zone now work here \
                     too; review `nexus --zone {name} keys list`"
                )));
            }
            return Ok(restored);
        }
        let archive = ReaderStream::with_capacity(open(&path).await?, BUFFER_BYTES);
        check_is_local(source.as_deref().unwrap_or_default())?;
        if id.is_some() {
            return Err(Error::invalid(
                "an archive holds one state of a zone; leave out --backup, or name a folder with backups",
            ));
        }
        let archive = archive.map_err(|error| io_error("could not read the archive", &error));
        client
            .import_zone(ask!(ImportZone { name, replace }), Box::pin(archive))
            .await
    }
}

/// Returns a warning for each user of the root zone or the restored zone who may have left since the
/// backup. A restore keeps such users out, but makes them the owners of their files again.
async fn handovers_to_repeat(client: &Client, restored: &RestoreReport) -> Result<Vec<String>> {
    // An archive is only streamed to the node, so its last commit stands in for the time of the backup.
    let last = ask!(ReadLog {
        until: Some(At::revision(restored.revision)),
        newest_first: true,
        in_parts: true,
        limit: Some(1),
    });
    let last = client
        .in_zone(&restored.zone)?
        .call(last)
        .await?
        .records
        .pop();
    let since: Option<At> = last.map(|record| format_rfc3339(record.time).into());
    let mut warnings = Vec::new();
    for zone in [ROOT_ZONE, restored.zone.as_str()] {
        for name in disabled_since(&client.in_zone(zone)?, since.clone()).await? {
            let name = shell_word(&name);
            warnings.push(format!(
                "{name} is locked out, and owns what they owned in the backup; if that was handed over \
                 since, repeat `nexus --zone {zone} users offboard {name} --to USER`"
            ));
        }
    }
    Ok(warnings)
}

/// Returns the disabled users whose accounts have changed since a point.
async fn disabled_since(client: &Client, since: Option<At>) -> Result<BTreeSet<String>> {
    let users = client.call(ListUsers::default()).await?.into_iter();
    let disabled: BTreeSet<String> = users.filter(|it| it.disabled).map(|it| it.name).collect();
    if disabled.is_empty() {
        return Ok(disabled);
    }
    let operation = Some("users".to_owned());
    let (mut request, mut changed) = (ask!(ReadLog { operation, since }), BTreeSet::new());
    loop {
        let page = client.call(request.clone()).await?;
        let rows = page.records.into_iter().flat_map(|it| it.service_rows);
        changed.extend(rows.map(|row| row.name).filter(|it| disabled.contains(it)));
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(changed);
        }
    }
}
