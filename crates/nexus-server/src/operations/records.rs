//! Questions in SQL.

use nexus_api::{AskSql, GetRecordsStatus, GetSqlSchema, RebuildRecords, WaitForRecords};
use nexus_kernel::{Error, Result};
use nexus_services::records::Records;

use super::{Call, Table};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: AskSql| async move {
        let answer = records(&call)?.ask(&call.context, ask);
        call.shared.until_closing(answer).await
    });
    table.serve(|call, _: GetSqlSchema| async move { records(&call)?.schema(&call.context).await });
    table.serve(
        |call, _: GetRecordsStatus| async move { records(&call)?.status(&call.context).await },
    );
    table.serve(|call, ask: WaitForRecords| async move {
        let reached = records(&call)?.wait(&call.context, ask);
        call.shared.until_closing(reached).await
    });
    table.serve(
        |call, _: RebuildRecords| async move { records(&call)?.rebuild(&call.context).await },
    );
}

fn records(call: &Call) -> Result<&Records> {
    call.shared.services.records.as_deref().ok_or_else(|| {
        Error::unsupported(
            "this node keeps no tables for SQL; name a database in its setting `record_store`",
        )
    })
}
