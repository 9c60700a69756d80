//! An open file on a remote node: buffers writes, sends them in order, and resends them if the node
//! restarts.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use nexus_client::{Finish, Inodes, Opened, Piece, Stat, WriteExtras, Written};
use nexus_kernel::{Durability, Error, Kind, Result, Timestamp};
use nexus_types::{Ino, SetAttributes, check_file_size};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::content_cache::Use;
use crate::locks::{self, Locks};
use crate::read_ahead::ReadAhead;
use crate::retry::{Retry, with_retries};
use crate::shared::Shared;
use crate::unsynced::Unsynced;
use crate::write_ahead_log::{Next, PIECE_BYTES_MAX, WriteAheadLog};

mod flight;
mod holes;
mod predicting;
mod quota;
mod reading;
mod reopening;

use flight::Flight;
use predicting::NewFileTimes;
use quota::Extent;

/// An open file. All writers of an inode share one instance, so that their writes have a single
/// order.
pub(crate) struct OpenFile {
    shared: Arc<Shared>,
    inodes: Inodes,
    ino: u64,
    writes: bool,
    read_ahead: parking_lot::Mutex<ReadAhead>,
    /// The cache's entry for the content, and the generation for which it holds.
    on_disk: OnceLock<(Arc<Use>, u64)>,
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
    /// The call that sends the log's writes in flight, if it runs in the background.
    flight: Option<Flight>,
    /// `None` unless this volume has just created the file.
    times: Option<NewFileTimes>,
    /// The attributes that are sent with the last of the buffered writes, and when they were set.
    deferred: Option<(SetAttributes, Timestamp)>,
    extent: Extent,
    /// Whether the node lost the unflushed writes and another client has since changed the file.
    is_changed: bool,
    /// The attributes that the node returned with the last write that it acknowledged.
    stat: Option<Stat>,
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
                flight: None,
                times: None,
                deferred: None,
                is_changed: false,
                stat: None,
                wal: WriteAheadLog::new(opened.stat.size),
                extent: Extent::of(opened),
            }),
            read_ahead: parking_lot::Mutex::default(),
            on_disk: OnceLock::new(),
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

    pub(crate) fn ino(&self) -> u64 {
        self.ino
    }

    /// Returns how long a call to the node may take, including retries.
    pub(crate) fn patience(&self) -> Duration {
        self.shared.patience
    }

    pub(crate) fn unsynced(&self) -> &Unsynced {
        &self.shared.unsynced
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

    /// Sends the buffered writes, and checks that the node still has the earlier ones. Returns the
    /// file's attributes if they came with the response.
    pub(crate) async fn settle(&self) -> Result<Option<Stat>> {
        if !self.is_written() {
            return Ok(None);
        }
        let mut state = self.state.lock().await;
        Self::land(&mut state).await;
        let known = state.handle.filter(|_| !state.wal.is_unsent());
        if let Some(handle) = known {
            let ask = |_| self.inodes.keep_alive(vec![handle]);
            if !with_retries(self.shared.patience, ask).await?.is_empty() {
                self.lost(&mut state);
            }
        }
        self.send_for_others(&mut state).await?;
        Ok(state.stat.take())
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
            check_file_size(offset.saturating_add(bytes.len() as u64))?;
        } else if let Piece::Truncate(size) = &write {
            check_file_size(*size)?;
        }
        self.shared.open.make_room().await?;
        let mut state = self.state.lock().await;
        self.check(&mut state)?;
        self.send_in_background(&mut state).await?;
        self.admit(&mut state, &write).await?;
        match write {
            Piece::Put(offset, bytes) => put(&mut state.wal, offset, bytes),
            Piece::Append(mut bytes) => {
                while !bytes.is_empty() {
                    let call = bytes.split_to(bytes.len().min(PIECE_BYTES_MAX));
                    state.wal.append(call);
                }
            }
            Piece::Truncate(size) => state.wal.truncate(size),
        }
        state.times.iter_mut().for_each(NewFileTimes::note_write);
        if let Some((set, _)) = &mut state.deferred {
            set.modified = None;
        }
        self.note(&state);
        self.shared.prefetching.invalidate(self.ino);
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
            (state.wal, state.flight) = (WriteAheadLog::default(), None);
            self.note(state);
            return Err(locks::lost(self.ino));
        }
        if state.is_changed {
            return Err(changed(self.ino));
        }
        Ok(())
    }

    /// Returns the locker whose locks the writes to this file depend on, if any.
    fn fence(&self) -> Option<u64> {
        self.shared.locks.as_ref()?.fence_for(self.ino)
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
            return self.unsynced().sync().await;
        }
        let mut state = self.state.lock().await;
        self.send(&mut state, Finish::Fsync).await
    }

    /// Sends all unsent writes and then applies `finish`. After a failure, the writes stay in the
    /// log for a later attempt.
    async fn send(&self, state: &mut State, finish: Finish) -> Result<()> {
        let mut patience = Retry::new(self.shared.patience);
        let call = self
            .shared
            .leases
            .cache
            .begin_change(&[], Some(Ino(self.ino)));
        state.stat = None;
        Self::land(state).await;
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
        // The attributes of a flushed file may be cached, because they are those of a version.
        let flushed = state
            .stat
            .clone()
            .filter(|_| sent.is_ok() && state.wal.is_empty());
        if let Some(Ok(stat)) = flushed.map(nexus_types::Stat::try_from) {
            call.told(&stat);
        }
        self.note(state);
        sent
    }

    /// Makes one call to the node, and returns whether it was the last.
    async fn step(&self, state: &mut State, finish: Finish) -> Result<bool> {
        self.check(state)?;
        let handle = self.handle(state).await?;
        self.check(state)?;
        let State {
            wal,
            stat,
            times,
            deferred,
            ..
        } = state;
        let time = times.as_ref().and_then(NewFileTimes::shown);
        *stat = None;
        let fence = self.fence();
        match wal.next() {
            Next::Check(offset, bytes) => {
                let there = self.inodes.read(handle, offset, bytes.len()).await?;
                wal.checked(there == bytes);
                Ok(false)
            }
            Next::Call(sequence, pieces) => {
                let (finish, attributes) = match wal.is_last_call() {
                    true => (finish, *deferred),
                    false => (Finish::Nothing, None),
                };
                let extras = WriteExtras {
                    written: time,
                    attributes,
                };
                let written;
                (written, *stat) = self
                    .call(fence, handle, sequence, (pieces, extras), finish)
                    .await?;
                if attributes.is_some() {
                    *deferred = None;
                }
                wal.answered(&written);
                if finish != Finish::Nothing {
                    wal.flushed();
                }
                Ok(!wal.is_unsent())
            }
            Next::Done
                if deferred.is_none()
                    && (finish == Finish::Nothing || wal.is_empty() && finish == Finish::Flush) =>
            {
                Ok(true)
            }
            Next::Done => {
                let sequence = wal.next_sequence();
                let extras = WriteExtras {
                    written: None,
                    attributes: *deferred,
                };
                (_, *stat) = self
                    .call(fence, handle, sequence, (vec![], extras), finish)
                    .await?;
                *deferred = None;
                if finish != Finish::Nothing {
                    wal.flushed();
                }
                Ok(true)
            }
        }
    }

    /// Sends one write, and returns the file's attributes too if the node can add them.
    async fn call(
        &self,
        fence: Option<u64>,
        handle: u64,
        sequence: u64,
        (pieces, extras): (Vec<Piece>, WriteExtras),
        finish: Finish,
    ) -> Result<(Written, Option<Stat>)> {
        let inodes = &self.inodes;
        if self.shared.leases.is_supported() {
            let call = inodes.write_and_set_attributes(
                fence,
                handle,
                sequence,
                pieces.clone(),
                finish,
                extras,
            );
            match call.await {
                // An older node has taken over.
                Err(error) if error.kind() == Kind::Unsupported => {
                    self.shared.leases.note_older_node();
                }
                answer => return answer.map(|(written, stat)| (written, Some(stat))),
            }
        }
        let call = inodes.write_under(fence, handle, sequence, pieces, finish);
        let written = call.await?;
        let stat = match extras.attributes {
            Some((set, _)) => Some(inodes.set_attributes(self.ino, set).await?),
            None => None,
        };
        if stat.is_some() && finish == Finish::Fsync {
            self.unsynced().sync().await?;
        }
        Ok((written, stat))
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
            self.shared.leases.cache.recall([Ino(self.ino)]);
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
        let call = bytes.split_to(bytes.len().min(PIECE_BYTES_MAX));
        let length = call.len() as u64;
        wal.put(offset, call);
        offset += length;
    }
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
