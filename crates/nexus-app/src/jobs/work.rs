//! The implementation of each kind of job, with its progress counters and the points at which it
//! can pause.

use std::pin::pin;
use std::time::Duration;

use async_trait::async_trait;
use futures::{Stream, TryStreamExt};
use nexus_api::{GcReport, Job, JobKind, StoreSync, VerifyProgress};
use nexus_fs::{Checkpoint, GcProgress, Session};
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use nexus_services::records::Records;

use super::job_handle::JobHandle;

/// The interval at which a rebuild is polled. A rebuild that has a waiter no longer yields to
/// writers, so the job polls it instead of waiting.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Runs a background job from the beginning.
pub(super) async fn all_of(
    job: &Job,
    files: &Session,
    records: Option<&Records>,
    job_handle: &JobHandle,
) -> Result<()> {
    job_handle.wait_while_paused().await?;
    job_handle.begin();
    match job.kind {
        JobKind::Gc => files.gc_with(job.dry_run, job_handle).await.map(drop),
        JobKind::Verify => {
            let mut reports = pin!(verify(files, job_handle));
            let mut problems = 0;
            while let Some(report) = reports.try_next().await? {
                problems += u64::from(report.problem.is_some());
            }
            damage(problems).map_or(Ok(()), Err)
        }
        JobKind::RebuildRecords => {
            let records = tables(records)?;
            records.rebuild(files.context()).await?;
            rebuilt(records, job_handle).await
        }
        JobKind::SyncStore => {
            let path = job.path.as_deref().unwrap_or_default();
            let found = files.sync_store_with(path, job_handle).await?;
            count_names(job_handle, &found);
            Ok(())
        }
    }
}

#[async_trait]
impl Checkpoint<GcProgress> for JobHandle {
    async fn reached(&self, so_far: &GcProgress) -> Result<()> {
        let GcReport {
            rows,
            versions,
            blobs,
            bytes,
            ..
        } = so_far.report;
        self.count(&[
            ("checked_blobs", so_far.checked_blobs),
            ("rows", rows),
            ("versions", versions),
            ("blobs", blobs),
            ("bytes", bytes),
        ]);
        self.wait_while_paused().await
    }
}

#[async_trait]
impl Checkpoint<StoreSync> for JobHandle {
    async fn reached(&self, so_far: &StoreSync) -> Result<()> {
        count_names(self, so_far);
        self.wait_while_paused().await
    }
}

fn count_names(job_handle: &JobHandle, found: &StoreSync) {
    job_handle.count(&[
        ("names", found.names),
        ("added", found.added),
        ("changed", found.changed),
        ("removed", found.removed),
        ("hidden", found.hidden),
    ]);
}

/// Verifies the zone and streams the progress reports. The stream waits while the job is paused.
pub(crate) fn verify(
    files: &Session,
    job_handle: &JobHandle,
) -> impl Stream<Item = Result<VerifyProgress>> + Send {
    async_stream::try_stream! {
        let (mut reports, mut problems) = (files.verify(), 0);
        while let Some(report) = job_handle.unless_cancelled(reports.try_next()).await? {
            if let Some(problem) = &report.problem {
                problems += 1;
                job_handle.found(problem);
            }
            job_handle.count(&[
                ("checked_metadata_bytes", report.checked_metadata_bytes),
                ("checked_files", report.checked_files),
                ("checked_blobs", report.checked_blobs),
                ("checked_bytes", report.checked_bytes),
                ("problems", problems),
            ]);
            if report.done {
                job_handle.finish(damage(problems).as_ref());
            } else if report.checked_files > 0 {
                // Before the first file is checked, verification holds a metastore snapshot and
                // must not pause.
                job_handle.wait_while_paused().await?;
            }
            yield report;
        }
    }
}

fn damage(problems: u64) -> Option<Error> {
    (problems > 0).then(|| {
        Error::corrupt("verification found damage; run `nexus verify` to list it")
            .with("problems", problems)
    })
}

/// Waits until the SQL tables are usable again, even across an outage of their database.
pub(super) async fn rebuilt(records: &Records, job_handle: &JobHandle) -> Result<()> {
    let before = records.figures();
    loop {
        let status = records.status(&Context::system()).await?;
        let now = records.figures();
        job_handle.count(&[
            ("edits", now.edits - before.edits),
            ("failures", now.failures - before.failures),
        ]);
        if status.revision.is_some() {
            return Ok(());
        }
        tokio::time::sleep(LOOK_EVERY).await;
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
