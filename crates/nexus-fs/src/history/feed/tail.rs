//! A ring buffer of the newest commits, which are read and decoded once for all change feeds.
//!
//! One task fills the ring. When a feed requests more than the ring holds, the task waits for the
//! next commit, reads the new commits and appends them. Feeds read from the ring at their own pace,
//! and a feed that is behind the ring reads the store until it has caught up. A slow reader
//! therefore delays neither other readers nor writers, and the ring's memory does not depend on the
//! number of readers.
//!
//! The ring's segments are contiguous: each begins where the previous one ends, and holds every
//! commit between its ends. A reader takes the segment that contains or follows its position and
//! then moves to that segment's end, so it sees every commit exactly once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use nexus_kernel::Revision;
use nexus_resources::memory::is_under_pressure;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Segment;
use super::slots::FeedSlots;

#[cfg(test)]
mod tests;

/// The approximate maximum memory of the ring.
const WEIGHT_MAX: usize = 32 << 20;
/// The ring drops older segments, because readers that keep up have long passed them.
const AGE_MAX: Duration = Duration::from_secs(30);
/// How long the shared task pauses after publishing, for each open feed. Waking every feed for
/// every commit would cost more than the commit itself.
const PAUSE_EACH: Duration = Duration::from_micros(15);
const PAUSE_MAX: Duration = Duration::from_millis(2);
/// A shorter pause is not worth a timer.
pub(super) const PAUSE_MIN: Duration = Duration::from_micros(500);

/// The ring buffer and the state of the feeds that follow it.
pub(crate) struct Tail {
    ring: Mutex<Ring>,
    /// The revision at which the ring ends. A change wakes the readers.
    pub(super) end: watch::Sender<Revision>,
    /// The positions of the readers that are waiting for new commits.
    asked: Mutex<Option<AwaitedRange>>,
    asks: Notify,
    pub(super) readers: FeedSlots,
    /// Every commit up to this revision is known to be durable.
    pub(super) durable: AtomicU64,
}

/// The range of positions at which readers are waiting. The store has reached all of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct AwaitedRange {
    pub earliest: Revision,
    pub latest: Revision,
}

/// Consecutive segments, oldest first.
#[derive(Debug, Default)]
struct Ring {
    /// Each segment with the time at which it was added.
    segments: VecDeque<(Arc<Segment>, Instant)>,
    /// The revision at which the first segment begins.
    start: Revision,
    /// The revision at which the last segment ends.
    end: Revision,
    weight: usize,
}

/// The result of looking up a reader's position in the ring.
#[derive(Debug)]
pub(super) enum Found {
    Segment(Arc<Segment>),
    /// The ring has already dropped the commits that follow the position.
    Behind,
    /// The ring has no commit after the position yet.
    AtEnd,
}

impl Ring {
    fn find(&self, after: Revision) -> Found {
        if after < self.start {
            return Found::Behind;
        }
        let at = self.segments.partition_point(|(one, _)| one.until <= after);
        self.segments.get(at).map_or(Found::AtEnd, |(segment, _)| {
            Found::Segment(Arc::clone(segment))
        })
    }

    fn push(&mut self, segment: Segment) {
        assert_eq!(segment.after, self.end, "a gap in the ring");
        self.end = segment.until;
        self.weight += segment.weight;
        let now = Instant::now();
        self.segments.push_back((Arc::new(segment), now));
        let weight_max = if is_under_pressure() {
            WEIGHT_MAX / 32
        } else {
            WEIGHT_MAX
        };
        while self.segments.len() > 1
            && (self.weight > weight_max || now - self.segments[0].1 > AGE_MAX)
        {
            let (oldest, _) = self.segments.pop_front().expect("there is more than one");
            self.weight -= oldest.weight;
            self.start = oldest.until;
        }
    }

    /// Empties the ring, which then continues at `end`.
    pub(super) fn restart(&mut self, end: Revision) {
        *self = Self {
            start: end,
            end,
            ..Self::default()
        };
    }
}

impl Default for Tail {
    fn default() -> Self {
        Self {
            ring: Mutex::default(),
            end: watch::Sender::new(Revision::ZERO),
            asked: Mutex::default(),
            asks: Notify::new(),
            readers: FeedSlots::default(),
            durable: AtomicU64::new(0),
        }
    }
}

impl Tail {
    /// Returns the number of open feeds.
    pub(crate) fn readers(&self) -> usize {
        self.readers.taken()
    }

    pub(super) fn find(&self, after: Revision) -> Found {
        self.ring.lock().find(after)
    }

    /// Empties the ring after the last feed has closed.
    pub(super) fn forget(&self) {
        let mut ring = self.ring.lock();
        let end = ring.end;
        ring.restart(end);
    }

    pub(super) fn ask(&self, after: Revision) {
        let mut asked = self.asked.lock();
        let others = asked.unwrap_or(AwaitedRange {
            earliest: after,
            latest: after,
        });
        *asked = Some(AwaitedRange {
            earliest: others.earliest.min(after),
            latest: others.latest.max(after),
        });
        drop(asked);
        self.asks.notify_one();
    }

    /// Waits for readers to request more commits, and returns the requests since the last call.
    pub(super) async fn next_demand(&self) -> AwaitedRange {
        loop {
            if let Some(asked) = self.asked.lock().take() {
                return asked;
            }
            self.asks.notified().await;
        }
    }

    pub(super) fn end(&self) -> Revision {
        self.ring.lock().end
    }

    pub(super) fn publish(&self, segment: Segment) {
        let end = segment.until;
        self.ring.lock().push(segment);
        self.end.send_replace(end);
    }

    pub(super) fn restart(&self, end: Revision) {
        self.ring.lock().restart(end);
    }

    /// Moves an empty ring forward to the earliest waiting reader. Earlier commits are not needed,
    /// and retention may already have removed them.
    pub(super) fn begin_at(&self, earliest: Revision) {
        let mut ring = self.ring.lock();
        if ring.segments.is_empty() && ring.end < earliest {
            ring.restart(earliest);
        }
    }

    /// Returns how long to pause after publishing, which grows with the number of readers.
    pub(super) fn pause(&self) -> Duration {
        let readers = u32::try_from(self.readers()).unwrap_or(u32::MAX);
        PAUSE_EACH.saturating_mul(readers).min(PAUSE_MAX)
    }
}
