//! Retries calls to the node with exponential backoff until a deadline.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_service_api::RETRY_AFTER_MS;
use nexus_service_api::helpers::Backoff;
use tokio::time::{Instant, sleep_until, timeout_at};

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The deadline and current backoff of a call that is being retried.
pub(crate) struct Retry {
    end: Instant,
    backoff: Backoff,
    /// The peer that the node blamed for the last failure.
    peer: Option<String>,
}

impl Retry {
    pub(crate) fn new(lasts: Duration) -> Self {
        Self {
            end: Instant::now() + lasts,
            backoff: Backoff::new(FIRST_PAUSE, LONGEST_PAUSE),
            peer: None,
        }
    }

    /// Makes one attempt, which fails with `Unavailable` if the deadline passes.
    pub(crate) async fn once<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        timeout_at(self.end, call)
            .await
            .unwrap_or_else(|_| Err(no_answer(self.peer.as_deref())))
    }

    /// Sleeps before the next attempt. Returns `error` instead if it is not transient or the
    /// deadline is too close.
    pub(crate) async fn rest(&mut self, error: Error) -> Result<()> {
        let wakes = Instant::now() + self.backoff.failed();
        let passes = error.kind() == Kind::Unavailable || error.fact(RETRY_AFTER_MS).is_some();
        if !passes || wakes >= self.end {
            return Err(error);
        }
        self.peer = error.fact("peer").map(str::to_owned);
        sleep_until(wakes).await;
        Ok(())
    }
}

/// Retries a call until it succeeds, fails permanently or runs out of time. The argument of `call`
/// is true if an earlier attempt had an unknown outcome and may already have taken effect.
pub(crate) async fn with_retries<T, F>(
    lasts: Duration,
    mut call: impl FnMut(bool) -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let mut patience = Retry::new(lasts);
    let mut again = false;
    loop {
        match patience.once(call(again)).await {
            Err(error) => {
                again |= error.outcome() == Outcome::Unknown;
                patience.rest(error).await?;
            }
            answer => return answer,
        }
    }
}

fn no_answer(peer: Option<&str>) -> Error {
    let error = match peer {
        Some(peer) => Error::unavailable(
            "the peer that has this directory did not respond in time; see `nexus zones peers`",
        )
        .with("peer", peer),
        None => {
            Error::unavailable("the node did not respond in time; check that nexus-node is running")
        }
    };
    error.outcome_unknown()
}

#[cfg(test)]
mod tests;
