//! The statements and commits that share one database transaction, and so one flush.

use std::time::Duration;

use nexus_kernel::{Commit, Error, Result, Txn};
use sqlx::postgres::PgRow;
use sqlx::{Executor, PgConnection, Row};
use tokio::time::{Instant, timeout};

use super::error::{copy_of, failed, lost};
use super::group::Group;
use super::statement::Statement;
use super::transaction;
use super::writer::Confirmed;

/// The maximum number of steps. A step may be a subtransaction, and PostgreSQL slows down beyond 64
/// of them.
const STEPS_MAX: usize = 64;
/// The maximum number of commits in groups.
const COMMITS_MAX: usize = 256;
/// The timeout for each round trip, not for a whole transaction.
const ANSWER_WITHIN: Duration = Duration::from_secs(120);

/// Receives a result once it is durable.
pub(super) type Callback<T> = Box<dyn FnOnce(Result<T>) + Send>;

pub(super) enum Work {
    /// A statement, whose result is its first row.
    Statement(Statement, Callback<Option<PgRow>>),
    /// A transaction that a [`Group`] accepts, and the number of its zone.
    Commit(i32, Txn, Callback<Commit>),
}

impl Work {
    pub(super) fn fail(self, error: Error) {
        match self {
            Self::Statement(_, callback) => callback(Err(error)),
            Self::Commit(_, _, callback) => callback(Err(error)),
        }
    }
}

enum Step {
    Statement(Statement),
    Commits(Group),
}

#[derive(Default)]
pub(super) struct Batch {
    steps: Vec<Step>,
    on_rows: Vec<Callback<Option<PgRow>>>,
    on_commits: Vec<Callback<Commit>>,
}

/// The results of a batch, in the order of its callbacks.
#[derive(Default)]
pub(super) struct Results {
    rows: Vec<Option<PgRow>>,
    commits: Vec<Result<Commit>>,
    /// The term's count of writes, if a statement incremented it and returned it as `writes`.
    pub(super) writes: Option<i64>,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.steps.len() >= STEPS_MAX || self.on_commits.len() >= COMMITS_MAX
    }

    pub(super) fn push(&mut self, work: Work) {
        match work {
            Work::Statement(statement, callback) => {
                self.steps.push(Step::Statement(statement));
                self.on_rows.push(callback);
            }
            Work::Commit(zone, txn, callback) => {
                self.push_commit(zone, txn);
                self.on_commits.push(callback);
            }
        }
    }

    fn push_commit(&mut self, zone: i32, txn: Txn) {
        let last = self.steps.iter_mut().rfind(|step| match step {
            Step::Statement(statement) => !statement.is_independent,
            Step::Commits(_) => true,
        });
        match last {
            Some(Step::Commits(group)) if group.has_room_for(&txn) => group.push(zone, txn),
            _ => {
                let mut group = Group::default();
                group.push(zone, txn);
                self.steps.push(Step::Commits(group));
            }
        }
    }

    /// Runs and commits the steps. The callbacks are left for [`reply`](Self::reply) or
    /// [`fail`](Self::fail).
    pub(super) async fn run(
        &mut self,
        session: &mut PgConnection,
        confirmed: &Confirmed,
    ) -> Result<Results, Failure> {
        let needs_transaction = match &self.steps[..] {
            [Step::Statement(statement)] => statement.has_pieces(),
            steps => steps.len() > 1,
        };
        if needs_transaction {
            in_time(session.execute("BEGIN")).await?;
        }
        let mut run = Run {
            session,
            confirmed,
            results: Results::default(),
        };
        for step in std::mem::take(&mut self.steps) {
            match step {
                Step::Statement(statement) => {
                    let found = run.statement(statement).await?;
                    run.results.rows.push(found.into_iter().next());
                }
                Step::Commits(group) => run.group(&group).await?,
            }
        }
        if needs_transaction {
            in_time(run.session.execute("COMMIT")).await?;
        }
        Ok(run.results)
    }

    pub(super) fn reply(self, results: Results) {
        for (callback, row) in self.on_rows.into_iter().zip(results.rows) {
            callback(Ok(row));
        }
        for (callback, commit) in self.on_commits.into_iter().zip(results.commits) {
            callback(commit);
        }
    }

    pub(super) fn fail(self, error: &Error) {
        for callback in self.on_rows {
            callback(Err(copy_of(error)));
        }
        for callback in self.on_commits {
            callback(Err(copy_of(error)));
        }
    }
}

/// A batch that is being sent.
struct Run<'a> {
    session: &'a mut PgConnection,
    confirmed: &'a Confirmed,
    results: Results,
}

impl Run<'_> {
    async fn statement(&mut self, statement: Statement) -> Result<Vec<PgRow>, Failure> {
        let (pieces, last) = statement.into_queries().map_err(refused)?;
        for piece in pieces {
            let began = Instant::now();
            in_time(piece.execute(&mut *self.session)).await?;
            self.confirmed.send_replace(Some(began));
        }
        let began = Instant::now();
        // `fetch_optional` is not used, because it may return the first row before the commit.
        let found = in_time(last.fetch_all(&mut *self.session)).await?;
        self.confirmed.send_replace(Some(began));
        let writes = found.first().and_then(|row| row.try_get("writes").ok());
        self.results.writes = writes.or(self.results.writes);
        Ok(found)
    }

    async fn group(&mut self, group: &Group) -> Result<(), Failure> {
        // The SQL function applies a single transaction in one round trip instead of two.
        if let [(zone, txn)] = group.txns() {
            let mut found = self.statement(transaction::call(*zone, txn)).await?;
            self.results
                .commits
                .push(transaction::outcome(found.pop(), txn));
            return Ok(());
        }
        let found = self.statement(group.read()).await?;
        let (outcomes, write) = group.evaluate(&found).map_err(refused)?;
        self.results.commits.extend(outcomes);
        if let Some(write) = write {
            self.statement(write).await?;
        }
        Ok(())
    }
}

pub(super) enum Failure {
    Refused(Error),
    Broken(Error),
}

fn refused(error: sqlx::Error) -> Failure {
    Failure::Refused(failed(error))
}

pub(super) async fn in_time<T>(call: impl Future<Output = sqlx::Result<T>>) -> Result<T, Failure> {
    match timeout(ANSWER_WITHIN, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(said @ sqlx::Error::Database(_))) => Err(refused(said)),
        Ok(Err(other)) => Err(Failure::Broken(failed(other))),
        Err(_) => Err(Failure::Broken(lost())),
    }
}
