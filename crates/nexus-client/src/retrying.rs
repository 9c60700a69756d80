//! Calls that outlast a cluster's change of leader. A node by itself is asked once.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_api::{CALL_HEADER, MEMBER_HEADER, Operation, Retry, Whoami};
use nexus_kernel::{Error, Kind, Outcome, Result};
use tokio::time::{Instant, sleep, timeout};

use crate::connection::Client;
use crate::error::is_unsent;

/// For so long after its first failure a call waits for a leader, and so often it is made.
const PATIENCE: Duration = Duration::from_secs(10);
const TRIES_MAX: usize = 8;
/// A member waits five seconds for a leader before it says that there is none.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// What the clones of a client have in common.
#[derive(Debug)]
pub(crate) struct Calls {
    client: u128,
    made: AtomicU64,
    /// Its URL names several nodes.
    has_others: bool,
}

impl Calls {
    pub(crate) fn new(has_others: bool) -> Result<Self> {
        Ok(Self {
            client: random()?,
            made: AtomicU64::new(0),
            has_others,
        })
    }

    fn next_name(&self) -> String {
        format!(
            "{:032x}-{:x}",
            self.client,
            self.made.fetch_add(1, Ordering::Relaxed)
        )
    }
}

fn random() -> Result<u128> {
    let mut bytes = [0; 16];
    let filled = crate::trust::provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| Error::unavailable("this system gives no random numbers"))?;
    Ok(u128::from_ne_bytes(bytes))
}

impl Client {
    /// Makes a call, and again if that is safe and `can_repeat`. If a try may have been applied and no later one succeeds, the
    /// outcome is unknown.
    pub(crate) async fn retrying<T, F>(
        &self,
        retry: Retry,
        can_repeat: impl Fn() -> bool,
        call: impl Fn(Self) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let name = (retry == Retry::WithKey).then(|| self.calls.next_name());
        let client = self.clone().naming(CALL_HEADER, name.as_deref());
        let (mut tries, mut until, mut is_in_doubt) = (0, None, false);
        loop {
            let error = match call(client.clone()).await {
                Err(error) if error.kind() == Kind::Unavailable => error,
                // Not every refusal comes after the receipt was looked for.
                Err(error) if is_in_doubt => return Err(error.outcome_unknown()),
                answer => return answer,
            };
            tries += 1;
            is_in_doubt |= error.outcome() == Outcome::Unknown;
            let was_turned_away = is_unsent(&error) || error.fact("retry_after_ms").is_some();
            let is_safe = (retry != Retry::Never || was_turned_away) && can_repeat();
            let until = *until.get_or_insert_with(|| Instant::now() + PATIENCE);
            if !is_safe || tries == TRIES_MAX || !Box::pin(self.cluster_serves(until)).await {
                return Err(if is_in_doubt {
                    error.outcome_unknown()
                } else {
                    error
                });
            }
        }
    }

    /// Waits until a cluster does. False at once where there is none, since a node by itself would make a change twice.
    async fn cluster_serves(&self, until: Instant) -> bool {
        let until = until.min(self.credentials.deadline.unwrap_or(until));
        let (mut pause, mut losses) = (FIRST_PAUSE, 0);
        while Instant::now() < until {
            // So that the clients of a lost leader do not all come at once.
            sleep(
                pause.mul_f64(random().map_or(1.0, |number| 0.5 + f64::from(number as u8) / 256.0)),
            )
            .await;
            pause = PAUSE_MAX.min(2 * pause);
            let failure = match timeout(ANSWER_WITHIN, self.send(&Whoami::ROW, Bytes::new())).await
            {
                Ok(Ok(answer)) => return answer.metadata().contains_key(MEMBER_HEADER),
                Ok(Err(status)) => status,
                Err(_) if self.calls.has_others => continue,
                Err(_) => return false,
            };
            if failure.metadata().contains_key(MEMBER_HEADER) {
                match failure.code() {
                    tonic::Code::Unavailable => continue,
                    _ => return true,
                }
            }
            // A member cuts the connections that led to a leader which has gone.
            losses += 1;
            if !self.calls.has_others && (is_unsent(&failure) || losses == 3) {
                return false;
            }
        }
        false
    }
}
