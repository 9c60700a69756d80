//! Classification and counting of failed Redis calls. Failures are logged for the operator, and are
//! not returned to callers.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use fred::error::{Error, ErrorKind};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The minimum interval between log messages about the same kind of failure.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// The reason that a call failed and was treated as a cache miss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// There is no connection to the server.
    Unreachable,
    /// The server did not respond in time.
    Slow,
    /// The server is out of memory, and its eviction policy rejects writes.
    Full,
    /// The server is a replica.
    Replica,
    /// The server rejects writes for another reason.
    ReadOnly,
    /// The password is wrong or missing, or the user lacks permission.
    Denied,
    /// The server returned an unexpected response.
    Refused,
}

impl FailureKind {
    pub(crate) fn of(error: &Error) -> Self {
        // The first word of a server error identifies its type.
        let said = error.details();
        match said.split(' ').next() {
            Some("OOM") => Self::Full,
            Some("READONLY" | "MASTERDOWN") => Self::Replica,
            // Before Redis 7, a script wraps the error of its command.
            Some("ERR") if said.contains("-READONLY") => Self::Replica,
            Some("MISCONF" | "NOREPLICAS") => Self::ReadOnly,
            Some("NOAUTH" | "WRONGPASS" | "NOPERM") => Self::Denied,
            _ => match error.kind() {
                ErrorKind::Timeout => Self::Slow,
                ErrorKind::IO | ErrorKind::Canceled | ErrorKind::Routing => Self::Unreachable,
                _ => Self::Refused,
            },
        }
    }

    fn what_to_do(self) -> &'static str {
        match self {
            Self::Unreachable => {
                "the cache store is unreachable; start the server or check its URL"
            }
            Self::Slow => "the cache store did not respond in time; check its load and the network",
            Self::Full => {
                "the cache store is full and rejects writes; give it more memory or set \
                 its eviction policy to allkeys-lru"
            }
            Self::ReadOnly => "the cache store rejects writes; check its disk and its replicas",
            Self::Replica => {
                "the cache store is a replica and rejects writes; configure the URL of the \
                 primary"
            }
            Self::Denied => {
                "the cache store denied access to this node; check the user name and password"
            }
            Self::Refused => "the cache store rejected a call",
        }
    }
}

/// The state of the connection to a Redis server, and the number of calls with each outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisStats {
    /// Whether the client is connected.
    pub connected: bool,
    /// Calls that succeeded.
    pub answered: u64,
    /// Calls that failed because there was no connection, or were skipped just after a timeout.
    pub away: u64,
    /// Calls that timed out.
    pub slow: u64,
    /// Calls that the server rejected, for example because it is full, is read-only or denied
    /// access.
    pub refused: u64,
}

#[derive(Default)]
pub(crate) struct CallCounters {
    answered: AtomicU64,
    away: AtomicU64,
    slow: AtomicU64,
    refused: AtomicU64,
    told: Mutex<Option<(FailureKind, Instant)>>,
}

impl CallCounters {
    pub(crate) fn answered(&self) {
        self.answered.fetch_add(1, Relaxed);
    }

    /// Counts a failure. Logs it if its kind differs from the last one logged, or if the logging
    /// interval has passed.
    pub(crate) fn trouble(&self, trouble: FailureKind, error: Option<&Error>) {
        let count = match trouble {
            FailureKind::Unreachable => &self.away,
            FailureKind::Slow => &self.slow,
            _ => &self.refused,
        };
        count.fetch_add(1, Relaxed);
        let mut told = self.told.lock();
        let known = told.is_some_and(|(before, at)| before == trouble && at.elapsed() < LOG_EVERY);
        if !known {
            *told = Some((trouble, Instant::now()));
            drop(told);
            // A server that does not support `AUTH` echoes its arguments, which include the
            // password.
            let cause = error.and_then(|error| error.details().split(", with args").next());
            tracing::warn!(
                cause,
                "{}; files are still served without the cache",
                trouble.what_to_do()
            );
        }
    }

    pub(crate) fn stats(&self, connected: bool) -> RedisStats {
        RedisStats {
            connected,
            answered: self.answered.load(Relaxed),
            away: self.away.load(Relaxed),
            slow: self.slow.load(Relaxed),
            refused: self.refused.load(Relaxed),
        }
    }
}
