//! The job for an undo or a restore that does not fit in one commit. Anybody may start one, and it
//! has that caller's rights.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use nexus_api::{
    Consistency, Job, NEEDS_JOB, OnConflict, ReplicationLevel, Restore, UNDO_JOB_SESSION, Undo,
    UndoJob, UndoReport,
};
use nexus_dispatch::AnyRequest;
use nexus_fs::{Checkpoint, Session, UndoProgress};
use nexus_kernel::{Error, Kind, Result};
use nexus_proto::Wire;
use nexus_service_api::{Context, Fence};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::owner::{JobOwner, cannot_resume};
use super::work::Inputs;
use super::{JobHandle, Jobs, Task};
use crate::ServedZone;
use crate::cost::{Cost, PLAN_BYTES};

/// A longer request is kept only in memory, because a job's record is one setting.
const STORED_REQUEST_BYTES_MAX: usize = 32 << 10;

#[derive(Clone)]
pub(crate) enum UndoRequest {
    Undo(Box<Undo>),
    Restore(Restore),
}

impl UndoRequest {
    pub(crate) async fn in_one_commit(&self, files: &Session) -> Result<UndoReport> {
        let report = match self {
            Self::Undo(undo) => files.undo_request(undo).await,
            Self::Restore(restore) => files.restore_request(restore).await,
        };
        report.map(Into::into)
    }

    async fn in_parts(self, parts: Parts) -> Result<UndoReport> {
        parts.admit().await?;
        let from: UndoProgress = parts.job.cursor().unwrap_or_default();
        let report = match &self {
            Self::Undo(undo) => parts.files.undo_in_parts(undo, from, &parts).await,
            Self::Restore(restore) => parts.files.restore_in_parts(restore, from, &parts).await,
        };
        report.map(Into::into)
    }

