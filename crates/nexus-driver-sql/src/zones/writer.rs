//! The writer, which owns the connection that holds the lock. It runs statements in order of
//! arrival. Statements that are queued together share one transaction, and so one flush.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Commit, Result, Txn};
use sqlx::postgres::PgRow;
use sqlx::{Executor, PgConnection};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::batch::{Batch, Callback, Failure, Work, in_time};
use super::error::{lost, superseded};
use super::position::PositionFile;
use super::readers::Readers;
use super::statement::{Statement, query};
use super::{group, transaction};

/// The number of jobs that may wait.
const QUEUE_MAX: usize = 256;
/// The keep-alive interval, well below the server's idle timeout.
const PING_EVERY: Duration = Duration::from_secs(1);

/// The first row that a statement returned, once the statement is durable.
type Answer = Result<Option<PgRow>>;

/// The start time of the last successful round trip. The connection held the lock at that time.
pub(super) type Confirmed = watch::Sender<Option<Instant>>;

struct Job {
    work: Work,
    superseded: CancellationToken,
}

#[derive(Clone)]
pub(super) struct Writer {
    jobs: mpsc::Sender<Job>,
    confirmed: Arc<Confirmed>,
    /// Allows one confirmation query at a time. Its result serves every caller that was already
    /// waiting.
    asking: Arc<Semaphore>,
    stopping: CancellationToken,
    /// Cancelled when the connection has ended or, in the clone of a lease, when the lease has.
    pub(super) lost: CancellationToken,
    /// Once this is cancelled, no further statement from this clone is started.
    pub(super) superseded: CancellationToken,
}

impl Writer {
    pub(super) fn start(
        session: PgConnection,
        term: String,
        position: Option<PositionFile>,
        readers: Arc<Readers>,
    ) -> Self {
        let (jobs, waiting) = mpsc::channel(QUEUE_MAX);
        let writer = Self {
            jobs,
            confirmed: Arc::default(),
            asking: Arc::new(Semaphore::new(1)),
            stopping: CancellationToken::new(),
            lost: CancellationToken::new(),
            superseded: CancellationToken::new(),
        };
        let (confirmed, ended) = (
            Arc::clone(&writer.confirmed),
            writer.lost.clone().drop_guard(),
        );
        let stopping = writer.stopping.clone();
        tokio::spawn(async move {
            let writing = Box::pin(write(
                session, waiting, &confirmed, &term, position, readers,
            ));
            let written = stopping.run_until_cancelled(writing).await;
            if let Some(Err(error)) = written {
                tracing::error!(
                    ?error,
                    "the database connection that holds the lock has ended"
                );
            }
            drop(ended);
        });
        writer
    }

    /// Closes the connection and the position file. A running statement has an unknown outcome.
    pub(super) async fn stop(&self) {
        self.stopping.cancel();
        self.lost.cancelled().await;
    }

    pub(super) fn has_responded_within(&self, time: Duration) -> bool {
        self.confirmed
            .borrow()
            .is_some_and(|at| at.elapsed() < time)
    }

    pub(super) async fn run(&self, statement: Statement) -> Answer {
        self.run_then(statement, Ok).await
    }

    /// Runs a statement and passes its first row to `then`. Once the statement is queued, both
    /// happen even if this future is dropped.
    pub(super) async fn run_then<T: Send + 'static>(
        &self,
        statement: Statement,
        then: impl FnOnce(Option<PgRow>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.submit(|callback| Work::Statement(statement, callback), then)
            .await
    }

    /// Like [`run_then`](Self::run_then), for a transaction of a zone.
    pub(super) async fn commit_then(
        &self,
        zone: i32,
        txn: Txn,
        then: impl FnOnce(Commit) -> Result<Commit> + Send + 'static,
    ) -> Result<Commit> {
        if group::accepts(&txn) {
            return self
                .submit(|callback| Work::Commit(zone, txn, callback), then)
                .await;
        }
        let call = transaction::call(zone, &txn);
        self.run_then(call, move |row| then(transaction::outcome(row, &txn)?))
            .await
    }

