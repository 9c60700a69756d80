//! The import of a zone from a backup or an archive, as a job of the root zone.
//!
//! The job's cursor is the id of the staged stores, which record their own progress.

use futures::TryStreamExt;
use nexus_api::{ImportZone, Job, RestoreReport, RestoreZone, ask};
use nexus_fs::PATH_BYTES_MAX;
use nexus_kernel::{ByteStream, Error, Result};
use nexus_service_api::Context;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::record::Record;
use super::work::Inputs;
use super::{JobHandle, Jobs, Task};
use crate::ServedZone;

/// The counter with the number of the backup, so that a resumed job does not read a newer one.
pub(crate) const BACKUP: &str = "backup";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Import {
    pub(super) zone: String,
    replace: bool,
    source: Source,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Source {
    Backup {
        destination: Option<String>,
        id: Option<u64>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        foreign: bool,
    },
    Upload,
}

pub(crate) enum ImportRequest {
    Backup(RestoreZone),
    Upload(ImportZone, ByteStream),
}

/// The link between an import and the request that started it. A resumed import has none.
#[derive(Default)]
pub(super) struct Requester {
    upload: Option<(ImportZone, ByteStream)>,
    reply: Option<oneshot::Sender<Result<RestoreReport>>>,
    report: RestoreReport,
    has_uploaded: bool,
}

impl Requester {
    /// An upload can be read only once, and a request that waits gets the error without delay.
    pub(super) fn allows_retry(&self) -> bool {
        !self.has_uploaded && self.reply.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    pub(super) fn reply(self, outcome: Result<()>) {
        if let Some(reply) = self.reply {
            _ = reply.send(outcome.map(|()| self.report));
        }
    }
}

impl Jobs {
    /// Starts an import. Its outcome is sent to `reply`, unless the zone closes first.
    pub(crate) async fn start_import(
        &self,
        root: &ServedZone,
        who: &Context,
        request: ImportRequest,
        reply: Option<oneshot::Sender<Result<RestoreReport>>>,
    ) -> Result<Job> {
        let mut inputs = Inputs::default();
        inputs.requester.reply = reply;
        let (zone, replace, source) = match request {
            ImportRequest::Backup(request) => {
                let (destination, id) = (request.destination, request.id);
                if destination
                    .as_ref()
                    .is_some_and(|url| url.len() > PATH_BYTES_MAX)
                {
                    return Err(Error::invalid("the bucket's URL is longer than 4096 bytes"));
                }
                (
                    request.name,
                    request.replace,
                    Source::Backup {
                        destination,
                        id,
                        foreign: request.foreign,
                    },
                )
            }
            ImportRequest::Upload(request, archive) => {
                inputs.requester.upload = Some((request.clone(), archive));
                (request.name, request.replace, Source::Upload)
            }
        };
        let (name, (_, zones)) = (zone.clone(), root.zones()?);
        if replace {
            zones.entries().permit_life_cycle(who).await?;
        }
        zones
            .entries()
            .replaced_by(&ask!(ImportZone { name, replace }))?;
        let task = Task::Import(Import {
            zone,
            replace,
            source,
        });
        self.start_for(root, who, task, inputs).await
    }

    /// Returns whether an unfinished import needs the staged stores with this id.
    pub(crate) fn imports_into(&self, id: &str) -> bool {
        self.registry.has_unended(|it| staged_by(it) == Some(id))
    }
}

fn staged_by(record: &Record) -> Option<&str> {
    match record.work {
        Task::Import(_) => record.cursor.as_ref()?.as_str(),
        _ => None,
    }
}

impl Import {
    #[nexus_macros::compile_once]
    pub(super) async fn run(
        &self,
        who: &Context,
        job: &JobHandle,
        requester: &mut Requester,
    ) -> Result<()> {
        let (backups, mut zones) = job.zone()?.backups(who).await?;
        let listed = zones.zones.entries().find(&self.zone);
        if listed.is_ok_and(|zone| job.cursor::<String>().as_ref() == Some(&zone.id)) {
            job.found(
                "the restore was interrupted after it had replaced the zone, which may lack its mode \
                 and its newer mounts; run `nexus zones check`",
            );
            return Ok(());
        }
        // Without a cursor, the job may come from a restored backup, and must not replace a zone unasked.
        if self.replace && job.read(|it| it.job.resumed > 0 && it.cursor.is_none()) {
            return Err(Error::conflict(
                "the import was interrupted before it began, and the zone is unchanged; start it again",
            ));
        }
        zones.job = job.clone();
        requester.report = match (&self.source, requester.upload.take()) {
            (
                Source::Backup {
                    destination,
                    id,
                    foreign,
                },
                _,
            ) => {
                let request = ask!(RestoreZone {
                    name: self.zone.clone(),
                    destination: destination.clone(),
                    id: id.or(job.read(|it| it.job.progress.get(BACKUP).copied())),
                    replace: self.replace,
                    foreign: *foreign,
                });
                backups.restore(&zones, who, request).await?
            }
            (Source::Upload, Some((request, archive))) => {
                requester.has_uploaded = true;
                zones.import(who, request, archive).await?
            }
            (Source::Upload, None) => {
                return Err(Error::conflict(
                    "the node stopped serving while a client was sending the archive, and the zone \
                     is unchanged; run `nexus zones restore` again",
                ));
            }
        };
        requester
            .report
            .problems
            .iter()
            .for_each(|it| job.found(it));
        Ok(())
    }
}

impl JobHandle {
    /// Counts the bytes of an archive, and holds them back while the job is paused.
    pub(crate) fn metered(&self, mut archive: ByteStream) -> ByteStream {
        let job = self.clone();
        Box::pin(async_stream::try_stream! {
            let mut bytes = 0;
            while let Some(piece) = job.unless_cancelled(archive.try_next()).await? {
                bytes += piece.len() as u64;
                job.count(&[("read_bytes", bytes)]);
                job.proceed().await?;
                yield piece;
            }
        })
    }

    /// Erases the stores that an import was filling when it ended.
    pub(super) async fn erase_staged(&self) {
        let id = self.read(|it| {
            staged_by(it)
                .filter(|_| !it.is_committing)
                .map(str::to_owned)
        });
        if let Some(id) = id
            && let Ok((_, zones)) = self.zone().and_then(|root| root.zones())
        {
            Box::pin(zones.abandon_staged(&id)).await;
        }
    }
}
