//! Runs heavy work outside the threads that serve requests and consensus, in fair queues.

use std::cell::RefCell;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock, Weak};

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::Span;

use crate::{Capacity, FairSemaphore, Load, Permit};

mod offload;
mod time_slice;

pub use offload::{offload, offload_stream};

/// The queue that most heavy work shares.
pub static GENERAL: LazyLock<Queue> = LazyLock::new(Queue::for_all_cores);

thread_local! {
    /// Set while a job runs. It can be upgraded for as long as the job's caller waits.
    static CALLER: RefCell<Option<Weak<()>>> = const { RefCell::new(None) };
}

/// Limits how many jobs run at once. A job must never wait for another job to start.
pub struct Queue(FairSemaphore);

impl Queue {
    /// Creates a queue for work that needs a limit of its own.
    #[must_use]
    pub fn new(slots: Capacity) -> Self {
        Self(FairSemaphore::new(slots))
    }

    /// Creates a queue in which one tenant can use every core.
    #[must_use]
    pub fn for_all_cores() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get) as u64;
        Self::new(Capacity::slots(cores, 2 * cores))
    }

    /// Returns the number of jobs of the current tenant's zone that have not started.
    #[must_use]
    pub fn waiting_in_zone(&self) -> usize {
        self.0.waiting_in_zone()
    }

    /// Runs `work` on the blocking thread pool when it is the current tenant's turn.
    ///
    /// If the future is dropped, waiting work never starts, and [`check_wanted`] fails in running work.
    ///
    /// # Errors
    ///
    /// `Unavailable` if `work` panics, or if the runtime shuts down.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let ((send, done), caller) = (oneshot::channel(), Arc::new(()));
        let job = move |slot: Permit| {
            let output = work();
            // Otherwise the caller's next job could find its own tenant busy.
            drop(slot);
            drop(send.send(output));
        };
        let _ticket = self
            .0
            .enqueue(1, starter(Box::new(job), Arc::downgrade(&caller)));
        done.await
            .map_err(|_| Error::unavailable("a background computation was interrupted; try again"))
    }
}

type Job = Box<dyn FnOnce(Permit) + Send>;

/// Returns the function that starts a job. The caller takes no part in that, so no slot is ever held
/// by a future that nobody polls.
fn starter(job: Job, caller: Weak<()>) -> Job {
    let (runtime, span) = (Handle::current(), Span::current());
    Box::new(move |slot| {
        // A runtime that is shutting down drops the closure under its own lock. The slot must outlive
        // that, because its release starts the next job.
        let kept = Arc::new(Mutex::new(Some((job, slot))));
        let passed = Arc::clone(&kept);
        runtime.spawn_blocking(move || {
            let (job, slot) = passed.lock().take().expect("a job starts once");
            let _slice = slot.is_zone_busy.then(time_slice::lengthen);
            CALLER.set(Some(caller));
            drop(catch_unwind(AssertUnwindSafe(|| {
                span.in_scope(|| job(slot));
            })));
            CALLER.set(None);
        });
    })
}

/// Works like [`Queue::run`], in the [`GENERAL`] queue.
pub fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    GENERAL.run(work)
}

/// Returns the load of the queue of [`compute`].
#[must_use]
pub fn load() -> Load {
    GENERAL.0.load()
}

/// Fails within a job whose caller has gone. Long work calls this between its steps.
pub fn check_wanted() -> Result<()> {
    match CALLER.with_borrow(|caller| caller.as_ref().map(Weak::strong_count)) {
        Some(0) => Err(Error::unavailable("the request was cancelled")),
        _ => Ok(()),
    }
}
