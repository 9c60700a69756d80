//! The writer, which owns the connection that holds the lock. It runs statements in order of
//! arrival. Statements that are queued together share one transaction, and so one flush.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use sqlx::postgres::PgRow;
use sqlx::{Executor, PgConnection};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::error::{failed, lost};
use super::statement::{Statement, query};

/// The maximum number of statements in one transaction. Each commit is a subtransaction, and
/// PostgreSQL slows down beyond 64 of them.
const AT_ONCE: usize = 64;
/// The keep-alive interval, a tenth of the server's idle timeout.
const PING_EVERY: Duration = Duration::from_secs(1);
/// The timeout for each round trip, not for a whole transaction.
const ANSWER_WITHIN: Duration = Duration::from_secs(120);

/// The first row that a statement returned, once the statement is durable.
type Answer = Result<Option<PgRow>>;
type Callback = Box<dyn FnOnce(Answer) + Send>;

/// The start time of the last successful round trip. The connection held the lock at that time.
type Confirmed = watch::Sender<Option<Instant>>;

struct Job {
    statement: Statement,
    callback: Callback,
    superseded: CancellationToken,
}

#[derive(Clone)]
pub(super) struct Writer {
    jobs: mpsc::Sender<Job>,
    confirmed: Arc<Confirmed>,
    /// Allows one confirmation query at a time. Its result serves every caller that was already
    /// waiting.
    asking: Arc<Semaphore>,
    pub(super) lost: CancellationToken,
    /// Once this is cancelled, no further statement from this clone is started.
    pub(super) superseded: CancellationToken,
}

impl Writer {
    pub(super) fn start(session: PgConnection) -> Self {
        let (jobs, waiting) = mpsc::channel(4 * AT_ONCE);
        let writer = Self {
            jobs,
            confirmed: Arc::default(),
            asking: Arc::new(Semaphore::new(1)),
            lost: CancellationToken::new(),
            superseded: CancellationToken::new(),
        };
        let (confirmed, ended) = (
            Arc::clone(&writer.confirmed),
            writer.lost.clone().drop_guard(),
        );
        tokio::spawn(async move {
            if let Err(error) = write(session, waiting, &confirmed).await {
                tracing::error!(
                    ?error,
                    "the database connection that holds the lock has ended"
                );
            }
            drop(ended);
        });
        writer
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
        let (reply, answer) = oneshot::channel();
        let callback = Box::new(move |row: Answer| drop(reply.send(row.and_then(then))));
        self.jobs
            .send(Job {
                statement,
                callback,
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
            if self.run(query("SELECT")).await.is_err() && self.jobs.is_closed() {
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
) -> Result<()> {
    loop {
        let (mut jobs, mut statements, mut callbacks) =
            (Vec::new(), Vec::new(), Vec::<Callback>::new());
        match timeout(PING_EVERY, waiting.recv_many(&mut jobs, AT_ONCE)).await {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(_) => statements.push(query("SELECT")),
        }
        for job in jobs {
            if job.superseded.is_cancelled() {
                (job.callback)(Err(Error::unavailable(
                    "the zone was closed or reopened during the request; retry the request",
                )));
            } else {
                statements.push(job.statement);
                callbacks.push(job.callback);
            }
        }
        // With nothing to send, there is no round trip that could confirm the lock.
        if statements.is_empty() {
            continue;
        }
        let began = Instant::now();
        match run_batch(&mut session, statements, confirmed).await {
            Ok(rows) => {
                confirmed.send_replace(Some(began));
                callbacks
                    .into_iter()
                    .zip(rows)
                    .for_each(|(callback, row)| callback(Ok(row)));
            }
            Err(Failure::Refused(error)) => {
                // If the connection still responds, the whole transaction has been rolled back.
                in_time(session.execute("ROLLBACK"))
                    .await
                    .map_err(|_| lost().with("cause", &error))?;
                confirmed.send_replace(Some(began));
                let same = || {
                    Error::new(error.kind(), error.message().to_owned())
                        .with("cause", error.fact("cause").unwrap_or_default())
                };
                callbacks
                    .into_iter()
                    .for_each(|callback| callback(Err(same())));
            }
            Err(Failure::Broken(error)) => return Err(error),
        }
    }
}

enum Failure {
    Refused(Error),
    Broken(Error),
}

async fn in_time<T>(call: impl Future<Output = sqlx::Result<T>>) -> Result<T, Failure> {
    match timeout(ANSWER_WITHIN, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(said @ sqlx::Error::Database(_))) => Err(Failure::Refused(failed(said))),
        Ok(Err(other)) => Err(Failure::Broken(failed(other))),
        Err(_) => Err(Failure::Broken(lost())),
    }
}

async fn run_batch(
    session: &mut PgConnection,
    statements: Vec<Statement>,
    confirmed: &Confirmed,
) -> Result<Vec<Option<PgRow>>, Failure> {
    let are_several = statements.len() > 1 || statements.iter().any(Statement::has_pieces);
    let mut rows = Vec::with_capacity(statements.len());
    if are_several {
        in_time(session.execute("BEGIN")).await?;
    }
    for statement in statements {
        let queries = statement.into_queries();
        let (pieces, last) = queries.map_err(|error| Failure::Refused(failed(error)))?;
        for piece in pieces {
            let began = Instant::now();
            in_time(piece.execute(&mut *session)).await?;
            confirmed.send_replace(Some(began));
        }
        // `fetch_optional` is not used, because it may return the first row before the commit.
        let found = in_time(last.fetch_all(&mut *session)).await?;
        rows.push(found.into_iter().next());
    }
    if are_several {
        in_time(session.execute("COMMIT")).await?;
    }
    Ok(rows)
}
