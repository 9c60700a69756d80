//! A question by a role that can only read.
//!
//! It becomes a cursor by the extended protocol, which takes one statement, and a cursor is a SELECT.
//! Rows are fetched by the simple protocol, where the server writes every type as text.

use std::time::Duration;

use futures::TryStreamExt;
use nexus_kernel::{Error, Result};
use nexus_store_api::{Cell, QueryLimits, Rows};
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPool, PgRow};
use sqlx::{AssertSqlSafe, Column, Executor, Postgres, Row, SqlSafeStr, Statement, TypeInfo};
use tokio::runtime::Handle;

use super::session::{self, Settings};
use crate::answer::Answer;
use crate::error::{away, does_more_than_read, of_sqlx, too_slow, wrong_sql};

/// How much longer than a question may take the server is waited for.
const GRACE: Duration = Duration::from_secs(10);

/// Behind a pooler, `DISCARD ALL` also resets what sqlx asks for at the login: the last three.
const SETTINGS: Settings = &[
    ("cursor_tuple_fraction", "1"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("TimeZone", "UTC"),
];

/// Whether the role could change the tables, or reach the server's files; and the process that serves it.
const WHO_ASKS: &str = "SELECT coalesce(has_table_privilege(to_regclass('nexus_files'), 'INSERT, UPDATE, DELETE'), false) \
    OR EXISTS (SELECT FROM pg_roles WHERE pg_has_role(oid, 'MEMBER') AND (rolsuper OR rolname LIKE 'pg\\_%\\_server\\_%')), \
    pg_backend_pid()";

pub(super) struct Reader(PgPool);

impl Reader {
    pub(super) fn new(options: PgConnectOptions) -> Self {
        // Nothing of a question is left for the next: no setting, no lock, no statement.
        let pool = session::pool(SETTINGS).after_release(|connection, _| {
            let reset = async {
                connection.execute("ROLLBACK").await?;
                connection.execute("DISCARD ALL").await?;
                session::configure(connection, SETTINGS).await?;
                Ok(true)
            };
            Box::pin(async {
                let reset = tokio::time::timeout(GRACE, reset).await;
                reset.unwrap_or_else(|_| Err(session::timed_out()))
            })
        });
        Self(pool.connect_lazy_with(options.statement_cache_capacity(0)))
    }

    pub(super) fn role(&self) -> String {
        self.0.connect_options().get_username().to_owned()
    }

    pub(super) async fn check(&self) -> Result<()> {
        session::refuse_shared_sessions(&self.0.connect_options(), |error| of_sqlx(&error))
            .await
            .map_err(|error| error.with("role", self.role()))?;
        self.connection().await.map(drop)
    }

    /// A connection, and the id of its process on the server.
    async fn connection(&self) -> Result<(PoolConnection<Postgres>, i32)> {
        let failed = |error| of_sqlx(&error).with("role", self.role());
        let mut connection = self.0.acquire().await.map_err(failed)?;
        let who = connection.fetch_one(WHO_ASKS).await.map_err(failed)?;
        let is_mighty: bool = who.try_get(0).map_err(failed)?;
        if is_mighty {
            return Err(Error::denied("the role of `record_reader` may do more than read; name one without any rights: CREATE ROLE nexus_reader LOGIN")
                .with("role", self.role()));
        }
        Ok((connection, who.try_get(1).map_err(failed)?))
    }

    /// Dropped, the question is stopped.
    pub(super) async fn answer(&self, sql: &str, limits: QueryLimits) -> Result<Rows> {
        let asked = async {
            let (connection, process) = self.connection().await?;
            let mut running = Running {
                connection: None,
                process,
                pool: self.0.clone(),
                runtime: Handle::current(),
            };
            let found = rows(running.connection.insert(connection), sql, limits).await;
            running.connection = None;
            found.map_err(|error| told(&error, limits))?
        };
        tokio::time::timeout(limits.time + GRACE, asked)
            .await
            .map_err(|_| away())?
    }
}

/// Ends the process of a question that is dropped: the server does not look at a connection while it works.
struct Running {
    /// There for as long as the question is not answered.
    connection: Option<PoolConnection<Postgres>>,
    process: i32,
    pool: PgPool,
    runtime: Handle,
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else {
            return;
        };
        let (pool, process) = (self.pool.clone(), self.process);
        self.runtime.spawn(async move {
            // Makes room in the pool, and stays open so that no other process gets the id.
            let _open = connection.detach();
            // A role may end its own processes ("Server Signaling Functions" in the manual). To cancel
            // would miss a statement that is still on its way.
            let end = sqlx::query("SELECT pg_terminate_backend($1)").bind(process);
            let cause = match tokio::time::timeout(GRACE, end.execute(&pool)).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => error.to_string(),
                Err(late) => late.to_string(),
            };
            tracing::warn!(
                process,
                cause,
                "a question that was given up could not be stopped; it ends with its timeout"
            );
        });
    }
}

