//! Remembers the forks of proposals that could not follow their origin, so that not every request pays for
//! another attempt.

use std::collections::HashMap;
use std::time::Duration;

use nexus_fs::Ino;
use nexus_kernel::Error;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The pause after a failed update is this many times as long as the update took.
const PAUSE_FACTOR: u32 = 10;

/// The last failed update of each fork, by its top directory.
#[derive(Default)]
pub(super) struct Stalls(Mutex<HashMap<u64, Stall>>);

struct Stall {
    reason: Error,
    pause: Duration,
    until: Instant,
}

impl Stalls {
    /// Returns why a fork is behind, or `None` if the caller should update it. The pause then begins again,
    /// so that concurrent requests do not all try.
    pub(super) fn reason_to_wait(&self, top: Ino, now: Instant) -> Option<Error> {
        let mut all = self.0.lock();
        let stall = all.get_mut(&top.0)?;
        if now < stall.until {
            return Some(stall.reason.to_not_applied());
        }
        stall.until = now + stall.pause;
        None
    }

    /// Records a failed update, and forgets those whose pause has ended.
    pub(super) fn record(&self, top: Ino, reason: &Error, began: Instant, now: Instant) {
        let pause = now.duration_since(began) * PAUSE_FACTOR;
        let stall = Stall {
            reason: reason.to_not_applied(),
            pause,
            until: now + pause,
        };
        let mut all = self.0.lock();
        all.retain(|_, other| now < other.until);
        all.insert(top.0, stall);
    }

    pub(super) fn forget(&self, top: Ino) {
        self.0.lock().remove(&top.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_request_tries_again_after_a_pause_that_grows_with_the_cost() {
        let (stalls, start) = (Stalls::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let (cheap, costly) = (Ino(2), Ino(3));
        stalls.record(cheap, &Error::conflict("a name"), at(4), at(5));
        stalls.record(costly, &Error::limit("too large"), at(0), at(5));
        let reason = |top, seconds| {
            let error = stalls.reason_to_wait(top, at(seconds));
            error.map(|it| it.message().to_owned())
        };
        assert_eq!(reason(cheap, 14).as_deref(), Some("a name"));
        assert_eq!(reason(cheap, 15), None);
        assert_eq!(reason(cheap, 15).as_deref(), Some("a name"));
        assert_eq!(reason(costly, 54).as_deref(), Some("too large"));
        stalls.forget(costly);
        assert_eq!(reason(costly, 54), None);
    }
}
