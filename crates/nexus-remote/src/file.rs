//! An open file on a remote node: buffers writes, sends them in order, and resends them if the node
//! restarts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nexus_client::{Finish, Inodes, Opened, Piece, READ_AT_BYTES_MAX, Stat};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_types::CONTENT_BYTES_MAX;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::locks::{self, Locks};
use crate::retry::{Retry, with_retries};
use crate::shared::Shared;
use crate::write_ahead_log::{CALL_BYTES_MAX, Next, Reopened, WriteAheadLog};

mod quota;

use quota::Extent;

/// The size at which a file's write-ahead log is flushed. The node would flush at this size too.
const WAL_BYTES_MAX: usize = 64 << 20;

/// The number of leading bytes that are prefetched when a file is opened for reading.
pub(crate) const HEAD_BYTES: u32 = 64 << 10;
/// How long prefetched bytes stay valid, which is about the delay of the change feed.
const HEAD_KEPT_FOR: Duration = Duration::from_millis(50);

/// An open file. All writers of an inode share one instance, so that their writes have a single
/// order.
pub(crate) struct OpenFile {
    shared: Arc<Shared>,
    inodes: Inodes,
    ino: u64,
    writes: bool,
    /// The prefetched leading bytes, for the next read.
    head: parking_lot::Mutex<Option<Head>>,
    state: Mutex<State>,
    /// Whether there are unsent writes. It can be read without locking `state`.
    buffered: AtomicBool,
    /// Whether there are unflushed writes. It can be read without locking `state`.
    written: AtomicBool,
    /// The size of the write-ahead log in bytes, as last counted.
    counted: AtomicUsize,
    /// When the oldest unflushed write was made.
    since: parking_lot::Mutex<Option<Instant>>,
    /// Whether the locks under which the file was written have expired.
    is_discarded: AtomicBool,
    /// The number of opens that share this instance, maintained by the table of open files.
    pub(crate) users: AtomicUsize,
}

struct State {
    /// The node's handle, or `None` if the node has lost it.
    handle: Option<u64>,
    wal: WriteAheadLog,
    extent: Extent,
    /// Whether the node lost the unflushed writes and another client has since changed the file.
    is_changed: bool,
}

/// The leading bytes of a file, prefetched when it was opened.
struct Head {
    bytes: Bytes,
    /// The value of the volume's write counter before the file was opened.
    writes: u64,
    /// When the bytes expire.
    ends: Instant,
}

impl OpenFile {
    /// Wraps a file that the node has just opened.
    pub(crate) fn new(
        shared: Arc<Shared>,
        inodes: Inodes,
        opened: &Opened,
        writes: bool,
    ) -> Arc<Self> {
        let file = Arc::new(Self {
            inodes,
            ino: opened.stat.ino,
            writes,
            state: Mutex::new(State {
                handle: opened.handle,
                is_changed: false,
                wal: WriteAheadLog::new(opened.stat.size),
                extent: Extent::of(opened),
            }),
            head: parking_lot::Mutex::default(),
            buffered: AtomicBool::new(false),
            written: AtomicBool::new(false),
            counted: AtomicUsize::new(0),
            since: parking_lot::Mutex::default(),
            is_discarded: AtomicBool::new(false),
            users: AtomicUsize::new(1),
            shared,
        });
        if let Some(handle) = opened.handle {
            file.shared.open.add_handle(handle);
        }
        file
    }

    /// Caches the prefetched bytes. `writes` is the write counter from before they were fetched.
    pub(crate) fn keep_head(&self, bytes: Bytes, writes: u64) {
        let ends = Instant::now() + HEAD_KEPT_FOR;
        *self.head.lock() = Some(Head {
            bytes,
            writes,
            ends,
        });
    }

    /// Returns the requested range from the prefetched bytes, if they are fresh and nothing has
    /// been written since.
    fn take_head(&self, offset: u64, length: usize) -> Option<Bytes> {
        let Head {
            bytes,
            writes,
            ends,
        } = self.head.lock().take()?;
        if writes != self.shared.open.writes() || Instant::now() >= ends {
            return None;
        }
        let start = usize::try_from(offset).ok()?;
        let end = start.checked_add(length)?;
        let is_whole = bytes.len() < HEAD_BYTES as usize;
        if end > bytes.len() && !is_whole {
            return None;
        }
        Some(bytes.slice(start.min(bytes.len())..end.min(bytes.len())))
    }

