//! How many calls run at one time, and the clock that makes them yield.
//!
//! Epochs and not fuel, since they go by time, however much work one instruction like `memory.fill` is.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::config::CALLS_MAX;

/// For so long a plugin keeps its thread.
const TICK: Duration = Duration::from_millis(1);

pub(crate) struct Turns {
    free: Arc<Semaphore>,
    wake_clock: SyncSender<()>,
}

impl Turns {
    /// The clock has a thread of its own, as plugins may hold all those of tokio. It rests while no call runs, and ends
    /// when this is dropped.
    pub(crate) fn new(engine: wasmtime::Engine) -> std::io::Result<Self> {
        let free = Arc::new(Semaphore::new(CALLS_MAX as usize));
        let (wake_clock, woken) = sync_channel(1);
        let watched = free.clone();
        let clock = thread::Builder::new().name("plugin-clock".into());
        clock.spawn(move || {
            while watched.available_permits() < CALLS_MAX as usize || woken.recv().is_ok() {
                #[expect(
                    clippy::disallowed_methods,
                    reason = "it is time that a clock waits for"
                )]
                thread::sleep(TICK);
                engine.increment_epoch();
            }
        })?;
        Ok(Self { free, wake_clock })
    }

    pub(crate) async fn take(&self) -> SemaphorePermit<'_> {
        let turn = self.free.acquire().await.expect("it is never closed");
        // If the channel is full, the clock will wake anyway.
        let _ = self.wake_clock.try_send(());
        turn
    }
}
