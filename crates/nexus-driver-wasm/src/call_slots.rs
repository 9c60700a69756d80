//! Limits the number of concurrent plugin calls, and runs the epoch timer that makes them yield.
//!
//! Interruption uses epochs rather than fuel, because epochs measure time however much work a
//! single instruction such as `memory.fill` does.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::config::CALLS_MAX;

/// How long a plugin runs before it yields its thread.
const TICK: Duration = Duration::from_millis(1);

pub(crate) struct CallSlots {
    free: Arc<Semaphore>,
    wake_clock: SyncSender<()>,
}

impl CallSlots {
    /// Starts the timer on a dedicated thread, because plugins may occupy all of Tokio's threads.
    /// The timer pauses while no call is running, and exits when this value is dropped.
    pub(crate) fn new(engine: wasmtime::Engine) -> std::io::Result<Self> {
        let free = Arc::new(Semaphore::new(CALLS_MAX as usize));
        let (wake_clock, woken) = sync_channel(1);
        let watched = free.clone();
        let clock = thread::Builder::new().name("plugin-clock".into());
        clock.spawn(move || {
            while watched.available_permits() < CALLS_MAX as usize || woken.recv().is_ok() {
                #[expect(
                    clippy::disallowed_methods,
                    reason = "a timer has to wait for real time to pass"
                )]
                thread::sleep(TICK);
                engine.increment_epoch();
            }
        })?;
        Ok(Self { free, wake_clock })
    }

    pub(crate) async fn take(&self) -> SemaphorePermit<'_> {
        let turn = self
            .free
            .acquire()
            .await
            .expect("the semaphore is never closed");
        // If the channel is full, a wake-up is already pending.
        let _ = self.wake_clock.try_send(());
        turn
    }
}
