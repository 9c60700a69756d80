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

use book::Book;

mod book;
mod ticket;
mod work;

pub(crate) use book::Wish;
pub(crate) use ticket::Ticket;
pub(crate) use work::{tables, verify};

/// The longest time that a request may wait for a job.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The jobs of a writable zone. Dropping this value stops the jobs as a crash would.
///
/// The caller of each method must have checked that the request comes from an administrator of the
/// zone.
#[derive(nexus_macros::SendSync)]
pub struct Jobs {
    book: Arc<Book>,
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
            book: Arc::new(Book::open(zone.settings(), clock).await?),
            zone,
            records,
            entropy,
            tasks: Mutex::new(Some(JoinSet::new())),
        };
        for entry in jobs.book.unended() {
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

    pub(crate) async fn start(&self, who: &Context, ask: StartJob) -> Result<Job> {
        check(&ask)?;
        if ask.kind == JobKind::RebuildRecords {
            work::tables(self.records.as_deref())?;
        }
        let mut job = self.new_job(who, ask);
        job.background = true;
        let entry = self.book.record(job.clone()).await?;
        self.run_in_background(entry);
        Ok(job)
    }

    /// Lists work that runs inside a request as a job, until the returned handle is dropped.
    pub(crate) fn attend(
        &self,
        who: &Context,
        ask: StartJob,
        closing: CancellationToken,
    ) -> Ticket {
        let entry = self.book.enter(self.new_job(who, ask));
        Ticket::new(Arc::clone(&self.book), entry, closing)
    }

    /// Lists a requested rebuild as a job, until the SQL tables are usable.
    pub(crate) fn attend_rebuild(&self, ticket: Ticket, records: Arc<Records>) {
        self.spawn(async move {
            if let Err(error) = ticket.run(work::rebuilt(&records, &ticket)).await {
                tracing::warn!(
                    ?error,
                    "the rebuild of the SQL tables continues, but is no longer listed as a job"
                );
            }
        });
    }

    pub(crate) fn list(&self) -> Vec<Job> {
        self.book.list()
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
        let mut job = self.book.find(id)?.subscribe();
        let rests = job.wait_for(|job| job.state == JobState::Paused || job.state.has_ended());
        _ = tokio::time::timeout(wait, rests).await;
        Ok(job.borrow().clone())
    }

    pub(crate) async fn steer(&self, id: &str, wish: Wish) -> Result<Job> {
        self.book.steer(id, wish).await
    }

    /// Returns whether a job is running, in which case the zone must stay open.
    pub(crate) fn is_busy(&self) -> bool {
        let unended = self.book.unended();
        unended
            .iter()
            .any(|entry| entry.borrow().state != JobState::Paused)
    }

    fn new_job(&self, who: &Context, ask: StartJob) -> Job {
        Job {
            id: format!("{:012x}", self.entropy.id() & 0xffff_ffff_ffff),
            kind: ask.kind,
            path: ask.path,
            dry_run: ask.dry_run,
            background: false,
            state: JobState::Running,
            started_by: who.principal.actor(),
            started: self.book.now(),
            ended: None,
            progress: [].into(),
            problems: Vec::new(),
            error: None,
        }
    }

    /// Runs the job as the system principal, because the key that started it may no longer exist
    /// after a restart.
    fn run_in_background(&self, entry: book::Entry) {
        let job = entry.borrow().clone();
        let span = tracing::info_span!(parent: None, "job", id = job.id, kind = job.kind.as_str());
        let (files, records) = (self.zone.session(Context::system()), self.records.clone());
        let book = Arc::clone(&self.book);
        let ticket = Ticket::new(Arc::clone(&book), entry.clone(), CancellationToken::new());
        let run = async move {
            let work = Box::pin(work::all_of(&job, &files, records.as_deref(), &ticket));
            let outcome = ticket.unless_cancelled(work).await;
            book.end(&entry, outcome).await;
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

fn check(ask: &StartJob) -> Result<()> {
    let wrong = match (ask.kind, &ask.path) {
        (JobKind::SyncStore, None) => "this job needs a path: the directory of an attached store",
        (JobKind::SyncStore, Some(path)) if path.len() > PATH_BYTES_MAX => {
            "the path is longer than 4096 bytes"
        }
        (kind, Some(_)) if kind != JobKind::SyncStore => {
            "this kind of job applies to the whole zone; omit the path"
        }
        (kind, _) if ask.dry_run && kind != JobKind::Gc => "only gc jobs support a dry run",
        _ => return Ok(()),
    };
    Err(Error::invalid(wrong).with("kind", ask.kind.as_str()))
}
