//! Closes the node's handles in the background, several in one call.

use std::sync::Arc;
use std::time::Duration;

use nexus_client::Inodes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// How long closing a handle is delayed, so that several handles are closed in one call.
const GATHER_FOR: Duration = Duration::from_millis(5);
/// The delay after a call that closed several handles, because more are likely to follow.
const GATHER_IN_BURST_FOR: Duration = Duration::from_millis(50);
/// The maximum number of handles in one call.
pub(crate) const NAMED_MAX: usize = 16_384;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a caller waits for the queue. Handles that are not closed expire with their lease.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The handles that wait to be closed. Its task runs until it is dropped.
pub(crate) struct Closing {
    queue: Arc<Queue>,
    wake: mpsc::Sender<()>,
}

struct Queue {
    inodes: Inodes,
    /// Bounded by the number of handles that were open.
    handles: Mutex<Vec<u64>>,
    /// Held during a call, so that `drain` also waits for the handles in it.
    turn: tokio::sync::Mutex<()>,
}

impl Closing {
    pub(crate) fn start(inodes: Inodes) -> Self {
        let (wake, mut woken) = mpsc::channel(1);
        let queue = Arc::new(Queue {
            inodes,
            handles: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        });
        let waiting = Arc::clone(&queue);
        tokio::spawn(async move {
            while woken.recv().await.is_some() {
                sleep(GATHER_FOR).await;
                if waiting.send().await > 1 {
                    sleep(GATHER_IN_BURST_FOR).await;
                }
            }
        });
        Self { queue, wake }
    }

    pub(crate) fn add(&self, handle: u64) {
        self.queue.handles.lock().push(handle);
        // If the channel is full, the task is about to wake anyway.
        _ = self.wake.try_send(());
    }

    /// Closes the waiting handles now. Without this at an unmount, the node would take their files to
    /// be open for a minute.
    pub(crate) async fn drain(&self) {
        _ = timeout(DRAIN_TIMEOUT, self.queue.send()).await;
    }
}

impl Queue {
    /// Returns the number of handles that were waiting.
    async fn send(&self) -> usize {
        let _turn = self.turn.lock().await;
        let handles = std::mem::take(&mut *self.handles.lock());
        for handles in handles.chunks(NAMED_MAX) {
            let close = self.inodes.close(handles.to_vec());
            if let Ok(Err(error)) = timeout(CALL_TIMEOUT, close).await {
                tracing::debug!(
                    ?error,
                    "cannot close file handles; they will expire with their lease"
                );
            }
        }
        handles.len()
    }
}
