//! The statements and commits that share one database transaction, and so one flush.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use nexus_kernel::{Commit, Error, Result, Txn};
use sqlx::postgres::PgRow;
use sqlx::{Executor, FromRow, PgConnection, Row};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::error::{failed, lost};
use super::group::{Earlier, Found, Group};
use super::readers::Readers;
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

    /// Starts the reads of later groups on other connections, so that they overlap with the steps
    /// before them. That ends at the first step whose changes the node does not know.
    fn read_ahead(&self, readers: &Arc<Readers>) -> HashMap<usize, JoinHandle<Result<Vec<Found>>>> {
        let mut reads = HashMap::new();
        for (place, step) in self.steps.iter().enumerate() {
            match step {
                Step::Statement(statement) if statement.is_independent => {}
                Step::Commits(group) if group.txns().len() > 1 && place == 0 => {}
                Step::Commits(group) if group.txns().len() > 1 && readers.has_room() => {
                    let (readers, read) = (Arc::clone(readers), group.read().into_read());
                    reads.insert(
                        place,
                        tokio::spawn(async move { readers.fetch(read.map_err(failed)?).await }),
                    );
                }
                _ => break,
            }
        }
        reads
    }

    /// Runs and commits the steps. The callbacks are left for [`reply`](Self::reply) or
    /// [`fail`](Self::fail).
    pub(super) async fn run(
        &mut self,
        session: &mut PgConnection,
        confirmed: &Confirmed,
        readers: &Arc<Readers>,
    ) -> Result<Results, Failure> {
        let mut ahead = self.read_ahead(readers);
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
            earlier: Earlier::default(),
        };
        for (place, step) in std::mem::take(&mut self.steps).into_iter().enumerate() {
            match step {
                Step::Statement(statement) => {
                    if !statement.is_independent {
                        run.earlier = Earlier::default();
                    }
                    let found = run.statement(statement).await?;
                    run.results.rows.push(found.into_iter().next());
                }
                Step::Commits(group) => {
                    // The writer never waits for a reader, because it would lose its lock if it were idle.
                    let found = ahead
                        .remove(&place)
                        .and_then(|read| read.now_or_never()?.ok()?.ok());
                    run.group(&group, found).await?;
                }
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
            callback(Err(error.to_not_applied()));
        }
        for callback in self.on_commits {
            callback(Err(error.to_not_applied()));
        }
    }
}

/// A batch that is being sent.
struct Run<'a> {
    session: &'a mut PgConnection,
    confirmed: &'a Confirmed,
    results: Results,
    earlier: Earlier,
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

    async fn group(&mut self, group: &Group, found: Option<Vec<Found>>) -> Result<(), Failure> {
        // The SQL function applies a single transaction in one round trip instead of two.
        if let [(zone, txn)] = group.txns() {
            let mut found = self.statement(transaction::call(*zone, txn)).await?;
            self.results
                .commits
                .push(transaction::outcome(found.pop(), txn));
            return Ok(());
        }
        let found = match found {
            Some(found) => found,
            None => {
                let rows = self.statement(group.read()).await?;
                rows.iter()
                    .map(Found::from_row)
                    .collect::<sqlx::Result<_>>()
                    .map_err(refused)?
            }
        };
        let (outcomes, write) = group.evaluate(found, &mut self.earlier).map_err(refused)?;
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