    async fn submit<A: 'static, T: Send + 'static>(
        &self,
        work: impl FnOnce(Callback<A>) -> Work,
        then: impl FnOnce(A) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // A stream of such jobs would keep the writer from sending keep-alives.
        if self.superseded.is_cancelled() {
            return Err(superseded());
        }
        let (reply, answer) = oneshot::channel();
        let callback = Box::new(move |done: Result<A>| drop(reply.send(done.and_then(then))));
        self.jobs
            .send(Job {
                work: work(callback),
                superseded: self.superseded.clone(),
            })
            .await
            .map_err(|_| lost())?;
        answer
            .await
            .unwrap_or_else(|_| Err(lost().outcome_unknown()))
    }

    /// Waits for proof that the lock was held after `then`. Each piece of a large write counts as
    /// proof, so reads do not wait for the whole write.
    pub(super) async fn confirm_since(&self, then: Instant) -> Result<()> {
        let mut confirmed = self.confirmed.subscribe();
        tokio::select! {
            biased;
            _ = confirmed.wait_for(|began| *began > Some(then)) => Ok(()),
            asked = self.ask_since(then) => asked,
        }
    }

    async fn ask_since(&self, then: Instant) -> Result<()> {
        let is_confirmed = || *self.confirmed.borrow() > Some(then);
        let _turn = self.asking.acquire().await;
        // Retry, because another statement in the same transaction may fail while the connection
        // survives.
        while !is_confirmed() {
            if self.run(query("SELECT").independent()).await.is_err() && self.jobs.is_closed() {
                return Err(lost());
            }
        }
        Ok(())
    }
}

/// Runs queued statements until every sender is dropped or the connection ends.
async fn write(
    mut session: PgConnection,
    mut waiting: mpsc::Receiver<Job>,
    confirmed: &Confirmed,
    term: &str,
    mut position: Option<PositionFile>,
    readers: Arc<Readers>,
) -> Result<()> {
    let mut deferred = None;
    while let Some(mut batch) = next_batch(&mut waiting, &mut deferred).await {
        // With nothing to send, there is no round trip that could confirm the lock.
        if batch.is_empty() {
            continue;
        }
        let began = Instant::now();
        match batch.run(&mut session, confirmed, &readers).await {
            Ok(results) => {
                if let Some(position) = &mut position {
                    if let Some(writes) = results.writes {
                        position.store(term, writes);
                    }
                    position.flush_if_due();
                }
                batch.reply(results);
            }
            Err(Failure::Refused(error)) => {
                // If the connection still responds, the whole transaction has been rolled back.
                in_time(session.execute("ROLLBACK"))
                    .await
                    .map_err(|_| lost().with("cause", &error))?;
                confirmed.send_modify(|last| *last = Some(began).max(*last));
                batch.fail(&error);
            }
            Err(Failure::Broken(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the waiting jobs, or a keep-alive if none arrives. Returns `None` once every sender is
/// dropped. `deferred` holds a job that was received but could not join the previous batch.
async fn next_batch(
    waiting: &mut mpsc::Receiver<Job>,
    deferred: &mut Option<Job>,
) -> Option<Batch> {
    let mut batch = Batch::default();
    let first = match deferred.take() {
        None => timeout(PING_EVERY, waiting.recv()).await,
        job => Ok(job),
    };
    let Ok(first) = first else {
        batch.push(Work::Statement(query("SELECT"), Box::new(drop)));
        return Some(batch);
    };
    let others = std::iter::from_fn(|| waiting.try_recv().ok());
    for job in std::iter::once(first?).chain(others) {
        let is_alone = matches!(&job.work, Work::Statement(statement, _) if statement.is_alone);
        if job.superseded.is_cancelled() {
            job.work.fail(superseded());
        } else if is_alone && !batch.is_empty() {
            *deferred = Some(job);
        } else {
            batch.push(job.work);
        }
        if is_alone || batch.is_full() {
            break;
        }
    }
    Some(batch)
}
