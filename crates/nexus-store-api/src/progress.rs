//! Timeouts that measure time without progress, so that a slow transfer is not mistaken for a dead one.
//!
//! The code that transfers the bytes is below an SDK, and the code that waits is above
//! `ObjectStore`. Neither interface reports progress, so a task-local variable carries it.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// A request body is passed to the connection in pieces of at most this size.
const PIECE_BYTES: usize = 64 << 10;
/// Only the first attempts of a request count as progress. Otherwise a server that reads each body and then
/// fails would be retried for ever.
const COUNTED_ATTEMPTS: u32 = 3;
/// The longest wait for send buffers to drain, as a multiple of the idle timeout.
const DRAIN_MAX: u32 = 3;

tokio::task_local! {
    static CURRENT: Progress;
}

/// Records when bytes were last transferred. Clones share the record.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    last: Arc<Mutex<Option<Instant>>>,
    outer: Option<Arc<Self>>,
}

impl Progress {
    /// Returns the record of the enclosing [`watch`](Self::watch) call. Outside such a call,
    /// returns an unused record.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Runs `work`, and records the progress of the requests that it makes.
    pub fn watch<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Records that bytes have just been transferred.
    pub fn moved(&self) {
        *self.last.lock() = Some(Instant::now());
        if let Some(outer) = &self.outer {
            outer.moved();
        }
    }

    /// Returns a request body that records progress whenever the connection accepts more of it. The
    /// first piece does not count, because even a dead connection accepts it.
    pub fn body(
        self,
        parts: Vec<Bytes>,
    ) -> impl Stream<Item = Result<Bytes, Infallible>> + Send + Sync {
        let pieces = parts.into_iter().flat_map(|mut part| {
            std::iter::from_fn(move || {
                (!part.is_empty()).then(|| part.split_to(part.len().min(PIECE_BYTES)))
            })
        });
        let mut taken = 0;
        stream::iter(pieces.map(move |piece| {
            if taken >= PIECE_BYTES {
                self.moved();
            }
            taken += piece.len();
            Ok(piece)
        }))
    }

    /// Waits for `work`. Returns `None` if there is no progress for the duration `silence`.
    pub async fn timeout<F: Future>(&self, silence: Duration, work: F) -> Option<F::Output> {
        let began = Instant::now();
        let since = || self.last().map_or(began, |last| last.max(began));
        while_time_is_left(|| silence.saturating_sub(since().elapsed()), work).await
    }

    fn last(&self) -> Option<Instant> {
        *self.last.lock()
    }
}

async fn while_time_is_left<F: Future>(left: impl Fn() -> Duration, work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    loop {
        match timeout(left(), &mut work).await {
            Ok(done) => return Some(done),
            Err(_) if left().is_zero() => return None,
            Err(_) => {}
        }
    }
}

/// Tracks the attempts of one request. Time spent transferring bytes does not count towards its
/// deadline.
#[derive(Debug)]
pub struct Attempts {
    began: Instant,
    until: Instant,
    silence: Duration,
    made: u32,
}

impl Attempts {
    /// Creates a tracker. An attempt times out after `silence` without progress, and the whole
    /// request after `deadline` without progress.
    #[must_use]
    pub fn new(deadline: Duration, silence: Duration) -> Self {
        let began = Instant::now();
        Self {
            began,
            until: began + deadline,
            silence,
            made: 0,
        }
    }

    /// Returns the time after which no new attempt should start.
    #[must_use]
    pub fn until(&self) -> Instant {
        self.until
    }

    /// Makes one attempt. Returns `None` if it stalls.
    pub async fn run<F: Future>(&mut self, attempt: F) -> Option<F::Output> {
        self.made += 1;
        let counts = self.made <= COUNTED_ATTEMPTS;
        let progress = Progress {
            last: Arc::default(),
            outer: counts.then(|| Arc::new(Progress::current())),
        };
        let started = Instant::now();
        let left = || match progress.last() {
            Some(last) => {
                (self.silence + self.drain(last - self.began)).saturating_sub(last.elapsed())
            }
            None => self.silence.saturating_sub(started.elapsed()),
        };
        let answer = while_time_is_left(left, progress.watch(attempt)).await;
        if let Some(last) = progress.last().filter(|_| counts) {
            let moving = last - started;
            self.until += started.elapsed().min(moving + self.drain(moving));
        }
        answer
    }

    /// Returns the extra time allowed for send buffers to drain. They can hold megabytes whose
    /// progress is invisible. The allowance is the time that the request has taken so far, so it is
    /// tiny on a fast link and grows with each attempt on a slow one.
    fn drain(&self, so_far: Duration) -> Duration {
        so_far.min(self.silence * DRAIN_MAX)
    }
}

/// Finishes `work` even if the caller is cancelled. The caller's [`Progress`] still records it.
pub async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    match tokio::spawn(Progress::current().watch(work)).await {
        Ok(made) => made,
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, so the caller is about to be dropped too.
            Err(_) => std::future::pending().await,
        },
    }
}

#[cfg(test)]
mod tests;
