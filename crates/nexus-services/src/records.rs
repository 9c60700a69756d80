//! SQL queries over a zone's metadata. They run on tables that a background task, the projector,
//! keeps in step with the zone.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    AskSql, RecordsStatus, SqlAnswer, SqlColumn, SqlSchema, SqlTable, SqlValue, WaitForRecords,
};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Authorizer, Context};
use nexus_store_api::{Cell, ExtraRows, QueryLimits, RecordSource, RecordStore, tables};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use crate::authorizer::administer;
use progress::{OnFailure, Progress};
use projector::Projector;

mod managed;
mod pace;
mod progress;
mod projector;
mod rebuilding;

pub use progress::RecordsFigures;
pub use rebuilding::Rebuilding;

/// The maximum number of rows in a query result.
pub const SQL_ROWS_MAX: usize = 100_000;
/// The maximum length of an SQL statement, in bytes.
pub const SQL_BYTES_MAX: usize = 32 << 10;
/// The maximum size of a query result, in bytes. It stays below the 4 MiB that every gRPC client
/// accepts.
const ANSWER_BYTES_MAX: usize = 3 << 20;
const ROWS: usize = 1_000;
const TIME: Duration = Duration::from_secs(10);
const TIME_MAX: Duration = Duration::from_secs(3600);
/// The number of queries that run at once. Further queries wait.
const QUERIES_MAX: usize = 4;

/// Keeps the SQL tables of a zone up to date until it is dropped, and lets administrators query
/// them.
///
/// Writers never wait for it, and files keep working whatever happens to the database. All methods
/// that take a caller return `PermissionDenied` if the caller may not administer the zone.
#[derive(nexus_macros::SendSync)]
pub struct Records {
    projector: Projector,
    authorizer: Arc<dyn Authorizer>,
    questions: Semaphore,
    task: Mutex<JoinSet<()>>,
}

#[compile_once]
impl Records {
    /// Starts projecting `source` into `store`.
    #[must_use]
    pub fn start(
        source: Arc<dyn RecordSource>,
        store: Arc<dyn RecordStore>,
        authorizer: Arc<dyn Authorizer>,
    ) -> Self {
        let projector = Projector {
            source,
            store,
            progress: Arc::new(Progress::default()),
            writing: Arc::default(),
        };
        let mut task = JoinSet::new();
        task.spawn(projector.clone().run());
        Self {
            projector,
            authorizer,
            questions: Semaphore::new(QUERIES_MAX),
            task: Mutex::new(task),
        }
    }

    /// Runs an SQL query.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the tables do not catch up in time, and the errors of
    /// [`RecordStore::query`].
    pub async fn ask(&self, who: &Context, mut ask: AskSql) -> Result<SqlAnswer> {
        administer(&*self.authorizer, who).await?;
        let extra = take_mounted_rows(&mut ask);
        let (sql, limits) = checked(&ask)?;
        let wanted = if ask.stale {
            Revision::ZERO
        } else {
            self.projector.newest().await?
        };
        let Projector {
            store, progress, ..
        } = &self.projector;
        let revision = progress
            .reach(wanted, limits.time.max(TIME), OnFailure::GiveUp)
            .await?;
        let turn = tokio::time::timeout(limits.time, self.questions.acquire()).await;
        let _turn = turn.map_err(|_| {
            Error::limit(
                "the query timed out while waiting for other queries to finish; try again later",
            )
            .with("questions_max", QUERIES_MAX)
        })?;
        let found = store.query_with(sql, extra, limits).await?;
        let rows = found.rows.into_iter();
        Ok(SqlAnswer {
            columns: found.columns,
            rows: rows
                .map(|row| row.into_iter().map(value).collect())
                .collect(),
            truncated: found.truncated,
            revision,
        })
    }

    /// Returns the tables and columns that can be queried.
    ///
    /// # Errors
    ///
    /// Only `PermissionDenied`, if the caller may not administer the zone.
    pub async fn schema(&self, who: &Context) -> Result<SqlSchema> {
        administer(&*self.authorizer, who).await?;
        let column = |column: &tables::Column| SqlColumn {
            name: column.name.into(),
            kind: column.kind.as_str().into(),
            about: column.about.into(),
        };
        let tables = tables::ALL.iter().map(|table| SqlTable {
            name: table.name.into(),
            about: table.about.into(),
            columns: table.columns.iter().map(column).collect(),
        });
        Ok(SqlSchema {
            dialect: self.projector.store.dialect().into(),
            tables: tables.collect(),
        })
    }

