//! Keeps a connection on its thread when it wakes itself.
//!
//! hyper passes the body of an HTTP/1 request through a channel whose two ends are in the same task.
//! Tokio treats a task that is woken while it runs as one that yields: it queues the task and wakes
//! another thread, which may take the task over. That would happen twice for each small upload.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;
use tokio::task::coop::has_budget_remaining;

/// The most polls in one turn of the task, so that a future that wakes itself in order to yield still does.
const POLLS_MAX: usize = 4;

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Notes a wake-up during a poll, and passes any other on to the task.
#[derive(Default)]
struct Wakes {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if (self.state.fetch_or(WOKEN, Ordering::AcqRel) & POLLING) == 0 {
            self.task.wake();
        }
    }
}

/// Runs `future`, and polls it again at once if it is woken during a poll.
pub fn repolling<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let (mut future, wakes) = (Box::pin(future), Arc::new(Wakes::default()));
    let waker = Waker::from(Arc::clone(&wakes));
    poll_fn(move |context| {
        wakes.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            // Unlike a store, a swap makes visible what was done before the wake-up that it clears.
            wakes.state.swap(POLLING, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            let is_woken = (wakes.state.swap(0, Ordering::AcqRel) & WOKEN) != 0;
            if polled.is_ready() || !is_woken {
                return polled;
            }
            if !has_budget_remaining() {
                break;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}
