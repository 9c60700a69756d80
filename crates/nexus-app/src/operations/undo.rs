//! Handlers for the undo and restore operations.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{GetUndoJob, NEEDS_JOB, Restore, Undo, UndoReport};
use nexus_federation::add_sub_agents;
use nexus_kernel::Result;
use nexus_services::task::run_to_completion;

use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::{Jobs, UndoRequest, UndoTask, no_undo_job};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, mut request: Undo| {
        if let Ok(keys) = call.keys() {
            add_sub_agents(keys, &mut request);
        }
        revert(
            call,
            request.allow_job,
            UndoRequest::Undo(Box::new(request)),
        )
    });
    table.serve(|call, request: Restore| {
        revert(call, request.allow_job, UndoRequest::Restore(request))
    });
    table.serve(|call, request: GetUndoJob| async move {
        let wait = Duration::from_millis(request.wait_ms.unwrap_or(0));
        note_wait(!wait.is_zero());
        let jobs = jobs(&call).ok_or_else(no_undo_job)?;
        let job = jobs.get_undo(&call.files, &request.id, wait);
        call.zone()?.until_closing(job).await
    });
}

/// Makes the changes in one commit if they fit, and otherwise leaves them to a job.
#[nexus_macros::compile_once]
async fn revert(call: Call, allow_job: bool, request: UndoRequest) -> Result<UndoReport> {
    let Some(jobs) = jobs(&call) else {
        return request.in_one_commit(&call.files).await;
    };
    let task = UndoTask::new(call.context(), request.clone());
    // This comes first, because what a job has left to do may fit in one commit.
    let id = match jobs.unfinished_undo(&task, allow_job)? {
        Some(id) => id,
        None => {
            match request.in_one_commit(&call.files).await {
                Err(error) if allow_job && error.fact(NEEDS_JOB).is_some() => {}
                outcome => return outcome,
            }
            let start = async move { jobs.start_undo(call.zone()?, &call.files, task).await };
            run_to_completion(start).await?
        }
    };
    Ok(UndoReport {
        zone_path: "/".to_owned(),
        job: Some(id),
        ..UndoReport::default()
    })
}

fn jobs(call: &Call) -> Option<Arc<Jobs>> {
    let zone = call.zone().ok()?;
    zone.services.jobs.clone().inspect(|jobs| jobs.serve(zone))
}
