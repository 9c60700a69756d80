//! Jobs: long-running work in a zone, such as garbage collection and imports. This module starts,
//! lists, pauses and cancels them, and resumes them wherever the zone is next opened.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{Job, JobState};
use nexus_fs::Zone;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Clock, Context, Entropy};
use nexus_services::records::Records;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument;

use crate::{ServedZone, WeakZone};
use owner::JobOwner;
use record::Record;
use registry::{Entry, Registry};
use work::Inputs;

mod damage;
mod housekeeping;
mod import;
mod job_handle;
pub(crate) mod maintenance;
mod owner;
mod record;
mod registry;
mod task;
mod undo;
mod work;

pub use damage::record_damage;
pub(crate) use housekeeping::Scheduler;
pub(crate) use import::{BACKUP, ImportRequest};
pub(crate) use job_handle::JobHandle;
pub(crate) use registry::JobAction;
pub(crate) use task::Task;
pub(crate) use undo::{UndoRequest, UndoTask, no_undo_job};
pub(crate) use work::{sync_store, tables};

/// The longest time that a request may wait for a job.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// How long a closing zone waits for the last checkpoints to be stored.
const SAVE_WITHIN: Duration = Duration::from_secs(1);

/// The jobs of a writable zone. Dropping this value stops the jobs as a crash would.
///
/// The caller of each method must have checked that the request comes from an administrator of the
/// zone. The exceptions are the methods for undo jobs, which anybody may start.
#[derive(nexus_macros::SendSync)]
pub struct Jobs {
    registry: Arc<Registry>,
    records: Option<Arc<Records>>,
    entropy: Arc<dyn Entropy>,
    /// The background tasks, or `None` after [`close`](Self::close).
    tasks: Mutex<Option<JoinSet<()>>>,
}

impl Jobs {
    /// Loads the stored jobs. The unfinished ones resume as soon as the zone is served.
    ///
    /// # Errors
    ///
    /// Returns an error if the zone's settings cannot be read.
    pub async fn open(
        zone: Zone,
        records: Option<Arc<Records>>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Self> {
        Ok(Self {
            registry: Arc::new(Registry::open(zone.settings(), clock).await?),
            records,
            entropy,
            tasks: Mutex::new(Some(JoinSet::new())),
        })
    }

    /// Resumes the stored jobs in the zone that serves them. Only the first call has an effect.
    pub(crate) fn serve(&self, zone: &ServedZone) {
        if self.registry.zone.get().is_some() {
            return;
        }
        let stored = self.registry.unended(|_| true);
        if self.registry.zone.set(zone.downgrade()).is_ok() {
            for entry in stored {
                self.run_in_background(entry, Inputs::default());
            }
        }
    }

    /// Stops all jobs immediately. Stored jobs resume when the zone is next opened.
    pub async fn close(&self) {
        let Some(mut tasks) = self.tasks.lock().take() else {
            return;
        };
        tasks.shutdown().await;
        for entry in self.registry.unended(is_running) {
            // A node that has lost the zone cannot write to it, and the stored cursors remain valid.
            if !matches!(
                timeout(SAVE_WITHIN, self.registry.save(&entry)).await,
                Ok(Ok(()))
            ) {
                return;
            }
        }
    }

    pub(crate) async fn start(&self, zone: &ServedZone, who: &Context, task: Task) -> Result<Job> {
        let mut inputs = Inputs::default();
        if task == Task::RebuildRecords {
            let records = tables(self.records.as_deref())?;
            records.check_is_writer()?;
            inputs.rebuilding = Some(records.rebuilding());
        }
        self.start_for(zone, who, task, inputs).await
    }

    /// Starts a job after cancelling the unfinished one for the same work, if there is one.
    pub(crate) async fn restart(&self, zone: &ServedZone, who: &Context, task: Task) -> Result<()> {
        loop {
            match self.start(zone, who, task.clone()).await {
                Err(error) if error.kind() == Kind::AlreadyExists => {}
                started => return started.map(drop),
            }
            for entry in self.registry.unended(|it| it.work.is_same_work(&task)) {
                let cancelled = self.registry.control(&entry, JobAction::Cancel).await;
                if !entry.borrow().job.state.has_ended() {
                    cancelled?;
                }
            }
        }
    }

    /// Starts a job on behalf of the node itself.
    pub(crate) async fn start_automatic(&self, task: Task) -> Result<Job> {
        let mut record = self.new_record(&Context::system(), task);
        record.job.automatic = true;
        self.store_and_run(record, Inputs::default()).await
    }

    async fn start_for(
        &self,
        zone: &ServedZone,
        who: &Context,
        task: Task,
        inputs: Inputs,
    ) -> Result<Job> {
        let mut record = self.new_record(who, task);
        record.owner = JobOwner::of(&who.principal, zone);
        self.store_and_run(record, inputs).await
    }

    async fn store_and_run(&self, mut record: Record, inputs: Inputs) -> Result<Job> {
        record.job.background = true;
        let job = record.job.clone();
        self.run_in_background(self.registry.record(record).await?, inputs);
        Ok(job)
    }

    /// Lists work that runs inside a request as a job, until the returned handle is dropped.
    pub(crate) fn track(&self, zone: &ServedZone, who: &Context, task: Task) -> JobHandle {
        let entry = self.registry.enter(self.new_record(who, task));
        JobHandle::new(Arc::clone(&self.registry), entry, zone.app.closing.clone())
    }

    pub(crate) fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        Vec::from_iter(self.registry.damage.problem())
    }

