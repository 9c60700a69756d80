//! A lock for each upload, which a newer request can pre-empt.
//!
//! A client whose connection was cut reconnects before the node notices the cut. The older request
//! therefore stops reading as soon as a newer one arrives.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};

/// The locks of the uploads that are in use or awaited, by upload name.
#[derive(Default)]
pub(crate) struct UploadLocks(Mutex<HashMap<String, Weak<LockState>>>);

struct LockState {
    /// The number of requests for the lock so far.
    came: watch::Sender<u64>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// Exclusive access to one upload, until it is dropped.
pub(crate) struct UploadGuard {
    number: u64,
    came: watch::Receiver<u64>,
    _line: Arc<LockState>,
    _held: OwnedMutexGuard<()>,
}

impl UploadLocks {
    pub(crate) fn is_in_use(&self, name: &str) -> bool {
        self.0
            .lock()
            .get(name)
            .is_some_and(|line| line.strong_count() > 0)
    }

    /// Signals the current holder to stop, and waits until it has released the lock.
    pub(crate) async fn take(&self, name: &str) -> UploadGuard {
        let line = self.line(name);
        let mut number = 0;
        line.came.send_modify(|came| {
            *came += 1;
            number = *came;
        });
        UploadGuard {
            number,
            came: line.came.subscribe(),
            _held: Arc::clone(&line.turn).lock_owned().await,
            _line: line,
        }
    }

    fn line(&self, name: &str) -> Arc<LockState> {
        let mut lines = self.0.lock();
        if let Some(line) = lines.get(name).and_then(Weak::upgrade) {
            return line;
        }
        lines.retain(|_, line| line.strong_count() > 0);
        let line = Arc::new(LockState {
            came: watch::Sender::new(0),
            turn: Arc::default(),
        });
        lines.insert(name.to_owned(), Arc::downgrade(&line));
        line
    }
}

impl UploadGuard {
    /// Waits until a newer request wants the lock.
    pub(crate) async fn preempted(&mut self) {
        let number = self.number;
        let newer = self.came.wait_for(|came| *came > number).await;
        newer.expect("the lock's state owns the sender");
    }
}