    pub(crate) fn ino(&self) -> u64 {
        self.ino
    }

    /// Returns how long a call to the node may take, including retries.
    pub(crate) fn patience(&self) -> Duration {
        self.shared.patience
    }

    pub(crate) fn locks(&self) -> Result<&Arc<Locks>> {
        let locks = self.shared.locks.as_ref();
        locks.ok_or_else(|| {
            Error::unsupported("this node does not support locks across mounts; upgrade it")
        })
    }

    /// Discards the unflushed writes after the file's locks have expired, because other clients may
    /// have changed the file. Later opens start from the node's content.
    pub(crate) fn discard_writes(&self) {
        self.is_discarded.store(true, Ordering::Release);
        self.shared.open.forget_writer(self);
    }

    /// Returns whether the file has unflushed writes.
    pub(crate) fn is_written(&self) -> bool {
        self.written.load(Ordering::Acquire)
    }

    /// Returns the number of unflushed bytes.
    pub(crate) fn held(&self) -> usize {
        self.counted.load(Ordering::Acquire)
    }

    /// Returns whether a write has been unflushed for at least `age`.
    pub(crate) fn is_older_than(&self, age: Duration) -> bool {
        self.since
            .lock()
            .is_some_and(|since| since.elapsed() >= age)
    }

    /// Sends the buffered writes.
    pub(crate) async fn send_buffered(&self) -> Result<()> {
        if !self.buffered.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut state = self.state.lock().await;
        self.send_for_others(&mut state).await
    }

    /// Sends the buffered writes, and checks that the node still has the earlier ones.
    pub(crate) async fn settle(&self) -> Result<()> {
        if !self.is_written() {
            return Ok(());
        }
        let mut state = self.state.lock().await;
        let known = state.handle.filter(|_| !state.wal.is_unsent());
        if let Some(handle) = known {
            let ask = |_| self.inodes.keep_alive(vec![handle]);
            if !with_retries(self.shared.patience, ask).await?.is_empty() {
                self.lost(&mut state);
            }
        }
        self.send_for_others(&mut state).await
    }

    /// Sends the buffered writes on behalf of a reader. If the writes were lost, the reader
    /// continues with the node's content and only the writers get the error.
    async fn send_for_others(&self, state: &mut State) -> Result<()> {
        let sent = self.send(state, Finish::Nothing).await;
        let is_given_up = state.is_changed || self.is_discarded.load(Ordering::Acquire);
        if is_given_up { Ok(()) } else { sent }
    }

    /// Truncates or extends the file, in order with the other writes.
    pub(crate) async fn resize(&self, size: u64) -> Result<()> {
        self.write(Piece::Truncate(size)).await
    }

    pub(crate) async fn write(&self, write: Piece) -> Result<()> {
        if !self.writes {
            return Err(Error::denied(
                "the file is open only for reading; open it for writing",
            ));
        }
        if let Piece::Put(offset, bytes) = &write {
            check_size(offset.saturating_add(bytes.len() as u64))?;
        } else if let Piece::Truncate(size) = &write {
            check_size(*size)?;
        }
        self.shared.open.make_room().await?;
        let mut state = self.state.lock().await;
        self.check(&mut state)?;
        self.make_room(&mut state).await?;
        self.admit(&mut state, &write).await?;
        match write {
            Piece::Put(offset, bytes) => put(&mut state.wal, offset, bytes),
            Piece::Append(mut bytes) => {
                while !bytes.is_empty() {
                    let call = bytes.split_to(bytes.len().min(CALL_BYTES_MAX));
                    state.wal.append(call);
                }
            }
            Piece::Truncate(size) => state.wal.truncate(size),
        }
        self.note(&state);
        self.shared.open.count_write();
        Ok(())
    }

    async fn make_room(&self, state: &mut State) -> Result<()> {
        if state.wal.bytes() >= WAL_BYTES_MAX {
            return self.send(state, self.flushes()).await;
        }
        if state.wal.is_full() {
            return self.send(state, Finish::Nothing).await;
        }
        Ok(())
    }

    fn note(&self, state: &State) {
        self.buffered
            .store(state.wal.is_unsent(), Ordering::Release);
        self.written.store(!state.wal.is_empty(), Ordering::Release);
        let now = state.wal.bytes();
        let before = self.counted.swap(now, Ordering::AcqRel);
        self.shared.open.count_held(before, now);
        let mut since = self.since.lock();
        *since = (!state.wal.is_empty()).then(|| since.unwrap_or_else(Instant::now));
    }