    /// Returns the state of the tables and the revision that they have reached.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn status(&self, who: &Context) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        let Projector {
            store, progress, ..
        } = &self.projector;
        Ok(progress.status(store.dialect(), self.projector.newest().await?))
    }

    /// Reports why the tables cannot be updated.
    #[must_use]
    pub fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        Vec::from_iter(self.projector.progress.problem())
    }

    /// Waits until the tables include a revision. It keeps waiting through a database outage.
    ///
    /// # Errors
    ///
    /// `Unavailable` on timeout, or the projector's error if waiting would not help.
    pub async fn wait(&self, who: &Context, ask: WaitForRecords) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        let wanted = ask.revision.unwrap_or(self.projector.newest().await?);
        self.projector.source.check_not_lost(wanted)?;
        let progress = &self.projector.progress;
        progress
            .reach(wanted, time(ask.timeout_ms)?, OnFailure::OutlastOutage)
            .await?;
        self.status(who).await
    }

    /// Requests a rebuild of the tables, even if they currently belong to another zone. Queries
    /// wait for the rebuild.
    ///
    /// # Errors
    ///
    /// `Conflict` while another node writes the tables.
    pub async fn rebuild(&self, who: &Context) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        self.projector.progress.ask_for_rebuild()?;
        self.status(who).await
    }

    /// Begins or resumes a rebuild that can stop between its steps. No permission is checked.
    #[must_use]
    pub fn rebuilding(&self) -> Rebuilding {
        Rebuilding::new(self.projector.clone())
    }

    /// Checks that this node may rebuild the tables.
    ///
    /// # Errors
    ///
    /// `Conflict` while another node writes the tables.
    pub fn check_is_writer(&self) -> Result<()> {
        self.projector.progress.check_is_writer()
    }

    /// Rebuilds the tables after an erasure, and [scrubs](RecordStore::scrub) the database.
    ///
    /// # Errors
    ///
    /// As [`rebuild`](Self::rebuild), and any error that prevents the tables from being updated.
    pub async fn scrub(&self, who: &Context) -> Result<Vec<String>> {
        administer(&*self.authorizer, who).await?;
        let (progress, newest) = (&self.projector.progress, self.projector.newest().await?);
        // This fails for the tables of another zone, which a rebuild would replace.
        progress.reach(newest, TIME_MAX, OnFailure::GiveUp).await?;
        progress.ask_for_rebuild()?;
        progress.reach(newest, TIME_MAX, OnFailure::GiveUp).await?;
        self.projector.store.scrub().await
    }

    /// Returns the projector's metrics.
    #[must_use]
    pub fn figures(&self) -> RecordsFigures {
        self.projector.progress.figures()
    }

    /// Stops the projector immediately and closes the database.
    pub async fn close(&self) {
        self.task.lock().await.shutdown().await;
        self.projector.store.close().await;
    }
}

/// Validates a query. Returns the statement without surrounding whitespace, semicolons and byte
/// order marks, and its limits.
fn checked(ask: &AskSql) -> Result<(&str, QueryLimits)> {
    let sql = ask
        .sql
        .trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | ';'));
    if sql.is_empty() || sql.contains('\0') {
        return Err(Error::invalid(
            "a query must be one SELECT statement in UTF-8, such as: select path, size \
             from files",
        ));
    }
    if sql.len() > SQL_BYTES_MAX {
        return Err(
            Error::limit("the SQL statement is too long; split it into several queries")
                .with("bytes_max", SQL_BYTES_MAX),
        );
    }
    let rows = ask.limit.unwrap_or(ROWS);
    if !(1..=SQL_ROWS_MAX).contains(&rows) {
        return Err(Error::limit(
            "the row limit must be between 1 and 100000; page with ORDER BY and WHERE",
        )
        .with("limit", rows));
    }
    let limits = QueryLimits {
        rows,
        bytes: ANSWER_BYTES_MAX,
        time: time(ask.timeout_ms)?,
    };
    Ok((sql, limits))
}

fn time(timeout_ms: Option<u64>) -> Result<Duration> {
    let time = timeout_ms.map_or(TIME, Duration::from_millis);
    if time.is_zero() || time > TIME_MAX {
        return Err(
            Error::limit("the timeout must be between a millisecond and an hour")
                .with("timeout_ms", time.as_millis()),
        );
    }
    Ok(time)
}

fn take_mounted_rows(ask: &mut AskSql) -> ExtraRows {
    let cell = |value| match value {
        SqlValue::Null => Cell::Null,
        SqlValue::Integer(number) => Cell::Integer(number),
        SqlValue::Real(number) => Cell::Real(number),
        SqlValue::Text(text) => Cell::Text(text),
    };
    let extra = ask.mounted_rows.drain(..).filter_map(|(name, rows)| {
        let table = tables::ALL.iter().find(|table| table.name == name)?;
        let rows = rows
            .into_iter()
            .map(|row| Vec::from_iter(row.into_iter().map(cell)));
        Some((*table, Vec::from_iter(rows)))
    });
    extra.collect()
}

fn value(cell: Cell) -> SqlValue {
    match cell {
        Cell::Null => SqlValue::Null,
        Cell::Integer(number) => SqlValue::Integer(number),
        Cell::Real(number) if number.is_finite() => SqlValue::Real(number),
        // JSON cannot represent infinity or NaN.
        Cell::Real(number) => SqlValue::Text(number.to_string()),
        Cell::Text(text) => SqlValue::Text(text),
    }
}
