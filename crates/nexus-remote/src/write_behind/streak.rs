//! Decides when a lease on an existing directory is likely to pay.

use std::time::Duration;

use tokio::time::Instant;

/// Leases are requested from this many changes in directories without one. An editor's save has fewer.
const CHANGES_MIN: u32 = 16;
/// A longer gap between two changes ends a streak.
const GAP_MAX: Duration = Duration::from_secs(1);
/// Each refusal doubles the changes that the next request waits for, up to this many times.
const DOUBLINGS_MAX: u32 = 3;

/// The changes of names that have followed each other quickly.
#[derive(Default)]
pub(super) struct Streak {
    /// How many of them were in directories without a lease.
    count: u32,
    doublings: u32,
    last: Option<Instant>,
}

impl Streak {
    /// Notes a change in a directory. Returns whether to request a lease on it.
    pub(super) fn note_change(&mut self, is_leased: bool) -> bool {
        if self.last.is_none_or(|last| last.elapsed() > GAP_MAX) {
            *self = Self::default();
        }
        self.last = Some(Instant::now());
        self.count = self.count.saturating_add(u32::from(!is_leased));
        !is_leased && self.count >= (CHANGES_MIN << self.doublings)
    }

    pub(super) fn note_answer(&mut self, is_granted: bool) {
        match is_granted {
            true => self.doublings = 0,
            false => (self.count, self.doublings) = (0, DOUBLINGS_MAX.min(self.doublings + 1)),
        }
    }
}