    fn check(&self, state: &mut State) -> Result<()> {
        if self.is_discarded.load(Ordering::Acquire) {
            state.wal = WriteAheadLog::default();
            self.note(state);
            return Err(locks::lost(self.ino));
        }
        if state.is_changed {
            return Err(changed(self.ino));
        }
        Ok(())
    }

    fn flushes(&self) -> Finish {
        match self.shared.durability {
            Durability::Sync => Finish::Fsync,
            Durability::Relaxed => Finish::Flush,
        }
    }

    pub(crate) async fn flush(&self) -> Result<()> {
        if !self.writes {
            return Ok(());
        }
        let mut state = self.state.lock().await;
        self.check(&mut state)?;
        if state.wal.is_empty() {
            return Ok(());
        }
        self.send(&mut state, self.flushes()).await
    }

    pub(crate) async fn fsync(&self) -> Result<()> {
        if !self.writes {
            return self.shared.sync().await;
        }
        let mut state = self.state.lock().await;
        self.send(&mut state, Finish::Fsync).await
    }

    /// Sends all unsent writes and then applies `finish`. After a failure, the writes stay in the
    /// log for a later attempt.
    async fn send(&self, state: &mut State, finish: Finish) -> Result<()> {
        let mut patience = Retry::new(self.shared.patience);
        let sent = loop {
            let step = self.step(state, finish);
            match patience.once(step).await {
                Ok(true) => break Ok(()),
                Ok(false) => {}
                Err(error) if is_lost(&error) => self.lost(state),
                Err(error) if let Some(locker) = locks::ended(&error) => {
                    self.locks()?.ended(locker);
                }
                Err(error) => {
                    if let Err(error) = patience.rest(error).await {
                        break Err(error);
                    }
                }
            }
        };
        self.note(state);
        sent
    }

    /// Makes one call to the node, and returns whether it was the last.
    async fn step(&self, state: &mut State, finish: Finish) -> Result<bool> {
        self.check(state)?;
        let handle = self.handle(state).await?;
        self.check(state)?;
        let State { wal, .. } = state;
        let fence = self.shared.locks.as_ref();
        let fence = fence.and_then(|locks| locks.fence_for(self.ino));
        match wal.next() {
            Next::Check(offset, bytes) => {
                let there = self.inodes.read(handle, offset, bytes.len()).await?;
                wal.checked(there == bytes);
                Ok(false)
            }
            Next::Call(sequence, pieces) => {
                let finish = if wal.is_last_call() {
                    finish
                } else {
                    Finish::Nothing
                };
                let written = self
                    .inodes
                    .write_under(fence, handle, sequence, pieces, finish);
                wal.answered(&written.await?);
                if finish != Finish::Nothing {
                    wal.flushed();
                }
                Ok(!wal.is_unsent())
            }
            Next::Done
                if finish == Finish::Nothing || wal.is_empty() && finish == Finish::Flush =>
            {
                Ok(true)
            }
            Next::Done => {
                let sequence = wal.next_sequence();
                self.inodes
                    .write_under(fence, handle, sequence, vec![], finish)
                    .await?;
                wal.flushed();
                Ok(true)
            }
        }
    }

    /// Returns the node's handle for the file, reopening the file if the node has lost it.
    async fn handle(&self, state: &mut State) -> Result<u64> {
        if let Some(handle) = state.handle {
            return Ok(handle);
        }
        let opened = self.inodes.open(self.ino, self.writes, 0).await?;
        let handle = opened.handle.ok_or_else(missing_handle)?;
        self.reconcile(state, handle, &opened.stat).await?;
        self.shared.open.add_handle(handle);
        state.handle = Some(handle);
        Ok(handle)
    }

    /// Checks that resending the writes will not overwrite changes that other clients have made
    /// since.
    async fn reconcile(&self, state: &mut State, handle: u64, stat: &Stat) -> Result<()> {
        let is_kept = match state.wal.reopened(stat.version, stat.size) {
            Reopened::AsBefore => return Ok(()),
            Reopened::Compare(image) => self.has(handle, image).await?,
            Reopened::Changed => false,
        };
        if is_kept {
            state.wal.kept();
            return Ok(());
        }
        tracing::error!(
            ino = self.ino,
            "discarding unflushed writes to a file: the node lost them, and another \
             client has since changed the file"
        );
        state.wal = WriteAheadLog::default();
        state.is_changed = true;
        self.note(state);
        // Later opens start from the node's content.
        self.shared.open.forget_writer(self);
        Ok(())
    }

