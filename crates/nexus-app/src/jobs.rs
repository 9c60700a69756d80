//! Jobs: long-running maintenance work in a zone, such as garbage collection and verification. This
//! module starts, lists, pauses and cancels them.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{Job, JobKind, JobState, StartJob};
use nexus_fs::{PATH_BYTES_MAX, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, Context, Entropy};
use nexus_services::records::Records;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use registry::Registry;

mod job_handle;
mod registry;
mod work;

pub(crate) use job_handle::JobHandle;
pub(crate) use registry::JobAction;
pub(crate) use work::{tables, verify};

/// The longest time that a request may wait for a job.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The jobs of a writable zone. Dropping this value stops the jobs as a crash would.
///
/// The caller of each method must have checked that the request comes from an administrator of the
/// zone.
#[derive(nexus_macros::SendSync)]
pub struct Jobs {
    registry: Arc<Registry>,
    zone: Zone,
    records: Option<Arc<Records>>,
    entropy: Arc<dyn Entropy>,
    /// The background tasks, or `None` after [`close`](Self::close).
    tasks: Mutex<Option<JoinSet<()>>>,
}

impl Jobs {
    /// Loads the stored jobs and resumes the unfinished ones.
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
        let jobs = Self {
            registry: Arc::new(Registry::open(zone.settings(), clock).await?),
            zone,
            records,
            entropy,
            tasks: Mutex::new(Some(JoinSet::new())),
        };
        for entry in jobs.registry.unended() {
            jobs.run_in_background(entry);
        }
        Ok(jobs)
    }

    /// Stops all jobs immediately. Stored jobs resume when the zone is next opened.
    pub async fn close(&self) {
        let tasks = self.tasks.lock().take();
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
    }

    pub(crate) async fn start(&self, who: &Context, request: StartJob) -> Result<Job> {
        check(&request)?;
        if request.kind == JobKind::RebuildRecords {
            work::tables(self.records.as_deref())?;
        }
        let mut job = self.new_job(who, request);
        job.background = true;
        let entry = self.registry.record(job.clone()).await?;
        self.run_in_background(entry);
        Ok(job)
    }

    /// Lists work that runs inside a request as a job, until the returned handle is dropped.
    pub(crate) fn track(
        &self,
        who: &Context,
        request: StartJob,
        closing: CancellationToken,
    ) -> JobHandle {
        let entry = self.registry.enter(self.new_job(who, request));
        JobHandle::new(Arc::clone(&self.registry), entry, closing)
    }

    /// Lists a requested rebuild as a job, until the SQL tables are usable.
    pub(crate) fn track_rebuild(&self, job_handle: JobHandle, records: Arc<Records>) {
        self.spawn(async move {
            if let Err(error) = job_handle.run(work::rebuilt(&records, &job_handle)).await {
                tracing::warn!(
                    ?error,
                    "the rebuild of the SQL tables continues, but is no longer listed as a job"
                );
            }
        });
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
        let mut job = self.registry.find(id)?.subscribe();
        let rests = job.wait_for(|job| job.state == JobState::Paused || job.state.has_ended());
        _ = tokio::time::timeout(wait, rests).await;
        Ok(job.borrow().clone())
    }

    pub(crate) async fn control(&self, id: &str, action: JobAction) -> Result<Job> {
        self.registry.control(id, action).await
    }

    /// Returns whether a job is running, in which case the zone must stay open.
    pub(crate) fn is_busy(&self) -> bool {
        let unended = self.registry.unended();
        unended
            .iter()
            .any(|entry| entry.borrow().state != JobState::Paused)
    }

    fn new_job(&self, who: &Context, request: StartJob) -> Job {
        Job {
            id: format!("{:012x}", self.entropy.id() & 0xffff_ffff_ffff),
            kind: request.kind,
            path: request.path,
            dry_run: request.dry_run,
            background: false,
            state: JobState::Running,
            started_by: who.principal.actor(),
            started: self.registry.now(),
            ended: None,
            progress: [].into(),
            problems: Vec::new(),
            error: None,
        }
    }

    /// Runs the job as the system principal, because the key that started it may no longer exist
    /// after a restart.
    fn run_in_background(&self, entry: registry::Entry) {
        let job = entry.borrow().clone();
        let span = tracing::info_span!(parent: None, "job", id = job.id, kind = job.kind.as_str());
        let (files, records) = (self.zone.session(Context::system()), self.records.clone());
        let registry = Arc::clone(&self.registry);
        let job_handle = JobHandle::new(
            Arc::clone(&registry),
            entry.clone(),
            CancellationToken::new(),
        );
        let run = async move {
            let work = Box::pin(work::all_of(&job, &files, records.as_deref(), &job_handle));
            let outcome = job_handle.unless_cancelled(work).await;
            registry.end(&entry, outcome).await;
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

fn check(request: &StartJob) -> Result<()> {
    let wrong = match (request.kind, &request.path) {
        (JobKind::SyncStore, None) => "this job needs a path: the directory of an attached store",
        (JobKind::SyncStore, Some(path)) if path.len() > PATH_BYTES_MAX => {
            "the path is longer than 4096 bytes"
        }
        (kind, Some(_)) if kind != JobKind::SyncStore => {
            "this kind of job applies to the whole zone; omit the path"
        }
        (kind, _) if request.dry_run && kind != JobKind::Gc => "only gc jobs support a dry run",
        _ => return Ok(()),
    };
    Err(Error::invalid(wrong).with("kind", request.kind.as_str()))
}
