//! Runs a background job from its cursor to its end, across outages.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{JobState, StoreSync};
use nexus_fs::{Checkpoint, Session, SyncCursor};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::Backoff;
use nexus_services::records::{Rebuilding, Records};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::import::Requester;
use super::record::cut;
use super::{JobHandle, Task, maintenance};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
/// A job fails once it has been retried for this long without progress.
const OUTAGE_MAX: Duration = Duration::from_secs(15 * 60);

/// What a job needs besides its stored record.
#[derive(Default)]
pub(super) struct Inputs {
    pub records: Option<Arc<Records>>,
    /// Makes SQL queries wait from the moment at which a rebuild was requested.
    pub rebuilding: Option<Rebuilding>,
    pub requester: Requester,
}

#[nexus_macros::compile_once]
pub(super) async fn run(task: &Task, job: &JobHandle, inputs: &mut Inputs) -> Result<()> {
    let mut outage = None;
    loop {
        let before = job.cursor::<Value>();
        if job.read(|it| it.job.state != JobState::Running) {
            (outage, inputs.rebuilding) = (None, None);
            job.wait_while_paused().await?;
        }
        let Err(error) = attempt(task, job, inputs).await else {
            return Ok(());
        };
        outage.take_if(|_| job.cursor() != before);
        let (since, backoff) = outage.get_or_insert((Instant::now(), BACKOFF));
        // Any change to a key ends its sessions. The next attempt finds out what rights it has now.
        let may_pass = matches!(error.kind(), Kind::Unavailable | Kind::Unauthenticated);
        let may_retry = job.may_resume() && inputs.requester.allows_retry();
        if !may_pass || !may_retry || since.elapsed() > OUTAGE_MAX {
            return Err(error);
        }
        tracing::info!(%error, "a job was interrupted; will retry");
        job.count(&[("failures", job.counted("failures") + 1)]);
        job.note(|it| it.job.error = Some(cut(&error.to_string()).to_owned()));
        _ = timeout(
            backoff.failed(),
            job.reach(|state| state == JobState::Pausing),
        )
        .await;
    }
}

#[nexus_macros::compile_once]
async fn attempt(task: &Task, job: &JobHandle, inputs: &mut Inputs) -> Result<()> {
    let (rebuilding, files) = (inputs.rebuilding.take(), &job.files().await?);
    match task {
        Task::Gc { .. } if job.is_automatic() => maintenance::collect(job).await,
        Task::Compact => maintenance::compact(job).await,
        Task::Scrub => maintenance::scrub(job).await,
        Task::Gc { dry_run } => maintenance::gc(files, *dry_run, job).await.map(drop),
        Task::Verify => maintenance::verify_all(files, job).await,
        Task::RebuildRecords => rebuild(tables(inputs.records.as_deref())?, rebuilding, job).await,
        Task::SyncStore { path } => sync_store(files, path, job).await.map(drop),
        Task::Undo(undo) => undo.run(files.context(), job).await,
        Task::Import(import) => {
            import
                .run(files.context(), job, &mut inputs.requester)
                .await
        }
    }
}

pub(crate) async fn sync_store(files: &Session, path: &str, job: &JobHandle) -> Result<StoreSync> {
    let from = job.cursor().unwrap_or_default();
    let found = files.sync_store_from(path, from, job).await?;
    count_names(job, &found);
    Ok(found)
}

#[async_trait]
impl Checkpoint<SyncCursor> for JobHandle {
    async fn reached(&self, cursor: &SyncCursor) -> Result<()> {
        count_names(self, &cursor.found);
        self.checkpoint(cursor).await
    }
}

fn count_names(job: &JobHandle, found: &StoreSync) {
    job.count(&[
        ("names", found.names),
        ("added", found.added),
        ("changed", found.changed),
        ("removed", found.removed),
        ("hidden", found.hidden),
    ]);
}

async fn rebuild(records: &Records, mut held: Option<Rebuilding>, job: &JobHandle) -> Result<()> {
    loop {
        let rebuilding = held.get_or_insert_with(|| records.rebuilding());
        let (from, before) = (job.cursor::<String>(), records.figures().edits);
        let next = rebuilding.step(from.as_deref()).await?;
        let edits = job.counted("edits") + records.figures().edits - before;
        job.count(&[("edits", edits), ("failures", job.counted("failures"))]);
        let Some(next) = next else {
            return Ok(());
        };
        // Queries must not wait for a job that is paused.
        let release = async {
            job.reach(|state| state == JobState::Paused).await;
            held = None;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            passed = job.checkpoint(&next) => passed?,
            () = release => {}
        }
    }
}

pub(crate) fn tables<T>(records: Option<T>) -> Result<T> {
    records.ok_or_else(|| {
        Error::unsupported(
            "SQL queries are not available on this node; name a database in its setting \
             `record_store`",
        )
    })
}
