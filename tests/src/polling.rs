//! Paces polling loops, for tests that wait for a state that no event announces.

use std::time::{Duration, Instant};

use crate::process::WAIT_MAX;

/// Paces a polling loop and limits it to [`WAIT_MAX`]. Without pauses, the loop would take CPU time
/// from the node that it is waiting for.
#[derive(Debug)]
pub struct Polling {
    began: Instant,
    interval: Duration,
}

impl Polling {
    /// Returns a pacer for a loop that sends one request per attempt, or does something cheaper.
    #[must_use]
    pub fn by_request() -> Self {
        Self::every(Duration::from_millis(20))
    }

    /// Returns a pacer for a loop that starts a process per attempt.
    #[must_use]
    pub fn by_process() -> Self {
        Self::every(Duration::from_millis(200))
    }

    /// Returns a pacer for a loop that makes one system call per attempt, and waits for a state
    /// that may be short-lived.
    #[must_use]
    pub fn by_system_call() -> Self {
        Self::every(Duration::from_millis(1))
    }

    fn every(interval: Duration) -> Self {
        Self {
            began: Instant::now(),
            interval,
        }
    }

    /// Waits until `holds` returns true. On timeout, panics with `what` in the message.
    #[track_caller]
    pub fn until(self, what: &str, mut holds: impl FnMut() -> bool) {
        while !holds() {
            assert!(self.pause(), "timed out: {what}");
        }
    }

    /// Pauses before the next attempt. Returns `false` if the timeout has expired.
    #[must_use]
    #[expect(
        clippy::disallowed_methods,
        reason = "the caller is polling for a state"
    )]
    pub fn pause(&self) -> bool {
        std::thread::sleep(self.interval);
        self.began.elapsed() < WAIT_MAX
    }
}
