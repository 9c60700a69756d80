//! Protobuf conversions for SQL queries and their results.

use nexus_api::SqlValue;
use nexus_kernel::Result;

use super::{Field, messages, requests};
use crate::v1::{self, sql_value::Value};

messages! {
    SqlAnswer = SqlAnswer { columns, rows, truncated, revision, }
    SqlSchema = SqlSchema { dialect, tables, }
    SqlTable = SqlTable { name, about, columns, }
    SqlColumn = SqlColumn { name, kind, about, }
    RecordsStatus = RecordsStatus { dialect, state, revision, newest, lag_ms, problem, }
}

requests! {
    AskSql = SqlRequest { sql, limit, timeout_ms, stale, no_mounts, cross_mounts, }
    GetSqlSchema = SqlSchemaRequest { }
    GetRecordsStatus = RecordsStatusRequest { }
    WaitForRecords = WaitForRecordsRequest { revision, timeout_ms, }
    RebuildRecords = RebuildRecordsRequest { }
}

impl Field<v1::SqlRow> for Vec<SqlValue> {
    fn give(self) -> v1::SqlRow {
        let values = self.into_iter().map(|value| v1::SqlValue {
            value: match value {
                SqlValue::Null => None,
                SqlValue::Integer(number) => Some(Value::Integer(number)),
                SqlValue::Real(number) => Some(Value::Real(number)),
                SqlValue::Text(text) => Some(Value::Text(text)),
            },
        });
        v1::SqlRow {
            values: values.collect(),
        }
    }

    fn take(row: v1::SqlRow) -> Result<Self> {
        let values = row.values.into_iter().map(|value| match value.value {
            None => SqlValue::Null,
            Some(Value::Integer(number)) => SqlValue::Integer(number),
            Some(Value::Real(number)) => SqlValue::Real(number),
            Some(Value::Text(text)) => SqlValue::Text(text),
        });
        Ok(values.collect())
    }
}
