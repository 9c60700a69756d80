//! Handlers for the operations that start, list, pause, resume and cancel jobs.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    CancelJob, GetJob, Job, ListJobs, PauseJob, RestoreReport, RestoreZone, ResumeJob, StartImport,
    StartJob, ask,
};
use nexus_kernel::{Error, Result};
use nexus_services::task::run_to_completion;
use tokio::sync::oneshot;

use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::{ImportRequest, JobAction, JobHandle, Jobs, Task};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: StartJob| {
        run_to_completion(async move {
            let jobs = jobs(&call).await?;
            jobs.start(call.zone()?, call.context(), request.try_into()?)
                .await
        })
    });
    table.serve(|call, request: StartImport| {
        run_to_completion(async move {
            let (root, who) = (call.zone()?, call.context());
            root.backups(who).await?;
            let request = ImportRequest::Backup(ask!(RestoreZone {
                name: request.name,
                destination: request.destination,
                id: request.id,
                replace: request.replace,
                foreign: request.foreign,
            }));
            jobs(&call)
                .await?
                .start_import(root, who, request, None)
                .await
        })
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
    if_offered(call).await?.ok_or_else(|| {
        Error::unsupported(
            "jobs are not available on this server; call gc, verify and the other operations \
             directly",
        )
    })
}

/// Checks that the caller is an administrator, and returns the zone's jobs if the server has any.
pub(super) async fn if_offered(call: &Call) -> Result<Option<&Arc<Jobs>>> {
    call.files.check_administers().await?;
    let zone = call.zone()?;
    Ok(zone.services.jobs.as_ref().inspect(|jobs| jobs.serve(zone)))
}

/// Lists work that runs inside a request as a job, for as long as the returned handle is kept.
pub(super) async fn track(call: &Call, task: Task) -> Result<JobHandle> {
    Ok(match if_offered(call).await? {
        Some(jobs) => jobs.track(call.zone()?, call.context(), task),
        None => JobHandle::default(),
    })
}

/// Imports a zone in a background job, and waits for the outcome.
pub(super) async fn import(call: &Call, request: ImportRequest) -> Result<RestoreReport> {
    let (root, who) = (call.zone()?.clone(), call.context().clone());
    let (backups, zones) = root.backups(&who).await?;
    let Some(jobs) = if_offered(call).await?.cloned() else {
        let work = async {
            match request {
                ImportRequest::Backup(request) => backups.restore(&zones, &who, request).await,
                ImportRequest::Upload(request, archive) => {
                    zones.import(&who, request, archive).await
                }
            }
        };
        return root.until_closing(work).await;
    };
    let (reply, outcome) = oneshot::channel();
    let start = async move { jobs.start_import(&root, &who, request, Some(reply)).await };
    let job = run_to_completion(start).await?;
    outcome.await.unwrap_or_else(|_| {
        let message = "the node stopped serving before the import had finished; see whether it \
             continues with `nexus jobs show`";
        Err(Error::unavailable(message)
            .with("job", job.id)
            .outcome_unknown())
    })
}
