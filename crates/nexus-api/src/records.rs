//! Questions in SQL, and the tables that answer them.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::json::Number;
use crate::operation::operations;

operations! { "records":
    AskSql => SqlAnswer: "sql", Post "/api/v2/sql", "Records/Sql", for_admins [Zone];
    GetSqlSchema => SqlSchema: "sql_schema", Get "/api/v2/sql/schema", "Records/Schema", for_admins [Zone];
    GetRecordsStatus => RecordsStatus:
        "records_status", Get "/api/v2/records", "Records/Status", for_admins [Zone];
    WaitForRecords => RecordsStatus:
        "wait_for_records", Get "/api/v2/records/wait", "Records/Wait", for_admins [Zone];
    RebuildRecords => RecordsStatus:
        "rebuild_records", Post "/api/v2/records/rebuild", "Records/Rebuild", for_admins, with_query [Zone];
}

/// Ask a question in SQL about files, metadata, tags, operations, versions and snapshots.
///
/// One SELECT; nothing can be changed. `sql_schema` tells the tables and whose SQL it is. The answer
/// knows of every change that was acknowledged before.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AskSql {
    /// The statement, like `select path, size from files order by size desc limit 10`.
    pub sql: String,
    /// Most rows: 1,000 unless given, and up to 100,000.
    pub limit: Option<usize>,
    /// How long it may take: 10,000 milliseconds unless given.
    pub timeout_ms: Option<u64>,
    /// Answer from the tables as they are, without waiting for the newest changes.
    #[serde(default)]
    pub stale: bool,
}

/// What a question found.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SqlAnswer {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// A value for each column in each.
    pub rows: Vec<Vec<SqlValue>>,
    /// Whether there were more rows than the limit, or than an answer holds.
    pub truncated: bool,
    /// The tables knew of every change up to this one.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

/// A value in an answer.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum SqlValue {
    /// None.
    Null,
    /// A whole number; also 1 for true and 0 for false.
    Integer(i64),
    /// Another number.
    Real(f64),
    /// Anything else. A time is like `2026-01-31 12:00:00.000000`, in UTC.
    Text(String),
}

/// The tables and columns that a question in SQL can ask about.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSqlSchema {}

/// What can be asked about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlSchema {
    /// Whose SQL questions are in: `sqlite` or `postgresql`.
    pub dialect: String,
    /// The tables.
    pub tables: Vec<SqlTable>,
}

/// A table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlTable {
    /// Its name.
    pub name: String,
    /// What its rows are.
    pub about: String,
    /// In order.
    pub columns: Vec<SqlColumn>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlColumn {
    /// Its name.
    pub name: String,
    /// `text`, `integer` or `time`.
    pub kind: String,
    /// What it means.
    pub about: String,
}

/// How far the tables for SQL have followed the zone.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRecordsStatus {}

/// Wait until the tables for SQL know of a revision.
#[serde_as]
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WaitForRecords {
    /// The newest unless given.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// How long at most: 10,000 milliseconds unless given.
    pub timeout_ms: Option<u64>,
}

/// Make the tables for SQL anew from the zone, in the background.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RebuildRecords {}

/// How far the tables have come.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RecordsStatus {
    /// `sqlite` or `postgresql`.
    pub dialect: String,
    /// `starting`, `projecting`, `rebuilding`, `standing_by` while another node writes them, or `failing`.
    pub state: String,
    /// They know of every change up to this one; none while they cannot be used.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The newest revision of the zone.
    #[serde_as(as = "Number")]
    pub newest: Revision,
    /// For how long they have been behind, in milliseconds.
    pub lag_ms: u64,
    /// Why they are failing.
    pub problem: Option<String>,
}
