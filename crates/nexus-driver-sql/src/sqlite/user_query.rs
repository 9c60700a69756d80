//! Runs a user's SQL query on its own read-only SQLite connection, configured as SQLite's "Defense
//! Against The Dark Arts" advises for untrusted SQL.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use nexus_kernel::{Error, Result};
use nexus_resources::cpu::{Queue, check_wanted};
use nexus_resources::memory;
use nexus_store_api::{Cell, ExtraRows, QueryLimits, Rows};
use rusqlite::functions::FunctionFlags;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, OpenFlags, ffi};

use crate::error::{does_more_than_read, of_sqlite, too_slow, wrong_sql};
use crate::result_set::ResultSet;

/// The number of virtual machine instructions between two checks of the deadline.
const STEPS: i32 = 1_000;
const VALUE_BYTES_MAX: i32 = 1 << 20;
const ROW_BYTES_MAX: i32 = 16 << 20;
const COLUMNS_MAX: i32 = 100;
const PATTERN_BYTES_MAX: i32 = 4_096;

/// Pragmas that only return information, whatever their argument is. `pragma_table_info(…)` runs
/// `table_info`.
const DESCRIBING: [&str; 9] = [
    "collation_list",
    "foreign_key_list",
    "function_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "table_info",
    "table_list",
    "table_xinfo",
];

type Formula = fn(f64) -> f64;
const ROUNDINGS: [(&str, Formula); 4] = [
    ("ceil", f64::ceil),
    ("ceiling", f64::ceil),
    ("floor", f64::floor),
    ("trunc", f64::trunc),
];
const FORMULAS: [(&str, Formula); 5] = [
    ("exp", f64::exp),
    ("ln", f64::ln),
    ("log10", f64::log10),
    ("log2", f64::log2),
    ("sqrt", f64::sqrt),
];

/// A query can hold its slot for an hour, so queries do not share the queue of other heavy work.
static QUERIES: LazyLock<Queue> = LazyLock::new(Queue::for_all_cores);
/// The memory for a query's pages, its sorting and its result.
const QUERY_BYTES: u64 = 8 << 20;

/// Runs a query. Dropping the future stops the query.
pub(super) async fn run_query(
    file: PathBuf,
    sql: String,
    extra: ExtraRows,
    limits: QueryLimits,
) -> Result<Rows> {
    let stops = || check_wanted().is_err();
    let work = QUERIES.run(move || rows(&confined(&file, extra, stops)?, &sql, limits));
    let found = tokio::time::timeout(limits.time, memory::within(QUERY_BYTES, work)).await;
    let found = found.map_err(|_| too_slow(limits.time))??;
    found.map_err(|error| convert_error(error, limits))
}

fn confined(
    file: &Path,
    extra: ExtraRows,
    stops: impl FnMut() -> bool + Send + 'static,
) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut connection = Connection::open_with_flags(file, flags)?;
    // Make `LIKE` case-sensitive, as paths are and as in PostgreSQL. This also lets
    // `LIKE '/folder/%'` use the index.
    connection.execute_batch("PRAGMA case_sensitive_like = ON")?;
    connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
    connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX)?;
    connection.set_limit(Limit::SQLITE_LIMIT_COLUMN, COLUMNS_MAX)?;
    connection.set_limit(Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, PATTERN_BYTES_MAX)?;
    add_mathematics(&connection)?;
    connection.progress_handler(STEPS, Some(stops))?;
    add_rows(&connection, extra)?;
    connection.authorizer(Some(only_reading))?;
    Ok(connection)
}

/// Hides tables behind temporary views that also have the extra rows, and end with the connection.
fn add_rows(connection: &Connection, extra: ExtraRows) -> rusqlite::Result<()> {
    for (table, rows) in extra {
        let (name, places) = (table.name, vec!["?"; table.columns.len()].join(", "));
        connection.execute_batch(&format!(
            "BEGIN; CREATE TEMP TABLE extra_{name} AS SELECT * FROM main.{name} LIMIT 0; \
             CREATE TEMP VIEW {name} AS SELECT * FROM main.{name} UNION ALL SELECT * FROM extra_{name}"
        ))?;
        let mut insert =
            connection.prepare(&format!("INSERT INTO extra_{name} VALUES ({places})"))?;
        for row in rows {
            let values = row.into_iter().map(|cell| match cell {
                Cell::Null => Value::Null,
                Cell::Integer(number) => Value::Integer(number),
                Cell::Real(number) => Value::Real(number),
                Cell::Text(text) => Value::Text(text),
            });
            insert.execute(rusqlite::params_from_iter(values))?;
        }
        let key = table.columns[0].name;
        connection.execute_batch(&format!(
            "CREATE INDEX extra_{name}_key ON extra_{name} ({key}); COMMIT"
        ))?;
    }
    Ok(())
}

