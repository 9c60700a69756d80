//! Questions in SQL, answered from tables that follow the zone.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    AskSql, RecordsStatus, SqlAnswer, SqlColumn, SqlSchema, SqlTable, SqlValue, WaitForRecords,
};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Authorizer, Context};
use nexus_store_api::{Cell, QueryLimits, RecordSource, RecordStore, tables};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use crate::authorizer::administer;
use progress::{OnFailure, Progress};
use projector::Projector;

mod managed;
mod pace;
mod progress;
mod projector;

pub use progress::RecordsFigures;

/// Most rows of an answer.
pub const SQL_ROWS_MAX: usize = 100_000;
/// Longest statement.
pub const SQL_BYTES_MAX: usize = 32 << 10;
/// Most bytes of an answer: every client of gRPC takes 4 MiB.
const ANSWER_BYTES_MAX: usize = 3 << 20;
const ROWS: usize = 1_000;
const TIME: Duration = Duration::from_secs(10);
const TIME_MAX: Duration = Duration::from_secs(3600);
/// Questions that are answered at a time; others wait.
const QUESTIONS_MAX: usize = 4;

/// Keeps the tables of a zone up to date while it lives, and lets administrators ask them.
///
/// No writer waits for it, and whatever happens to the database, files go on working. All methods that
/// take a caller answer `PermissionDenied` to who may not administer the zone.
#[derive(nexus_macros::SendSync)]
pub struct Records {
    projector: Projector,
    authorizer: Arc<dyn Authorizer>,
    questions: Semaphore,
    task: Mutex<JoinSet<()>>,
}

#[compile_once]
impl Records {
    /// Begins to project `source` into `store`.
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
        };
        let mut task = JoinSet::new();
        task.spawn(projector.clone().run());
        Self {
            projector,
            authorizer,
            questions: Semaphore::new(QUESTIONS_MAX),
            task: Mutex::new(task),
        }
    }

    /// Answers a question.
    ///
    /// # Errors
    ///
    /// `Unavailable` when the tables do not catch up in time; as [`RecordStore::query`].
    pub async fn ask(&self, who: &Context, ask: AskSql) -> Result<SqlAnswer> {
        administer(&*self.authorizer, who).await?;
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
            Error::limit("other questions have taken all this time; ask again later")
                .with("questions_max", QUESTIONS_MAX)
        })?;
        let found = store.query(sql, limits).await?;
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

    /// What can be asked about.
    ///
    /// # Errors
    ///
    /// None of its own.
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

    /// How far the tables have come.
    ///
    /// # Errors
    ///
    /// Whatever the zone answers.
    pub async fn status(&self, who: &Context) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        let Projector {
            store, progress, ..
        } = &self.projector;
        Ok(progress.status(store.dialect(), self.projector.newest().await?))
    }

    /// Waits until they know of a revision, also while the database is away.
    ///
    /// # Errors
    ///
    /// `Unavailable` when the time is up; what keeps them from it, if waiting does not help.
    pub async fn wait(&self, who: &Context, ask: WaitForRecords) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        let wanted = ask.revision.unwrap_or(self.projector.newest().await?);
        let progress = &self.projector.progress;
        progress
            .reach(wanted, time(ask.timeout_ms)?, OnFailure::OutlastOutage)
            .await?;
        self.status(who).await
    }

    /// Has them made anew, whatever zone they are of now. Questions wait for that.
    ///
    /// # Errors
    ///
    /// `Conflict` while another node writes them.
    pub async fn rebuild(&self, who: &Context) -> Result<RecordsStatus> {
        administer(&*self.authorizer, who).await?;
        self.projector.progress.ask_for_rebuild()?;
        self.status(who).await
    }

    /// Rebuilds the tables after an erasure, and [scrubs](RecordStore::scrub) the database.
    ///
    /// # Errors
    ///
    /// As [`rebuild`](Self::rebuild); whatever keeps the tables from following the zone.
    pub async fn scrub(&self, who: &Context) -> Result<Vec<String>> {
        administer(&*self.authorizer, who).await?;
        let (progress, newest) = (&self.projector.progress, self.projector.newest().await?);
        // This fails for the tables of another zone, which a rebuild would replace.
        progress.reach(newest, TIME_MAX, OnFailure::GiveUp).await?;
        progress.ask_for_rebuild()?;
        progress.reach(newest, TIME_MAX, OnFailure::GiveUp).await?;
        self.projector.store.scrub().await
    }

    /// Figures for metrics.
    #[must_use]
    pub fn figures(&self) -> RecordsFigures {
        self.projector.progress.figures()
    }

    /// Stops where it is, and lets go of the database.
    pub async fn close(&self) {
        self.task.lock().await.shutdown().await;
        self.projector.store.close().await;
    }
}

/// The statement without what editors put around it, and what it may take.
fn checked(ask: &AskSql) -> Result<(&str, QueryLimits)> {
    let sql = ask
        .sql
        .trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | ';'));
    if sql.is_empty() || sql.contains('\0') {
        return Err(Error::invalid(
            "a question is one SELECT in UTF-8, like: select path, size from files",
        ));
    }
    if sql.len() > SQL_BYTES_MAX {
        return Err(Error::limit("the statement is too long; ask in parts")
            .with("bytes_max", SQL_BYTES_MAX));
    }
    let rows = ask.limit.unwrap_or(ROWS);
    if !(1..=SQL_ROWS_MAX).contains(&rows) {
        return Err(
            Error::limit("an answer has 1 to 100000 rows; page with ORDER BY and WHERE")
                .with("limit", rows),
        );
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
            Error::limit("a timeout is between a millisecond and an hour")
                .with("timeout_ms", time.as_millis()),
        );
    }
    Ok(time)
}

fn value(cell: Cell) -> SqlValue {
    match cell {
        Cell::Null => SqlValue::Null,
        Cell::Integer(number) => SqlValue::Integer(number),
        Cell::Real(number) if number.is_finite() => SqlValue::Real(number),
        // JSON has no such numbers.
        Cell::Real(number) => SqlValue::Text(number.to_string()),
        Cell::Text(text) => SqlValue::Text(text),
    }
}
