//! Handlers for the maintenance operations of a zone: garbage collection, verification and health.

use futures::StreamExt;
use nexus_api::{CollectGarbage, HealthProblem, ListProblems, Verify};
use nexus_dispatch::Items;
use nexus_dispatch::requests::CheckAdministrator;
use nexus_kernel::Result;

use super::Table;
use super::jobs::track;
use crate::audit::note_wait;
use crate::jobs::Task;
use crate::jobs::maintenance::{gc, verify};
use crate::local::Call;

pub(super) fn serve(table: &mut Table) {
    table.handle(|call, _: CheckAdministrator| async move { call.files.check_administers().await });
    table.serve(|call, request: CollectGarbage| async move {
        let dry_run = request.dry_run;
        let job_handle = track(&call, Task::Gc { dry_run }).await?;
        let report = job_handle
            .run(gc(&call.files, dry_run, &job_handle))
            .await?;
        if let Some(automation) = call.services()?.automation.as_ref().filter(|_| !dry_run) {
            automation.workflows.expire(&call.files).await?;
        }
        Ok(report)
    });
    table.serve(problems);
    table.stream(|call, Items(_): Items<Verify>| async move {
        let reports = async_stream::try_stream! {
            let job_handle = track(&call, Task::Verify).await?;
            for await report in verify(&call.files, &job_handle) {
                yield report?;
            }
        };
        Ok(reports.boxed())
    });
}

async fn problems(call: Call, request: ListProblems) -> Result<Vec<HealthProblem>> {
    call.files.check_administers().await?;
    let (zone, check) = (call.zone()?, request.check);
    note_wait(check);
    let Some(zones) = &zone.services.zones else {
        return Ok(zone.problems(check).await);
    };
    let gathering = async {
        Ok(match &zone.services.member {
            Some(member) => member.problems_of_all(check).await,
            None => zones.owner(zone).problems(check).await,
        })
    };
    zone.until_closing(gathering).await
}