/// Registers the mathematical functions, which the `build.rs` of libsqlite3-sys omits from SQLite.
/// A result that is not finite becomes NULL.
fn add_mathematics(connection: &Connection) -> rusqlite::Result<()> {
    let pure = || FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    for (name, round) in ROUNDINGS {
        connection.create_scalar_function(name, 1, pure(), move |call| {
            Ok(match call.get_raw(0) {
                ValueRef::Integer(whole) => Value::Integer(whole),
                other => finite(number(other).map(round)),
            })
        })?;
    }
    for (name, formula) in FORMULAS {
        connection.create_scalar_function(name, 1, pure(), move |call| {
            Ok(finite(number(call.get_raw(0)).map(formula)))
        })?;
    }
    for name in ["pow", "power"] {
        connection.create_scalar_function(name, 2, pure(), |call| {
            let both = number(call.get_raw(0)).zip(number(call.get_raw(1)));
            Ok(finite(both.map(|(base, exponent)| base.powf(exponent))))
        })?;
    }
    Ok(())
}

fn number(value: ValueRef<'_>) -> Option<f64> {
    match value {
        ValueRef::Integer(number) => Some(number as f64),
        ValueRef::Real(number) => Some(number),
        other => other.as_str().ok()?.trim().parse().ok(),
    }
}

fn finite(number: Option<f64>) -> Value {
    number
        .filter(|number| number.is_finite())
        .map_or(Value::Null, Value::Real)
}

fn only_reading(asked: AuthContext<'_>) -> Authorization {
    match asked.action {
        AuthAction::Function {
            function_name: "load_extension" | "fts3_tokenizer",
        } => Authorization::Deny,
        AuthAction::Pragma { pragma_name, .. }
            if DESCRIBING.contains(&pragma_name.to_ascii_lowercase().as_str()) =>
        {
            Authorization::Allow
        }
        AuthAction::Select
        | AuthAction::Read { .. }
        | AuthAction::Function { .. }
        | AuthAction::Recursive => Authorization::Allow,
        _ => Authorization::Deny,
    }
}

fn rows(connection: &Connection, sql: &str, limits: QueryLimits) -> rusqlite::Result<Rows> {
    let mut statement = connection.prepare(sql)?;
    let width = statement.column_count();
    // SQLite does not call the authorizer for VACUUM.
    if width == 0 || !statement.readonly() {
        return Err(rusqlite::Error::InvalidQuery);
    }
    let share = ROW_BYTES_MAX / i32::try_from(width).unwrap_or(COLUMNS_MAX);
    connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, share.min(VALUE_BYTES_MAX))?;
    let columns = statement.column_names().map(str::to_owned);
    let mut result_set = ResultSet::new(columns.collect(), limits);
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let cells = (0..width).map(|column| row.get_ref(column).map(cell));
        if !result_set.try_push(cells.collect::<rusqlite::Result<_>>()?) {
            break;
        }
    }
    Ok(result_set.found)
}

fn cell(value: ValueRef<'_>) -> Cell {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(number) => Cell::Integer(number),
        ValueRef::Real(number) => Cell::Real(number),
        ValueRef::Text(text) => Cell::Text(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Blob(bytes) => Cell::Text(format!("\\x{}", hex::encode(bytes))),
    }
}

fn convert_error(error: rusqlite::Error, limits: QueryLimits) -> Error {
    use rusqlite::Error::{InvalidQuery, MultipleStatement, SqliteFailure};
    match &error {
        InvalidQuery | MultipleStatement => does_more_than_read(error),
        SqliteFailure(cause, _) => match cause.extended_code & 0xFF {
            ffi::SQLITE_INTERRUPT => too_slow(limits.time),
            ffi::SQLITE_AUTH => does_more_than_read(error),
            ffi::SQLITE_ERROR if error.to_string().starts_with("cannot modify") => {
                does_more_than_read(error)
            }
            ffi::SQLITE_ERROR | ffi::SQLITE_MISMATCH => wrong_sql(error),
            ffi::SQLITE_TOOBIG => {
                Error::limit("a value in the query is too large; select less data in each value, or fewer columns")
                    .with("bytes_max", VALUE_BYTES_MAX).with("bytes_max_shared_by_columns", ROW_BYTES_MAX)
            }
            code => of_sqlite(code).with("cause", error),
        },
        _ => wrong_sql(error),
    }
}
