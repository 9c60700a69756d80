//! The queue of changes that are waiting for the thread that writes the write-ahead log.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{ObjectKey, PutMode, Timestamp};
use nexus_resources::worker::Worker;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::deletes::{PendingDelete, PendingDeletes};
use crate::error::{Failure, Result};
use crate::staging::StagedFile;

/// A queued change and the channel for its result.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) change: Change,
    /// Whether to reply only after a flush.
    pub(crate) durable: bool,
    pub(crate) reply: oneshot::Sender<Result<Done>>,
    /// Released when the change has been applied.
    pub(crate) held: HeldByRequest,
}

/// The resources that a request holds while it is queued and while it is applied.
#[derive(Debug, Default)]
pub(crate) struct HeldByRequest {
    /// The request's share of the queue's capacity.
    _space: Option<OwnedSemaphorePermit>,
    _delete: Option<PendingDelete>,
}

#[derive(Debug)]
pub(crate) enum Change {
    /// Stores a blob in the write-ahead log.
    Put {
        key: ObjectKey,
        content: Content,
        modified: Timestamp,
        mode: PutMode,
    },
    /// Makes a staged file the content of a key.
    Place {
        key: ObjectKey,
        file: StagedFile,
        mode: PutMode,
    },
    Delete {
        key: ObjectKey,
        modified: Timestamp,
    },
    /// Writes records for these staged files, whose contents are now durable.
    Log {
        staged: Vec<u64>,
    },
    /// Seals the active segment, so that it is checkpointed.
    Rotate,
    /// Seals the active segment even if it is empty, and stops reusing all existing segment files,
    /// because they contain deleted blobs.
    Renew,
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Stored,
    /// The key already exists. `unlogged` is set if its blob is a staged file with no log record.
    Taken {
        unlogged: bool,
    },
    Deleted {
        existed: bool,
    },
    Nothing,
}

/// The bytes of a small blob.
#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) size: usize,
}

impl Content {
    pub(crate) fn push(&mut self, piece: Bytes) {
        self.size += piece.len();
        self.pieces.push(piece);
    }
}

/// A bounded queue with many asynchronous senders, and one consumer thread that takes all requests
/// at once.
#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<State>,
    /// The consumer.
    pub(crate) worker: Worker,
    space: Arc<Semaphore>,
    bytes_max: usize,
    deletes: PendingDeletes,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Request>,
    closed: bool,
}

/// The result of taking the queued requests.
#[derive(Debug)]
pub(crate) enum Taken {
    Group(Vec<Request>),
    Empty,
    /// The queue is closed and empty.
    Closed,
}

impl Queue {
    /// The minimum capacity that a request uses, which bounds the number of small requests.
    const REQUEST_BYTES_MIN: usize = 1024;

    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            state: Mutex::default(),
            worker: Worker::new("nexus-journal"),
            space: Arc::new(Semaphore::new(bytes_max)),
            bytes_max,
            deletes: PendingDeletes::default(),
        }
    }

    /// Waits for space, queues a change, and waits until it has been applied.
    pub(crate) async fn submit(&self, change: Change, durable: bool) -> Result<Done> {
        let bytes = change
            .bytes()
            .clamp(Self::REQUEST_BYTES_MIN, self.bytes_max);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let space = self.space.clone().acquire_many_owned(bytes).await;
        let space = space.map_err(|_closed| Failure::stopped().not_applied())?;
        let (reply, done) = oneshot::channel();
        let held = HeldByRequest {
            _space: Some(space),
            _delete: change.deleted_key().map(|key| self.deletes.begin(key)),
        };
        self.push(Request {
            change,
            durable,
            reply,
            held,
        })?;
        done.await
            .unwrap_or_else(|_dropped| Err(Failure::stopped()))
    }

    /// Returns whether a delete of the key is pending, in which case a later caller must not rely
    /// on the blob's existence. Returns false only when all earlier deletes are visible, including
    /// those of cancelled callers.
    pub(crate) fn is_deleting(&self, key: &ObjectKey) -> bool {
        self.deletes.has(key)
    }

    fn push(&self, request: Request) -> Result<()> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Failure::stopped().not_applied());
        }
        state.waiting.push_back(request);
        drop(state);
        self.worker.wake();
        Ok(())
    }

    /// Takes all queued requests.
    pub(crate) fn take(&self) -> Taken {
        let mut state = self.state.lock();
        match (state.waiting.is_empty(), state.closed) {
            (false, _) => Taken::Group(state.waiting.drain(..).collect()),
            (true, false) => Taken::Empty,
            (true, true) => Taken::Closed,
        }
    }

    /// Rejects new requests. Requests that are already queued are still applied.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.space.close();
        self.worker.wake();
    }
}

impl Change {
    fn deleted_key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Delete { key, .. } => Some(key),
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Put { content, .. } => content.size,
            Self::Log { staged } => staged.len() * Queue::REQUEST_BYTES_MIN,
            _ => 0,
        }
    }
}
