//! Handlers for SQL queries, and for the status and rebuild of the SQL tables.

use nexus_api::{
    AskSql, GetRecordsStatus, GetSqlSchema, JobKind, RebuildRecords, StartJob, WaitForRecords, ask,
};
use nexus_kernel::Result;
use nexus_services::records::Records;

use super::jobs::track;
use super::{Call, Table};
use crate::audit::note_wait;
use crate::jobs::tables;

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
    table.serve(|call, _: RebuildRecords| async move {
        let records = tables(call.services()?.records.clone())?;
        let job_handle = track(
            &call,
            ask!(StartJob {
                kind: JobKind::RebuildRecords
            }),
        )
        .await?;
        let status = records.rebuild(call.context()).await?;
        if let Some(jobs) = &call.services()?.jobs {
            jobs.track_rebuild(job_handle, records);
        }
        Ok(status)
    });
}

fn records(call: &Call) -> Result<&Records> {
    tables(call.services()?.records.as_deref())
}