    fn accepts_conflicts(&self) -> bool {
        match self {
            Self::Undo(undo) => undo.dry_run || undo.on_conflict != OnConflict::Abort,
            Self::Restore(restore) => restore.dry_run,
        }
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct UndoTask {
    pub(super) is_restore: bool,
    pub(super) dry_run: bool,
    pub(super) by_administrator: bool,
    /// The caller, and the id of its key.
    starter: (String, Option<String>),
    /// `None` in the stored record of a job that has ended, or whose request is too long.
    details: Option<Details>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Details {
    /// The gRPC message in hexadecimal, without `dry_run` and `allow_job`.
    request: String,
    on_behalf_of: Option<String>,
    program: Option<String>,
    request_id: Option<String>,
    fences: Vec<String>,
}

fn starter(who: &Context) -> (String, Option<String>) {
    (who.principal.actor(), who.principal.key_id.clone())
}

impl UndoTask {
    pub(crate) fn new(who: &Context, request: UndoRequest) -> Self {
        let (is_restore, dry_run, message) = match request {
            UndoRequest::Undo(mut undo) => {
                undo.allow_job = false;
                (
                    false,
                    std::mem::take(&mut undo.dry_run),
                    Wire::encode(*undo),
                )
            }
            UndoRequest::Restore(mut restore) => {
                restore.allow_job = false;
                (
                    true,
                    std::mem::take(&mut restore.dry_run),
                    Wire::encode(restore),
                )
            }
        };
        Self {
            is_restore,
            dry_run,
            by_administrator: false,
            starter: starter(who),
            details: Some(Details {
                request: hex::encode(message),
                on_behalf_of: who.on_behalf_of.as_deref().map(str::to_owned),
                program: who.program.as_deref().map(str::to_owned),
                request_id: who.request_id.as_deref().map(str::to_owned),
                fences: who.fences.iter().map(ToString::to_string).collect(),
            }),
        }
    }

    /// Returns whether one caller has asked for the same changes twice, perhaps once as a dry run.
    pub(super) fn has_request_of(&self, other: &Self) -> bool {
        let both = self.details.as_ref().zip(other.details.as_ref());
        self.is_restore == other.is_restore
            && self.starter == other.starter
            && both.is_some_and(|(one, other)| one.request == other.request)
    }

    /// Removes what may name a file from a job that has ended, so that no name outlasts an erasure.
    pub(super) fn prepare_to_store(&mut self, job: &mut Job) {
        let has_ended = job.state.has_ended();
        self.details
            .take_if(|it| has_ended || it.request.len() > STORED_REQUEST_BYTES_MAX);
        job.error = (has_ended && job.error.is_some()).then(|| {
            "the job left work to do; repeat the command to do it, or to see why".to_owned()
        });
    }

    fn request(&self, details: &Details) -> Result<UndoRequest> {
        let message = hex::decode(&details.request).map_err(|_| cannot_resume())?;
        if self.is_restore {
            let mut restore = Restore::decode(message.into())?;
            (restore.dry_run, restore.allow_job) = (self.dry_run, true);
            return Ok(UndoRequest::Restore(restore));
        }
        let mut undo = Undo::decode(message.into())?;
        (undo.dry_run, undo.allow_job) = (self.dry_run, true);
        Ok(UndoRequest::Undo(Box::new(undo)))
    }

    pub(super) async fn run(&self, owner: &Context, job: &JobHandle) -> Result<()> {
        let details = self.details.as_ref().ok_or_else(cannot_resume)?;
        let request = self.request(details)?;
        let files = job.zone()?.files(details.context(owner, job)?);
        let (tenant, accepts_conflicts) = (files.tenant(), request.accepts_conflicts());
        let parts = Parts {
            files,
            job: job.clone(),
            stored_commits: AtomicU64::new(u64::MAX),
            write: Mutex::new(None),
        };
        let work = Cost::Plan(PLAN_BYTES).charge(request.in_parts(parts).boxed());
        match tenant.scope(work).await {
            Ok(report) => conclude(job, report, accepts_conflicts),
            // The job keeps its error as text, in which no mount can translate this zone's paths.
            Err(error) if job.read(|it| matches!(it.owner, JobOwner::InMemory { .. })) => {
                Err(Error::new(error.kind(), error.message().to_owned()).because(error))
            }
            Err(error) => Err(error),
        }
    }
}

impl Details {
    fn context(&self, owner: &Context, job: &JobHandle) -> Result<Context> {
        let session = job.read(|it| format!("{UNDO_JOB_SESSION}{}", it.job.id));
        let fences = self.fences.iter().map(|fence| fence.parse::<Fence>());
        Ok(Context {
            session: Some(session.into()),
            on_behalf_of: self.on_behalf_of.as_deref().map(Arc::from),
            program: self.program.as_deref().map(Arc::from),
            request_id: self.request_id.as_deref().map(Arc::from),
            fences: fences.collect::<Result<_>>()?,
            ..owner.clone()
        })
    }
}

/// Keeps the report, and returns the outcome of the job.
fn conclude(job: &JobHandle, mut report: UndoReport, accepts_conflicts: bool) -> Result<()> {
    let commits = job.counted("commits").max(report.revisions.len() as u64);
    let conflicts = report.conflicts.len() as u64;
    if commits > 0 && job.zone()?.mode() != Consistency::Strong {
        report.replication = Some(ReplicationLevel::Local);
    }
    job.count(&[
        ("commits", commits),
        ("conflicts", conflicts),
        ("remaining", report.remaining.len() as u64),
    ]);
    job.note(|it| {
        report.job = Some(it.job.id.clone());
        it.report = Some(Arc::new(report));
    });
    match commits {
        _ if conflicts == 0 || accepts_conflicts => Ok(()),
        0 => Err(Error::conflict(
            "others have changed the same files since, so the job changed nothing; look at the \
             conflicts, then skip or force them",
        )),
        _ => Err(Error::conflict(
            "others changed some files while the job ran, so it skipped those and did the rest; look \
             at the conflicts, then leave or force them",
        )),
    }
}

/// Does between two commits what the dispatcher does between two requests, and records the progress.
struct Parts {
    files: Session,
    job: JobHandle,
    /// The number of commits in the stored progress, or `u64::MAX` before the first checkpoint.
    stored_commits: AtomicU64,
    /// Delays a change of the zone's mode until the next checkpoint.
    write: Mutex<Option<Box<dyn Send>>>,
}

impl Parts {
    async fn admit(&self) -> Result<()> {
        if self.files.may_miss_deferred_changes() {
            self.files.recall_subtrees(None).await;
        }
        let write = self
            .job
            .zone()?
            .admit_write(&AnyRequest::local(Undo::default()))?;
        *self.write.lock() = Some(Box::new(write));
        Ok(())
    }
}

#[async_trait]
impl Checkpoint<UndoProgress> for Parts {
    async fn reached(&self, so_far: &UndoProgress) -> Result<()> {
        *self.write.lock() = None;
        self.job.count(&[
            ("total", so_far.total),
            ("checked", so_far.checked),
            ("done", so_far.done),
            ("commits", so_far.commits),
        ]);
        if self.stored_commits.swap(so_far.commits, Ordering::Relaxed) != so_far.commits {
            self.job.save(so_far).await?;
        }
        self.job.checkpoint(so_far).await?;
        self.admit().await
    }
}

/// Returns the same error whether a job does not exist or is somebody else's.
pub(crate) fn no_undo_job() -> Error {
    Error::not_found(
        "your key has started no undo or restore job with this id in this zone; check the id and the path",
    )
}

impl Jobs {
    /// Returns the id of the job that is already doing this work. A caller that does not allow jobs
    /// is refused while one is making these changes.
    pub(crate) fn unfinished_undo(
        &self,
        task: &UndoTask,
        allow_job: bool,
    ) -> Result<Option<String>> {
        let dry_run = allow_job && task.dry_run;
        let same = self.registry.unended(|it| {
            it.work
                .as_undo()
                .is_some_and(|it| it.dry_run == dry_run && it.has_request_of(task))
        });
        let id = same.first().map(|it| it.borrow().job.id.clone());
        match id {
            Some(id) if !allow_job => {
                let message = "a job is already making these changes; set `allow_job` to follow it";
                Err(Error::limit(message).with(NEEDS_JOB, true).with("job", id))
            }
            id => Ok(id),
        }
    }

    /// Starts a job, and returns its id.
    pub(crate) async fn start_undo(
        &self,
        zone: &ServedZone,
        files: &Session,
        mut task: UndoTask,
    ) -> Result<String> {
        task.by_administrator = files.check_administers().await.is_ok();
        let (who, dry_run) = (files.context(), task.dry_run);
        let mut record = self.new_record(who, Task::Undo(Box::new(task)));
        record.job.dry_run = dry_run;
        record.owner = JobOwner::exactly(&who.principal, zone).await;
        match self.store_and_run(record, Inputs::default()).await {
            // The same request has arrived twice at once.
            Err(error) if error.kind() == Kind::AlreadyExists => {
                let id = error.fact("job").map(str::to_owned);
                id.ok_or(error)
            }
            started => started.map(|job| job.id),
        }
    }

    /// Like [`get`](Self::get), for the key that started an undo job or an administrator.
    pub(crate) async fn get_undo(
        &self,
        files: &Session,
        id: &str,
        wait: Duration,
    ) -> Result<UndoJob> {
        let entry = self.registry.find(id).map_err(|_| no_undo_job())?;
        let owner = entry.borrow().work.as_undo().map(|it| it.starter.clone());
        if owner.ok_or_else(no_undo_job)? != starter(files.context()) {
            files.check_administers().await.map_err(|_| no_undo_job())?;
        }
        let job = self.get(id, wait).await?;
        let (record, has_ended) = (entry.borrow(), job.state.has_ended());
        Ok(UndoJob {
            job,
            report: record.report.as_deref().filter(|_| has_ended).cloned(),
            error_kind: record
                .error_kind
                .filter(|_| has_ended)
                .map(|kind| kind.as_str().to_owned()),
        })
    }
}
