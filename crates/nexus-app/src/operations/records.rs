//! Handlers for SQL queries, and for the status and rebuild of the SQL tables.

use nexus_api::{AskSql, GetRecordsStatus, GetSqlSchema, RebuildRecords, WaitForRecords};
use nexus_kernel::Result;
use nexus_services::records::Records;
use nexus_services::task::run_to_completion;

use super::jobs::if_offered;
use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::{Task, tables};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: AskSql| async move {
        let answer = records(&call)?.ask(call.context(), request);
        call.zone()?.until_closing(answer).await
    });
    table
        .serve(|call, _: GetSqlSchema| async move { records(&call)?.schema(call.context()).await });
    table.serve(
        |call, _: GetRecordsStatus| async move { records(&call)?.status(call.context()).await },
    );
    table.serve(|call, request: WaitForRecords| async move {
        note_wait(true);
        let reached = records(&call)?.wait(call.context(), request);
        call.zone()?.until_closing(reached).await
    });
    table.serve(|call, _: RebuildRecords| {
        run_to_completion(async move {
            let (records, who) = (records(&call)?, call.context());
            let Some(jobs) = if_offered(&call).await? else {
                return records.rebuild(who).await;
            };
            jobs.restart(call.zone()?, who, Task::RebuildRecords)
                .await?;
            records.status(who).await
        })
    });
}

fn records(call: &Call) -> Result<&Records> {
    tables(call.services()?.records.as_deref())
}
