//! Requests that run SQL queries, and that manage the SQL tables derived from a zone.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::json::Number;
use crate::operation::operations;

operations! { "records":
    AskSql => SqlAnswer: "sql", Post "/api/v2/sql", "Records/Sql", for_admins [Zone; Follows];
    GetSqlSchema => SqlSchema: "sql_schema", Get "/api/v2/sql/schema", "Records/Schema", for_admins [Zone; Stays];
    GetRecordsStatus => RecordsStatus:
        "records_status", Get "/api/v2/records", "Records/Status", for_admins [Zone; Stays];
    WaitForRecords => RecordsStatus:
        "wait_for_records", Get "/api/v2/records/wait", "Records/Wait", for_admins [Zone; Stays];
    RebuildRecords => RecordsStatus:
        "rebuild_records", Post "/api/v2/records/rebuild", "Records/Rebuild", for_admins, with_query [Zone; Stays];
}

/// Run a SQL query over files, metadata, tags, operations, versions and snapshots.
///
/// The query must be a single SELECT, and cannot change anything. `sql_schema` returns the tables
/// and the SQL dialect. The result reflects every change that was acknowledged before the request.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AskSql {
    /// The statement, such as `select path, size from files order by size desc limit 10`.
    pub sql: String,
    /// The maximum number of rows to return. Defaults to 1,000; at most 100,000.
    pub limit: Option<usize>,
    /// The timeout in milliseconds. Defaults to 10,000.
    pub timeout_ms: Option<u64>,
    /// Query the tables as they are, without waiting for them to include the latest changes.
    #[serde(default)]
    pub stale: bool,
    /// Query only this zone's own rows, which is faster, and leave out all mounted zones.
    #[serde(default)]
    pub no_mounts: bool,
    /// Also include the cluster's mounted zones that are not subzones, even if the query names no path in
    /// them. This needs an administrator of the root zone.
    #[serde(default)]
    pub cross_mounts: bool,
    /// The rows of mounted zones, by table. The node adds them, and no protocol carries them.
    #[doc(hidden)]
    #[serde(skip)]
    pub mounted_rows: Vec<(&'static str, Vec<Vec<SqlValue>>)>,
}

/// The result of a SQL query.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SqlAnswer {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The rows, each with one value per column.
    pub rows: Vec<Vec<SqlValue>>,
    /// Whether rows were omitted because of the row limit or the maximum response size.
    pub truncated: bool,
    /// The revision up to which the tables included all changes.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

/// A value in the result of a SQL query.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum SqlValue {
    /// SQL `NULL`.
    Null,
    /// An integer. Booleans are returned as 1 and 0.
    Integer(i64),
    /// A floating-point number.
    Real(f64),
    /// Any other value, as text. Times are in UTC, formatted as `2026-01-31 12:00:00.000000`.
    Text(String),
}

/// List the tables and columns that SQL queries can use.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSqlSchema {}

/// The schema that SQL queries can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlSchema {
    /// The SQL dialect: `sqlite` or `postgresql`.
    pub dialect: String,
    /// The tables.
    pub tables: Vec<SqlTable>,
}

/// A table that SQL queries can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlTable {
    /// The name of the table.
    pub name: String,
    /// A description of what each row represents.
    pub about: String,
    /// The columns, in order.
    pub columns: Vec<SqlColumn>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SqlColumn {
    /// The name of the column.
    pub name: String,
    /// The type of the column: `text`, `integer` or `time`.
    pub kind: String,
    /// A description of the column.
    pub about: String,
}

/// Show how up to date the SQL tables are.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRecordsStatus {}

/// Wait until the SQL tables include a revision.
#[serde_as]
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WaitForRecords {
    /// The revision to wait for. Defaults to the latest.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The timeout in milliseconds. Defaults to 10,000.
    pub timeout_ms: Option<u64>,
}

/// Rebuild the SQL tables from the zone, in the background.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RebuildRecords {}

/// The state and progress of the SQL tables.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RecordsStatus {
    /// The SQL dialect: `sqlite` or `postgresql`.
    pub dialect: String,
    /// `starting`, `projecting` (applying new changes), `rebuilding`, `standing_by` (another node
    /// writes the tables) or `failing`.
    pub state: String,
    /// The revision up to which the tables include all changes. Absent while the tables cannot be
    /// used.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The latest revision of the zone.
    #[serde_as(as = "Number")]
    pub newest: Revision,
    /// How long the tables have been behind the zone, in milliseconds.
    pub lag_ms: u64,
    /// The reason, if the state is `failing`.
    pub problem: Option<String>,
}
