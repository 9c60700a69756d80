//! Garbage collection, compaction and verification as jobs.

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use nexus_api::{GcReport, VerifyProgress};
use nexus_fs::{Checkpoint, GcProgress, Housekeeping, Session};
use nexus_kernel::{Error, Kind, Result};

use super::JobHandle;

type Reports<'a> = BoxStream<'a, Result<VerifyProgress>>;

pub(crate) async fn gc(files: &Session, dry_run: bool, job: &JobHandle) -> Result<GcReport> {
    files
        .gc_from(dry_run, job.cursor::<String>().as_deref(), job)
        .await
}

pub(super) async fn collect(job: &JobHandle) -> Result<()> {
    housekeeping(job)?.collect(job).await.map(drop)
}

pub(super) async fn compact(job: &JobHandle) -> Result<()> {
    let freed = housekeeping(job)?.compact().await?;
    job.count(&[("bytes", freed)]);
    Ok(())
}

pub(super) async fn scrub(job: &JobHandle) -> Result<()> {
    let work = housekeeping(job)?;
    to_the_end(recorded(job, |cursor| work.scrub(cursor)), job).await
}

fn housekeeping(job: &JobHandle) -> Result<Housekeeping> {
    job.zone()?.app.zone.housekeeping().ok_or_else(|| {
        Error::unsupported(
            "housekeeping is off on this node; set `housekeeping.every` to turn it on",
        )
    })
}

pub(super) async fn verify_all(files: &Session, job: &JobHandle) -> Result<()> {
    to_the_end(verify(files, job), job).await
}

async fn to_the_end(mut reports: Reports<'_>, job: &JobHandle) -> Result<()> {
    while reports.try_next().await?.is_some() {}
    damage(job.counted("problems")).map_or(Ok(()), Err)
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
        self.checkpoint(&so_far.cursor()).await
    }
}

/// Verifies the zone and streams the progress reports. The stream waits while the job is paused.
pub(crate) fn verify<'a>(files: &Session, job: &'a JobHandle) -> Reports<'a> {
    recorded(job, |cursor| files.verify_from(cursor))
}

/// Starts a verification at the job's cursor, and records its progress in the job.
fn recorded(
    job: &JobHandle,
    start: impl FnOnce(Option<&str>) -> BoxStream<'static, Result<(VerifyProgress, Option<String>)>>,
) -> Reports<'_> {
    let (cursor, mut problems): (Option<String>, u64) = job.cursor().unwrap_or_default();
    let mut reports = start(cursor.as_deref());
    let stream = async_stream::try_stream! {
        loop {
            let next = job.unless_cancelled(reports.try_next()).await;
            if next.as_ref().is_err_and(|it| it.kind() == Kind::Corrupt) {
                job.note_damage(true).await;
            }
            let next = next?;
            let Some((report, cursor)) = next else { break };
            if problems == 0 && (report.problem.is_some() || report.done) {
                job.note_damage(report.problem.is_some()).await;
            }
            if let Some(problem) = &report.problem {
                problems += 1;
                job.found(problem);
            }
            job.count(&[
                ("checked_metadata_bytes", report.checked_metadata_bytes),
                ("checked_files", report.checked_files),
                ("checked_blobs", report.checked_blobs),
                ("checked_bytes", report.checked_bytes),
                ("problems", problems),
            ]);
            if report.done {
                job.finish(damage(problems).as_ref());
            } else if cursor.is_some() {
                job.checkpoint(&(cursor, problems)).await?;
            }
            yield report;
        }
    };
    stream.boxed()
}

fn damage(problems: u64) -> Option<Error> {
    (problems > 0).then(|| {
        Error::corrupt("verification found damage; run `nexus verify` to list it")
            .with("problems", problems)
    })
}
