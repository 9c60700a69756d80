//! Handlers for the operations that start, list, pause, resume and cancel jobs.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{CancelJob, GetJob, Job, ListJobs, PauseJob, ResumeJob, StartJob};
use nexus_kernel::{Error, Result};
use nexus_services::task::to_the_end;

use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::{Jobs, Ticket, Wish};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: StartJob| {
        to_the_end(async move { jobs(&call).await?.start(call.context(), ask).await })
    });
    table.serve(|call, _: ListJobs| async move { Ok(jobs(&call).await?.list()) });
    table.serve(|call, ask: GetJob| async move {
        let wait = Duration::from_millis(ask.wait_ms.unwrap_or(0));
        note_wait(!wait.is_zero());
        let job = jobs(&call).await?.get(&ask.id, wait);
        call.zone()?.until_closing(job).await
    });
    table.serve(|call, ask: PauseJob| steer(call, ask.id, Wish::Pause));
    table.serve(|call, ask: ResumeJob| steer(call, ask.id, Wish::Resume));
    table.serve(|call, ask: CancelJob| steer(call, ask.id, Wish::Cancel));
}

async fn steer(call: Call, id: String, wish: Wish) -> Result<Job> {
    to_the_end(async move { jobs(&call).await?.steer(&id, wish).await }).await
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
pub(super) async fn attend(call: &Call, work: StartJob) -> Result<Ticket> {
    call.files.check_administers().await?;
    let closing = call.zone()?.app.closing.clone();
    Ok(match &call.services()?.jobs {
        Some(jobs) => jobs.attend(call.context(), work, closing),
        None => Ticket::default(),
    })
}
