//! Polls the FUSE device briefly for the next request instead of sleeping.
//!
//! A busy program sends each request as soon as the previous one returns. Sleeping in between costs
//! more than most requests: waking a processor takes microseconds, or tens of microseconds in a
//! virtual machine. After replying, a thread therefore polls for a short time, provided that the
//! previous request also arrived within that time. The kernel's haltpoll governor works in the same
//! way.

use std::os::fd::OwnedFd;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The longest time to poll.
const SOON: Duration = Duration::from_micros(100);

/// Polls for requests on at most one thread at a time.
#[derive(Default)]
pub struct RequestPoller {
    device: OnceLock<OwnedFd>,
    /// When a thread last started to poll.
    last: Mutex<Option<Instant>>,
}

impl RequestPoller {
    /// Sets the device to poll.
    pub fn on(&self, device: OwnedFd) {
        // A mount is started only once, so the cell is empty.
        let _ = self.device.set(device);
    }

    /// Notes that a request has arrived. Drop the result after the reply, to poll for the next request.
    #[must_use]
    pub fn serving(&self) -> impl Drop + '_ {
        Serving(self, Instant::now())
    }

    /// Polls after handling a request that came at `arrived`. Returns when another request is ready
    /// or the polling time is over.
    fn wait(&self, arrived: Instant) {
        let (Some(device), Some(mut last)) = (self.device.get(), self.last.try_lock()) else {
            return;
        };
        let now = Instant::now();
        let came_soon = last.is_some_and(|last| arrived.saturating_duration_since(last) < SOON);
        *last = Some(now);
        while came_soon && now.elapsed() < SOON && !is_ready(device) {
            // Let other threads use this processor.
            std::thread::yield_now();
        }
    }
}

struct Serving<'a>(&'a RequestPoller, Instant);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.wait(self.1);
    }
}

/// Returns whether the device is readable. An error counts as readable, so that the reading thread
/// handles it.
fn is_ready(device: &OwnedFd) -> bool {
    let mut device = [PollFd::new(device, PollFlags::IN)];
    poll(&mut device, Some(&Timespec::default())) != Ok(0)
}
