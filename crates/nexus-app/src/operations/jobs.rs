//! Handlers for the operations that start, list, pause, resume and cancel jobs.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{CancelJob, GetJob, Job, ListJobs, PauseJob, ResumeJob, StartJob};
use nexus_kernel::{Error, Result};
use nexus_services::task::run_to_completion;

use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::{JobAction, JobHandle, Jobs};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: StartJob| {
        run_to_completion(async move { jobs(&call).await?.start(call.context(), request).await })
    });
    table.serve(|call, _: ListJobs| async move { Ok(jobs(&call).await?.list()) });
    table.serve(|call, request: GetJob| async move {
        let wait = Duration::from_millis(request.wait_ms.unwrap_or(0));
        note_wait(!wait.is_zero());
        let job = jobs(&call).await?.get(&request.id, wait);
        call.zone()?.until_closing(job).await
    });
    table.serve(|call, request: PauseJob| control(call, request.id, JobAction::Pause));
    table.serve(|call, request: ResumeJob| control(call, request.id, JobAction::Resume));
    table.serve(|call, request: CancelJob| control(call, request.id, JobAction::Cancel));
}

async fn control(call: Call, id: String, action: JobAction) -> Result<Job> {
    run_to_completion(async move { jobs(&call).await?.control(&id, action).await }).await
}

async fn jobs(call: &Call) -> Result<&Arc<Jobs>> {
    call.files.check_administers().await?;
    call.services()?.jobs.as_ref().ok_or_else(|| {
        Error::unsupported(
            "jobs are not available on this server; call gc, verify and the other operations \
             directly",
        )
    })
}

/// Lists work that runs inside a request as a job, for as long as the returned handle is kept.
pub(super) async fn track(call: &Call, work: StartJob) -> Result<JobHandle> {
    call.files.check_administers().await?;
    let closing = call.zone()?.app.closing.clone();
    Ok(match &call.services()?.jobs {
        Some(jobs) => jobs.track(call.context(), work, closing),
        None => JobHandle::default(),
    })
}