    pub(crate) fn list(&self) -> Vec<Job> {
        self.registry.list()
    }

    /// Returns a job after waiting up to `wait` for it to finish or pause.
    pub(crate) async fn get(&self, id: &str, wait: Duration) -> Result<Job> {
        if wait > WAIT_MAX {
            return Err(Error::limit(
                "a request may wait at most one minute for a job; repeat the request to \
                     wait longer",
            )
            .with("wait_ms", wait.as_millis()));
        }
        let mut record = self.registry.find(id)?.subscribe();
        _ = timeout(wait, record.wait_for(|it| !is_running(it))).await;
        Ok(record.borrow().job.clone())
    }

    pub(crate) async fn control(&self, id: &str, action: JobAction) -> Result<Job> {
        self.registry
            .control(&self.registry.find(id)?, action)
            .await
    }

    /// Returns whether a caller's job is running, which a move of the zone would interrupt.
    pub(crate) fn is_busy(&self) -> bool {
        self.registry
            .has_unended(|it| is_running(it) && !it.job.automatic)
    }

    /// Returns whether a job needs the zone to stay open, even if it is idle.
    pub(crate) fn keeps_zone_open(&self) -> bool {
        // The scheduler decides that for a scrub.
        self.registry
            .has_unended(|it| is_running(it) && it.work != Task::Scrub)
    }

    fn new_record(&self, who: &Context, task: Task) -> Record {
        let (name, kind) = task.name_and_kind();
        let (path, zone) = match &task {
            Task::SyncStore { path } => (Some(path.clone()), None),
            Task::Import(import) => (None, Some(import.zone.clone())),
            _ => (None, None),
        };
        let job = Job {
            id: format!("{:012x}", self.entropy.id() & 0xffff_ffff_ffff),
            kind,
            task: name.into(),
            path,
            zone,
            dry_run: task == Task::Gc { dry_run: true },
            background: false,
            automatic: false,
            state: JobState::Running,
            started_by: who.principal.actor(),
            started: self.registry.now(),
            ended: None,
            resumed: 0,
            progress: [].into(),
            problems: Vec::new(),
            error: None,
        };
        Record::new(job, task)
    }

    fn run_in_background(&self, entry: Entry, mut inputs: Inputs) {
        let Some(zone) = self.registry.zone.get().and_then(WeakZone::upgrade) else {
            return;
        };
        let Record { job, work, .. } = entry.borrow().clone();
        let span = tracing::info_span!(parent: None, "job", id = job.id, kind = job.task);
        let (registry, closing) = (Arc::clone(&self.registry), zone.app.closing.clone());
        let job = JobHandle::new(Arc::clone(&registry), entry.clone(), closing.clone());
        inputs.records.clone_from(&self.records);
        let run = async move {
            let work = job.unless_cancelled(work::run(&work, &job, &mut inputs));
            let outcome = closing.run_until_cancelled(work).await;
            // The closing may be the cause of an error, so the job remains unfinished.
            let Some(outcome) = outcome.filter(|it| it.is_ok() || !closing.is_cancelled()) else {
                return;
            };
            match registry.end(&entry, outcome.as_ref().err()).await {
                Ok(()) => job.erase_staged().await,
                Err(error) => tracing::warn!(
                    ?error,
                    "failed to store the outcome of a job; the job will resume when the zone is \
                     next opened"
                ),
            }
            inputs.requester.reply(outcome);
        };
        self.spawn(run.instrument(span));
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(tasks) = &mut *self.tasks.lock() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
    }
}

fn is_running(record: &Record) -> bool {
    matches!(record.job.state, JobState::Running | JobState::Pausing)
}