async fn rows(
    connection: &mut PgConnection,
    sql: &str,
    limits: QueryLimits,
) -> sqlx::Result<Result<Rows>> {
    let begin = format!(
        "BEGIN READ ONLY; SET LOCAL statement_timeout = {}",
        limits.time.as_millis()
    );
    connection.execute(AssertSqlSafe(begin)).await?;
    let described = connection
        .prepare(AssertSqlSafe(sql).into_sql_str())
        .await?;
    if described.columns().is_empty() {
        return Ok(Err(does_more_than_read("it answers no rows")));
    }
    let columns = described
        .columns()
        .iter()
        .map(|column| column.name().to_owned());
    let mut answer = Answer::new(columns.collect(), limits);
    let declare = format!("DECLARE question NO SCROLL CURSOR FOR {sql}");
    match connection
        .execute(sqlx::query(AssertSqlSafe(declare)))
        .await
    {
        // It was prepared, so its syntax is wrong only for a cursor.
        Err(sqlx::Error::Database(said)) if said.code().as_deref() == Some("42601") => {
            return Ok(Err(Error::invalid(
                "a question is one SELECT, and this is another statement; for EXPLAIN or SHOW use psql with the role of `record_reader`",
            )));
        }
        declared => declared?,
    };
    let mut rows = connection.fetch(AssertSqlSafe(format!(
        "FETCH {} FROM question",
        limits.rows + 1
    )));
    while let Some(row) = rows.try_next().await? {
        if !answer.takes(cells(&row)?) {
            break;
        }
    }
    Ok(Ok(answer.found))
}

fn cells(row: &PgRow) -> sqlx::Result<Vec<Cell>> {
    let cells = row.columns().iter().map(|column| {
        let text: Option<&str> = row.try_get_unchecked(column.ordinal())?;
        Ok(text.map_or(Cell::Null, |text| {
            typed(column.type_info().name(), text).unwrap_or_else(|| text.into())
        }))
    });
    cells.collect()
}

/// Numbers and times as SQLite has them.
fn typed(kind: &str, text: &str) -> Option<Cell> {
    let real = || text.parse().ok().map(Cell::Real);
    match kind {
        "BOOL" => Some(Cell::Integer((text == "t").into())),
        "INT2" | "INT4" | "INT8" | "NUMERIC" => text.parse().ok().map(Cell::Integer).or_else(real),
        "FLOAT4" | "FLOAT8" => real(),
        "TIMESTAMPTZ" => {
            let time = text.strip_suffix("+00")?;
            let (seconds, fraction) = time.split_once('.').unwrap_or((time, ""));
            Some(format!("{seconds}.{fraction:0<6}").into())
        }
        _ => None,
    }
}

fn told(error: &sqlx::Error, limits: QueryLimits) -> Error {
    let sqlx::Error::Database(said) = error else {
        return of_sqlx(error);
    };
    match &*said.code().unwrap_or_default() {
        "57014" => too_slow(limits.time),
        "25006" | "42501" => does_more_than_read(said.message()),
        // Resources, the operator, the system.
        code if ["53", "57", "58"]
            .iter()
            .any(|class| code.starts_with(class)) =>
        {
            of_sqlx(error)
        }
        _ => wrong_sql(said.message()),
    }
}
