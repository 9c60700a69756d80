//! Assigns strictly increasing timestamps to changes, even if the system clock is set back.
//!
//! A time can identify a state only if times increase along the log. When the clock is set back,
//! timestamps therefore continue from their last value at half speed until the clock catches up.
//! They keep advancing so that leases and similar items still expire. Each change also records the
//! clock's reading and the total amount by which the clock has been set back, from which the true
//! age of the change is computed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nexus_kernel::Timestamp;
use nexus_service_api::Clock;
use tokio::time::Instant;

use crate::records::LogRecord;

/// Clock corrections up to this size, in nanoseconds, are routine and are ignored.
const SLACK: i64 = 1_000_000_000;

/// The timestamp of a change, and the state of the clock at that time.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The timestamp, which is later than that of every earlier change.
    pub time: Timestamp,
    /// How far the clock was behind `time`, in nanoseconds. It is 0 for up to a second.
    pub behind: u64,
    /// The total amount by which the clock had been set back, in nanoseconds.
    pub set_back: u64,
}

/// Generates the timestamps of changes.
pub struct Moments {
    clock: Arc<dyn Clock>,
    last: Mutex<ClockState>,
}

/// The last clock reading and the last timestamp that was assigned.
struct ClockState {
    time: i64,
    clock: i64,
    looked: Instant,
    set_back: u64,
}

impl Moments {
    /// Creates a generator that continues after the newest record of the log.
    pub fn after(clock: Arc<dyn Clock>, newest: Option<&LogRecord>) -> Self {
        let last = ClockState {
            time: newest.map_or(0, |record| record.time),
            clock: newest.map_or(0, LogRecord::clock),
            looked: Instant::now(),
            set_back: newest.map_or(0, |record| record.set_back),
        };
        let moments = Self {
            clock,
            last: Mutex::new(last),
        };
        moments.read_clock(&mut moments.last());
        moments
    }

    pub fn next(&self) -> Moment {
        let mut last = self.last();
        let was_behind = last.behind();
        let passed = self.read_clock(&mut last);
        let step = match was_behind.or(last.behind()) {
            Some(_) => passed / 2,
            None => 0,
        };
        last.time = last.clock.max(last.time.saturating_add(step.max(1)));
        Moment {
            time: Timestamp(last.time),
            behind: last.behind().map_or(0, i64::unsigned_abs),
            set_back: last.set_back,
        }
    }

    /// Returns the newest timestamp that was assigned, if any.
    pub fn newest(&self) -> Option<Timestamp> {
        Some(Timestamp(self.last().time)).filter(|time| time.0 != 0)
    }

    /// Returns the current time on a clock that is never set back, comparable with
    /// [`LogRecord::steady`].
    pub fn steady(&self) -> i64 {
        let mut last = self.last();
        self.read_clock(&mut last);
        ahead_by(last.clock, last.set_back)
    }

    /// Reads the clock, logs a warning if it was set back, and returns the nanoseconds since the
    /// previous reading.
    fn read_clock(&self, last: &mut ClockState) -> i64 {
        let (clock, looked) = (self.clock.now().0, Instant::now());
        let passed = looked.duration_since(last.looked).as_nanos();
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        let set_back = ahead_by(last.clock, passed.unsigned_abs()).saturating_sub(clock);
        (last.clock, last.looked) = (clock, looked);
        if set_back > SLACK {
            last.set_back = last.set_back.saturating_add(set_back.unsigned_abs());
            tracing::warn!(
                set_back = ?Duration::from_nanos(set_back.unsigned_abs()),
                newest_change = crate::time::format_rfc3339(Timestamp(last.time)),
                "the clock was set back; until it catches up, changes get timestamps \
                 ahead of the clock, so refer to states by revision rather than by time"
            );
        }
        passed
    }

    fn last(&self) -> MutexGuard<'_, ClockState> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClockState {
    /// Returns how far the clock is behind the last assigned timestamp.
    fn behind(&self) -> Option<i64> {
        Some(self.time.saturating_sub(self.clock)).filter(|behind| *behind > SLACK)
    }
}

impl LogRecord {
    /// Returns the clock's reading when the change was made.
    fn clock(&self) -> i64 {
        let behind = i64::try_from(self.behind).unwrap_or(i64::MAX);
        self.time.saturating_sub(behind)
    }

    /// Returns the time of the change on a clock that is never set back.
    pub fn steady(&self) -> i64 {
        ahead_by(self.clock(), self.set_back)
    }
}

fn ahead_by(clock: i64, nanos: u64) -> i64 {
    clock.saturating_add(i64::try_from(nanos).unwrap_or(i64::MAX))
}
