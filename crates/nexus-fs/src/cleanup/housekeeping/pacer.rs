//! Limits the time and the bandwidth that the housekeeping of all zones of a node takes together.

use std::num::NonZeroU64;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};

/// A turn is passed on after this time, so that a zone whose store hangs does not stop the others.
const TURN_MAX: Duration = Duration::from_millis(250);

/// Gives out one turn at a time, in order of arrival, with a rest after each.
pub(super) struct Pacer {
    percent: u32,
    /// When the last turn began, and a channel that reports when it ended.
    last: Mutex<Option<(Instant, oneshot::Receiver<Instant>)>>,
}

/// The permission to do one short step of work. The turn ends when this is dropped.
pub(crate) struct Turn(Option<oneshot::Sender<Instant>>);

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(ended) = self.0.take() {
            _ = ended.send(Instant::now());
        }
    }
}

impl Pacer {
    /// Creates a pacer whose turns take `percent` of the time, from 1 to 100.
    pub(super) fn new(percent: u32) -> Self {
        let last = Mutex::default();
        Self { percent, last }
    }

    pub(super) async fn turn(&self) -> Turn {
        let mut last = self.last.lock().await;
        if let Some((began, ended)) = last.take() {
            let latest = began + TURN_MAX;
            let ended = timeout_at(latest, ended).await.ok().and_then(Result::ok);
            let took = ended.unwrap_or(latest).min(latest) - began;
            sleep_until(began + took * 100 / self.percent).await;
        }
        let (end, ended) = oneshot::channel();
        *last = Some((Instant::now(), ended));
        Turn(Some(end))
    }
}

/// Limits the average number of bytes per second.
pub(super) struct Throttle {
    bytes_per_second: NonZeroU64,
    /// When the bytes counted so far are within the limit.
    paid_at: parking_lot::Mutex<Instant>,
}

impl Throttle {
    pub(super) fn new(bytes_per_second: NonZeroU64) -> Self {
        let paid_at = Instant::now().into();
        Self {
            bytes_per_second,
            paid_at,
        }
    }

    /// Counts bytes that were read, and waits until the average is within the limit again.
    pub(super) async fn pay(&self, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.get() as f64);
        let until = {
            let mut paid_at = self.paid_at.lock();
            *paid_at = Instant::now().max(*paid_at) + time;
            *paid_at
        };
        sleep_until(until).await;
    }
}
