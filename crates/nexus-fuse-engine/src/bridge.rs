//! Runs the kernel's requests as asynchronous tasks, with a concurrency limit and a deadline, and
//! sends the replies.

use std::future::Future;
use std::os::fd::OwnedFd;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use fuser::{
    Errno, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyLock,
    ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr,
};
use futures::FutureExt;
use nexus_kernel::Error;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::errno::errno;
use crate::request_poller::RequestPoller;

/// The reason why a request failed: a full error that can be logged, or only an error number.
pub(crate) enum RequestError {
    Error(Error),
    Errno(Errno),
}

pub(crate) type FuseResult<T> = Result<T, RequestError>;

impl From<Error> for RequestError {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl From<Errno> for RequestError {
    fn from(errno: Errno) -> Self {
        Self::Errno(errno)
    }
}

/// Runs requests with a concurrency limit and a deadline for each.
pub(crate) struct Bridge {
    runtime: Handle,
    slots: Arc<Semaphore>,
    slots_max: u32,
    deadline: Duration,
    poller: RequestPoller,
}

impl Bridge {
    pub(crate) fn new(runtime: Handle, slots_max: u32, deadline: Duration) -> Self {
        Self {
            runtime,
            slots: Arc::new(Semaphore::new(slots_max as usize)),
            slots_max,
            deadline,
            poller: RequestPoller::default(),
        }
    }

    /// Enables polling of this FUSE device for requests that arrive in quick succession.
    pub(crate) fn enable_polling(&self, device: OwnedFd) {
        self.poller.on(device);
    }

    /// Runs `work` and replies with its result: immediately if it does not have to wait, otherwise
    /// from a task. Blocks until a slot is free if too many requests are in progress.
    pub(crate) fn serve<R, T>(
        &self,
        operation: &'static str,
        reply: R,
        work: impl Future<Output = FuseResult<T>> + Send + 'static,
        answer: impl FnOnce(R, T) + Send + 'static,
    ) where
        R: ErrorReply,
        T: Send,
    {
        let deadline = self.deadline;
        let task = async move {
            match within(deadline, operation, work).await {
                Some(Ok(done)) => answer(reply, done),
                Some(Err(refusal)) => reply.refuse(refusal.number(operation)),
                None => reply.refuse(Errno::EIO),
            }
        };
        self.start(task);
    }

    /// Like [`serve`](Self::serve), for a request that waits for other programs. The request has no
    /// deadline and occupies no slot.
    pub(crate) fn serve_without_deadline<R, T>(
        &self,
        operation: &'static str,
        reply: R,
        work: impl Future<Output = FuseResult<T>> + Send + 'static,
        answer: impl FnOnce(R, T) + Send + 'static,
    ) where
        R: ErrorReply,
        T: Send,
    {
        self.runtime.spawn(async move {
            match work.await {
                Ok(done) => answer(reply, done),
                Err(refusal) => reply.refuse(refusal.number(operation)),
            }
        });
    }

    /// Like [`serve`](Self::serve), for a reply that `work` fills itself.
    pub(crate) fn fill<R: IncrementalReply>(
        &self,
        operation: &'static str,
        work: impl Future<Output = (R, FuseResult<()>)> + Send + 'static,
    ) {
        let deadline = self.deadline;
        self.start(async move {
            // Dropping a reply sends EIO.
            match within(deadline, operation, work).await {
                Some((reply, Ok(()))) => reply.filled(),
                Some((reply, Err(refusal))) => reply.refuse(refusal.number(operation)),
                None => {}
            }
        });
    }

    fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _serving = self.poller.serving();
        // A panic must not end the thread that reads requests. The dropped reply sends EIO.
        let mut task = Box::pin(AssertUnwindSafe(task).catch_unwind());
        let entered = self.runtime.enter();
        let done = (&mut task).now_or_never();
        drop(entered);
        if done.is_none() {
            self.spawn(task.map(drop));
        }
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let slots = Arc::clone(&self.slots);
        // This task continues immediately, because it may hold a lock that other tasks need. The
        // limit delays the next request instead.
        self.runtime.spawn(async move {
            work.await;
            slots.add_permits(1);
        });
        let slot = match self.slots.try_acquire() {
            Ok(slot) => Ok(slot),
            Err(_) => self.runtime.block_on(self.slots.acquire()),
        };
        slot.expect("the slots are never closed").forget();
    }

    /// Waits until no request is in progress.
    pub(crate) async fn idle(&self) {
        let all = self.slots.acquire_many(self.slots_max).await;
        drop(all);
    }

    /// Blocks on `work` until `deadline`. The calling thread must not belong to the runtime.
    pub(crate) fn finish(&self, deadline: Duration, work: impl Future<Output = ()>) {
        let work = async { tokio::time::timeout(deadline, work).await };
        if self.runtime.block_on(work).is_err() {
            tracing::error!(
                ?deadline,
                "timed out while storing the last writes; they may be lost"
            );
        }
    }
}

/// Runs `work` and returns `None` if the deadline passes first.
async fn within<T>(
    deadline: Duration,
    operation: &'static str,
    work: impl Future<Output = T>,
) -> Option<T> {
    let done = tokio::time::timeout(deadline, work).await;
    if done.is_err() {
        tracing::error!(
            operation,
            ?deadline,
            "the request timed out; the caller receives EIO"
        );
    }
    done.ok()
}

impl RequestError {
    /// Returns whether the error is `ESTALE`, which makes the kernel resolve the path again.
    pub(crate) fn is_stale(&self) -> bool {
        let number = match self {
            Self::Errno(number) => *number,
            Self::Error(error) => errno(error),
        };
        number.code() == Errno::ESTALE.code()
    }

    /// Returns the error number for the reply, and logs the full error if there is one.
    pub(crate) fn number(self, operation: &'static str) -> Errno {
        match self {
            Self::Errno(number) => number,
            Self::Error(error) => {
                let number = errno(&error);
                if number.code() == Errno::EIO.code() {
                    tracing::error!(operation, ?error, "failed");
                } else if error.fact("restricted").is_some() {
                    tracing::warn!(operation, ?error, "refused");
                } else {
                    tracing::debug!(operation, ?error, "refused");
                }
                number
            }
        }
    }
}

/// A reply that can be an error.
pub(crate) trait ErrorReply: Send + 'static {
    fn refuse(self, errno: Errno);
}

/// A reply that is filled one entry at a time.
pub(crate) trait IncrementalReply: ErrorReply {
    fn filled(self);
}

macro_rules! refuse {
    ($($reply:ident),+) => {
        $(impl ErrorReply for $reply {
            fn refuse(self, errno: Errno) {
                self.error(errno);
            }
        })+
    };
}

refuse!(
    ReplyAttr,
    ReplyCreate,
    ReplyData,
    ReplyDirectory,
    ReplyEmpty,
    ReplyEntry,
    ReplyLock,
    ReplyOpen,
    ReplyStatfs,
    ReplyWrite,
    ReplyXattr
);
