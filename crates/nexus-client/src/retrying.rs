//! Retries calls across a change of leader in a cluster. Calls to a standalone node are retried
//! only after a rate limit.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_api::backoff::Backoff;
use nexus_api::{CALL_HEADER, MEMBER_HEADER, Operation, Retry, Whoami};
use nexus_kernel::{Error, Kind, Outcome, Result};
use tokio::time::{Instant, sleep, timeout};

use crate::connection::Client;
use crate::error::is_unsent;

pub(crate) const PATIENT_HEADER: &str = "x-nexus-patient";

/// How long a call waits for a leader after its first failure.
const LEADER_WAIT: Duration = Duration::from_secs(10);
/// The maximum number of attempts, not counting those that were turned away before any work.
const TRIES_MAX: usize = 8;
/// The timeout of a probe. It must exceed the five seconds that a member waits for a leader before
/// it reports that there is none.
const PROBE_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a patient call waits for the rate limit of a mounted zone.
const RATE_WAIT: Duration = Duration::from_secs(600);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The retry state that all clones of a client share.
#[derive(Debug)]
pub(crate) struct RetryState {
    client: u128,
    made: AtomicU64,
    /// Whether the client's URL lists several nodes.
    has_several_nodes: bool,
}

impl RetryState {
    pub(crate) fn new(has_several_nodes: bool) -> Result<Self> {
        Ok(Self {
            client: random()?,
            made: AtomicU64::new(0),
            has_several_nodes,
        })
    }

    fn next_call_id(&self) -> String {
        format!(
            "{:032x}-{:x}",
            self.client,
            self.made.fetch_add(1, Ordering::Relaxed)
        )
    }
}

pub(crate) fn random() -> Result<u128> {
    let mut bytes = [0; 16];
    let filled = crate::trust::provider().secure_random.fill(&mut bytes);
    filled
        .map_err(|_| Error::unavailable("the operating system's random number generator failed"))?;
    Ok(u128::from_ne_bytes(bytes))
}

impl Client {
    /// Makes a call, and retries it if that is safe and `can_repeat` allows it. If an attempt may
    /// have been applied and no later one succeeds, the outcome of the error is unknown.
    pub(crate) async fn retrying<T, F>(
        &self,
        retry: Retry,
        can_repeat: impl Fn() -> bool,
        call: impl Fn(Self) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let name = (retry == Retry::WithKey).then(|| self.calls.next_call_id());
        let client = self.clone().set_header(CALL_HEADER, name.as_deref());
        let (mut tries, mut until, mut is_in_doubt) = (0, None, false);
        let (mut backoff, mut patience) = (Backoff::new(FIRST_PAUSE, PAUSE_MAX), RATE_WAIT);
        loop {
            let error = match call(client.clone()).await {
                // A wait for replication has used up its time, which another attempt would exceed.
                Err(error) if error.fact("reached").is_some() && error.fact("copies").is_some() => {
                    return Err(error);
                }
                Err(error) if error.kind() == Kind::Unavailable => error,
                // The node can reject a retry before it checks the idempotency key, so the earlier
                // attempt may still have been applied.
                Err(error) if is_in_doubt => return Err(error.outcome_unknown()),
                Err(error) => match self.wait_for_rate(&error).filter(|it| *it <= patience) {
                    Some(wait) if retry != Retry::Never && can_repeat() => {
                        patience -= wait;
                        Box::pin(sleep(wait)).await;
                        continue;
                    }
                    _ => return Err(error),
                },
                answer => return answer,
            };
            is_in_doubt |= error.outcome() == Outcome::Unknown;
            let was_turned_away = is_unsent(&error) || error.fact("retry_after_ms").is_some();
            // A member may answer the probe while the call's zone still has no leader. Only the time
            // then limits the attempts, and the pause keeps growing between them.
            tries += usize::from(!was_turned_away);
            let is_safe = (retry != Retry::Never || was_turned_away) && can_repeat();
            let until = *until.get_or_insert_with(|| Instant::now() + LEADER_WAIT);
            if !is_safe
                || tries == TRIES_MAX
                || !Box::pin(self.wait_for_cluster(until, &mut backoff)).await
            {
                return Err(if is_in_doubt {
                    error.outcome_unknown()
                } else {
                    error
                });
            }
        }
    }

    /// Returns how long a patient client waits after a call exceeded a rate limit. The node itself
    /// waits only for the limits of the caller's key and zone, not for those behind a mount.
    fn wait_for_rate(&self, error: &Error) -> Option<Duration> {
        let ms: u64 = error.fact("retry_after_ms")?.parse().ok()?;
        let is_patient = self
            .credentials
            .headers
            .iter()
            .any(|(name, _)| *name == PATIENT_HEADER);
        (is_patient && error.kind() == Kind::LimitExceeded && error.outcome() != Outcome::Unknown)
            .then(|| FIRST_PAUSE.max(Duration::from_millis(ms)))
    }

    /// Waits until the cluster serves requests again. Returns false immediately for a standalone
    /// node, which would apply a retried change twice.
    async fn wait_for_cluster(&self, until: Instant, backoff: &mut Backoff) -> bool {
        let until = until.min(self.credentials.deadline.unwrap_or(until));
        let (client, mut losses) = (self.unrouted(), 0);
        while Instant::now() < until {
            // The jitter keeps the clients of a failed leader from all reconnecting at once.
            let jitter = random().map_or(1.0, |number| 0.5 + f64::from(number as u8) / 256.0);
            sleep(backoff.failed().mul_f64(jitter)).await;
            let failure =
                match timeout(PROBE_TIMEOUT, client.send(&Whoami::ROW, Bytes::new())).await {
                    Ok(Ok(answer)) => return answer.metadata().contains_key(MEMBER_HEADER),
                    Ok(Err(status)) => status,
                    Err(_) if self.calls.has_several_nodes => continue,
                    Err(_) => return false,
                };
            if failure.metadata().contains_key(MEMBER_HEADER) {
                match failure.code() {
                    tonic::Code::Unavailable => continue,
                    _ => return true,
                }
            }
            // A member closes the connections that it was forwarding to a failed leader, so a few
            // lost connections are expected.
            losses += 1;
            if !self.calls.has_several_nodes && (is_unsent(&failure) || losses == 3) {
                return false;
            }
        }
        false
    }
}