    /// Returns whether the file contains all of these byte ranges.
    async fn has(&self, handle: u64, image: Vec<(u64, Bytes)>) -> Result<bool> {
        for (offset, bytes) in image {
            if self.inodes.read(handle, offset, bytes.len()).await? != bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn lost(&self, state: &mut State) {
        if let Some(handle) = state.handle.take() {
            self.shared.open.forget_handle(handle);
            tracing::info!(
                ino = self.ino,
                "the node lost the handle of an open file; reopening the file"
            );
            state.wal.lost();
        }
    }

    pub(crate) async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        if let Some(bytes) = self.take_head(offset, length) {
            return Ok(bytes);
        }
        self.shared.open.send(self.ino).await?;
        let mut read = BytesMut::new();
        loop {
            let rest = length - read.len();
            let bytes = self.read_once(offset + read.len() as u64, rest).await?;
            let is_end = bytes.len() < rest.min(READ_AT_BYTES_MAX);
            if bytes.len() == length {
                return Ok(bytes);
            }
            read.extend_from_slice(&bytes);
            if is_end || read.len() == length {
                return Ok(read.freeze());
            }
        }
    }

    async fn read_once(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.ask(|handle| self.inodes.read(handle, offset, length))
            .await
    }

    /// Makes an idempotent call on the file's handle, with retries.
    pub(crate) async fn ask<T, F>(&self, call: impl Fn(u64) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut patience = Retry::new(self.shared.patience);
        loop {
            let mut handle = None;
            let ask = async {
                let number = self.handle(&mut *self.state.lock().await).await?;
                handle = Some(number);
                call(number).await
            };
            match patience.once(ask).await {
                Err(error) if is_lost(&error) => {
                    let mut state = self.state.lock().await;
                    if state.handle == handle {
                        self.lost(&mut state);
                    }
                    drop(state);
                    // Resend the writes that the node lost before retrying.
                    self.shared.open.settle(self.ino).await?;
                }
                Err(error) => patience.rest(error).await?,
                answer => return answer,
            }
        }
    }

    pub(crate) async fn close(&self) -> Result<()> {
        let flushed = self.flush().await;
        if self.writes && !self.shared.open.leave(self) {
            return flushed;
        }
        let mut state = self.state.lock().await;
        if flushed.is_err() {
            // This was the last writer, so the flush will not be retried.
            state.wal = WriteAheadLog::default();
            self.note(&state);
        }
        let Some(handle) = state.handle.take() else {
            return flushed;
        };
        let is_refused = |error: &Error| error.kind() != Kind::Unavailable;
        if flushed.as_ref().is_err_and(is_refused) && self.shared.open.forget_handle(handle) {
            // Close synchronously, so that later reads do not see data that the node received but
            // could not store. If closing fails, the handle expires with its lease.
            let patience = Retry::new(self.shared.patience);
            let closed = patience.once(self.inodes.close(vec![handle])).await;
            tracing::debug!(
                ino = self.ino,
                ?closed,
                "closed a file whose writes could not be stored"
            );
        } else {
            self.shared.open.close_handle(handle);
        }
        flushed
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.shared.open.count_held(*self.counted.get_mut(), 0);
    }
}

fn put(wal: &mut WriteAheadLog, mut offset: u64, mut bytes: Bytes) {
    while !bytes.is_empty() {
        let call = bytes.split_to(bytes.len().min(CALL_BYTES_MAX));
        let length = call.len() as u64;
        wal.put(offset, call);
        offset += length;
    }
}

fn check_size(size: u64) -> Result<()> {
    if size <= CONTENT_BYTES_MAX {
        return Ok(());
    }
    Err(Error::limit("a file cannot be larger than 64 GiB").with("size", size))
}

fn changed(ino: u64) -> Error {
    let error = Error::corrupt(
        "the node lost unflushed writes to the file, and another client has since changed \
         it; reopen the file and write again",
    );
    error.with("ino", ino)
}

/// Returns whether the error means that the node does not know the handle, as after a restart.
fn is_lost(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.fact("handle").is_some()
}

pub(crate) fn missing_handle() -> Error {
    Error::unsupported("the node opened a file but returned no handle; upgrade the node")
}
