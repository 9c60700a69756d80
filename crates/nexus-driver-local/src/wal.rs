//! The writer of the write-ahead log, which determines the order of all changes to the store.
//!
//! One thread takes all queued changes, appends them to the log in one write, and makes them
//! durable with one flush (group commit), so that concurrent writers share the cost. The blobs are
//! readable from the log immediately, and a later [checkpoint](crate::checkpoint) writes them to
//! files. InnoDB's doublewrite buffer and ext4's `data=journal` mode use the same idea.

use std::io::IoSlice;
use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use nexus_kernel::{ObjectKey, PutMode};
use tokio::sync::oneshot;

use crate::core::Core;
use crate::error::{Failure, Result};
use crate::layout;
use crate::overlay::{Entry, NamedByJournal};
use crate::queue::{Change, Done, HeldByRequest, Queue, Request, Taken};
use crate::record::{HEADER_BYTES, Kind};
use crate::segments::{Sealed, Segment, unless_missing};
use crate::staging::slices;

mod batch;

use batch::{Batch, Record, Reply, Unlogged};

/// A deleted blob keeps its file until a checkpoint. A busy store starts one after this many idle
/// timeouts, because deletions and large blobs hardly fill the log.
const FREE_AFTER_TIMEOUTS: u32 = 10;

#[derive(Debug)]
pub(crate) struct WalWriter {
    core: Arc<Core>,
    active: Arc<Segment>,
    /// The current length of the active segment.
    end: u64,
    /// The length of the active segment when it became active.
    begin: u64,
    /// The capacity of the active segment.
    room: u64,
    /// Whether the active segment must not be appended to, because a failed write or an earlier use
    /// left data in it.
    must_rotate: bool,
    /// Set when the log's contents are uncertain: it may contain rejected changes or lack
    /// acknowledged ones.
    broken: Option<Failure>,
    /// When the store becomes idle unless a request arrives. `None` if it is idle and has no work left.
    idle_at: Option<Instant>,
    /// When the oldest deletion that still waits for a checkpoint must get one.
    free_at: Option<Instant>,
}

impl WalWriter {
    pub(crate) fn new(core: Arc<Core>, active: Arc<Segment>, end: u64) -> Self {
        Self {
            room: active.room(),
            core,
            active,
            end,
            begin: end,
            must_rotate: false,
            broken: None,
            idle_at: None,
            free_at: None,
        }
    }

    /// Applies the queued requests, and seals the active segment once the store is idle. Returns
    /// `Break` when the queue is closed.
    pub(crate) fn run(&mut self, queue: &Queue) -> ControlFlow<()> {
        loop {
            match queue.take() {
                Taken::Group(group) => {
                    self.core.backlog.set_idle(false);
                    self.commit(group);
                    self.free_deleted_if_due();
                    self.idle_at = Some(self.idle_deadline());
                }
                Taken::Empty => break,
                Taken::Closed => {
                    self.close();
                    return ControlFlow::Break(());
                }
            }
        }
        if self.idle_at.is_some_and(|at| at <= Instant::now()) {
            // An idle store must not keep a large spare as its active segment.
            self.core.segments.lock().give_back_spares();
            self.flush_and_rotate_or_warn();
            self.core.backlog.set_idle(true);
            if self.free_at.take().is_some() {
                self.core.backlog.make_all_due();
            }
            let unsettled = self.is_used() || !self.core.is_durable() && self.broken.is_none();
            self.idle_at = unsettled.then(|| self.idle_deadline());
        }
        if let Some(at) = self.idle_at {
            queue.worker.wake_by(at);
        }
        ControlFlow::Continue(())
    }

    /// Has the segments of an earlier process checkpointed once the store is idle.
    pub(crate) fn schedule_backlog(&mut self, queue: &Queue) {
        if self.core.backlog.len() > 0 {
            queue
                .worker
                .wake_by(*self.idle_at.insert(self.idle_deadline()));
        }
    }

    fn free_deleted_if_due(&mut self) {
        if self.free_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.flush_and_rotate_or_warn();
            self.core.backlog.make_all_due();
        }
    }

    fn idle_deadline(&self) -> Instant {
        Instant::now() + self.idle_timeout()
    }

    fn idle_timeout(&self) -> Duration {
        /// The factor by which the idle timeout is shortened when space is low, so that deletions
        /// free space sooner.
        const HURRY: u32 = 20;
        let hurry = if self.core.room.is_short() { HURRY } else { 1 };
        Duration::from_millis(self.core.config.idle_ms) / hurry
    }

    fn close(&mut self) {
        self.flush_and_rotate_or_warn();
        // The next start discards an empty segment, and needs only its number and first record.
        if self.core.shrinks.load(Ordering::Relaxed)
            && self.end == self.begin
            && self.broken.is_none()
            && !self.core.room.is_short()
            && let Err(cause) = self.active.file.shrink(self.end + HEADER_BYTES as u64)
        {
            tracing::warn!(%cause, "could not free the unused space of the write-ahead log");
        }
    }

    /// Applies a group of changes in order, with as few writes and flushes as possible.
    pub(crate) fn commit(&mut self, group: Vec<Request>) {
        let mut batch = Batch::default();
        let mut durable = Vec::new();
        // Release these only after the buffers are freed and the deletes are visible.
        let mut held = Vec::with_capacity(group.len());
        for request in group {
            if request.reply.is_closed() {
                continue;
            }
            held.push(request.held);
            let (change, reply) = (request.change, request.reply);
            match self.plan(&mut batch, change, &mut durable) {
                Ok(done) => batch.answers.push((reply, request.durable, done)),
                Err(failure) => answer(reply, Err(failure)),
            }
        }
        self.append(&mut batch, &mut durable);
        if !durable.is_empty() {
            let flushed = self.flush();
            for (reply, done) in durable {
                answer(reply, flushed.clone().map(|()| done));
            }
        }
    }

    /// Converts a change to records and adds them to the batch.
    fn plan(
        &mut self,
        batch: &mut Batch,
        change: Change,
        flushing: &mut Vec<(Reply, Done)>,
    ) -> Result<Done> {
        if let Some(failure) = &self.broken {
            return Err(failure.clone().not_applied());
        }
        if batch.meets(&change) {
            self.append(batch, flushing);
        }
        let (records, done) = match change {
            Change::Put {
                key,
                content,
                modified,
                mode,
            } => match self.taken(&key, mode)? {
                Some(taken) => return Ok(taken),
                None => (vec![Record::put(key, content, modified)], Done::Stored),
            },
            Change::Place { key, file, mode } => match self.taken(&key, mode)? {
                Some(taken) => return Ok(taken),
                None => match file.relaxed() {
                    None => (vec![Record::place(key, file)], Done::Stored),
                    Some(relaxed) => {
                        batch.keys.insert(key.clone());
                        batch.unlogged.push((key, file, relaxed));
                        return Ok(Done::Stored);
                    }
                },
            },
            Change::Delete { key, modified } => {
                let existed = self.core.exists(&key)?;
                if existed && self.free_at.is_none() {
                    self.free_at = Some(Instant::now() + self.idle_timeout() * FREE_AFTER_TIMEOUTS);
                }
                let record = existed.then(|| Record::delete(key, modified));
                (record.into_iter().collect(), Done::Deleted { existed })
            }
            Change::Log { staged } => (self.log(&staged), Done::Nothing),
            Change::Renew => {
                self.append(batch, flushing);
                self.core.segments.lock().stop_reusing()?;
                self.must_rotate = true;
                self.rotate()?;
                return Ok(Done::Nothing);
            }
            Change::Rotate => {
                self.append(batch, flushing);
                self.rotate()?;
                return Ok(Done::Nothing);
            }
        };
        for record in records {
            self.make_room(batch, &record, flushing)?;
            batch.push(record);
        }
        Ok(done)
    }

    fn taken(&self, key: &ObjectKey, mode: PutMode) -> Result<Option<Done>> {
        if mode == PutMode::Overwrite || !self.core.exists(key)? {
            return Ok(None);
        }
        let overlay = self.core.overlay.read();
        let unlogged = overlay.get(key).is_some_and(Entry::is_unlogged);
        Ok(Some(Done::Taken { unlogged }))
    }

    fn log(&self, staged: &[u64]) -> Vec<Record> {
        let overlay = self.core.overlay.read();
        let entries = staged.iter().filter_map(|id| overlay.unlogged_entry(*id));
        entries
            .filter_map(|(key, entry)| Record::log(key, entry))
            .collect()
    }

    fn make_room(
        &mut self,
        batch: &mut Batch,
        record: &Record,
        flushing: &mut Vec<(Reply, Done)>,
    ) -> Result<()> {
        let bytes = record.header.record_bytes();
        let most = self.core.config.segment_bytes;
        if self.must_rotate || self.end + batch.bytes + bytes > most {
            self.append(batch, flushing);
            self.rotate()?;
        }
        let needed = self.end + batch.bytes + bytes;
        if needed > self.room {
            let has_contents = record.header.kind == Kind::Put;
            self.room = self
                .active
                .grow(&self.core.room, needed, most, has_contents)?;
        }
        Ok(())
    }

    /// Writes the batch, makes it visible, and replies to the callers that do not need a flush.
    fn append(&mut self, batch: &mut Batch, flushing: &mut Vec<(Reply, Done)>) {
        let batch = mem::take(batch);
        if let Err(failure) = self.write(&batch) {
            if self.broken.is_some() {
                // The records may have been written anyway, so keep the files that they refer to.
                batch.records.into_iter().for_each(Record::keep_file);
            }
            for (reply, ..) in batch.answers {
                answer(reply, Err(failure.clone()));
            }
            return;
        }
        self.make_visible(batch.records, batch.unlogged);
        for (reply, durable, done) in batch.answers {
            if durable {
                flushing.push((reply, done));
            } else {
                answer(reply, Ok(done));
            }
        }
    }

    fn write(&mut self, batch: &Batch) -> Result<()> {
        if let Some(failure) = &self.broken {
            return Err(failure.clone().not_applied());
        }
        if batch.places
            && let Err(cause) = self.core.disk.sync_dir(layout::STAGED)
        {
            // The directory entries may be lost, and a later flush would report success without
            // restoring them.
            let failure = Failure::flush(cause);
            self.broken = Some(failure.clone());
            return Err(failure);
        }
        if batch.records.is_empty() {
            return Ok(());
        }
        let number = self.active.number;
        let headers = batch
            .records
            .iter()
            .map(|record| record.header.encode(number));
        let headers: Vec<[u8; HEADER_BYTES]> = headers.collect();
        let mut pieces = Vec::with_capacity(batch.records.len() * 3);
        for (header, record) in headers.iter().zip(&batch.records) {
            pieces.push(IoSlice::new(header));
            pieces.push(IoSlice::new(record.key.as_str().as_bytes()));
            pieces.extend(slices(&record.content.pieces));
        }
        self.core.unflushed.store(true, Ordering::Release);
        if let Err(cause) = self.active.file.write_at(&mut pieces, self.end) {
            return Err(self.invalidate_failed_write(cause));
        }
        self.core.backlog.set_active_bytes(self.end + batch.bytes);
        self.core.counters.journal_bytes.add(batch.bytes);
        self.core
            .counters
            .journal_records
            .add(batch.records.len() as u64);
        Ok(())
    }

    /// Invalidates a failed write, part of which may be in the file, by erasing its first header.
    /// Its later records may be intact, so nothing more may be appended before them.
    fn invalidate_failed_write(&mut self, cause: std::io::Error) -> Failure {
        self.must_rotate = true;
        let nothing = [0; HEADER_BYTES];
        let file = &self.active.file;
        let erased = file.write_at(&mut [IoSlice::new(&nothing)], self.end);
        match erased.and_then(|()| file.sync()) {
            Ok(()) => cause.into(),
            Err(_) => {
                let failure = Failure::flush(cause).outcome_unknown();
                self.broken = Some(failure.clone());
                failure
            }
        }
    }

    /// Makes written changes visible in the overlay.
    fn make_visible(&mut self, records: Vec<Record>, unlogged: Vec<Unlogged>) {
        let mut replaced = Vec::new();
        let mut overlay = self.core.overlay.write();
        for record in records {
            let at = self.end + record.header.record_bytes() - u64::from(record.header.data_bytes);
            self.end += record.header.record_bytes();
            let (key, entry) = record.entry(&self.active, at);
            replaced.extend(overlay.set(key, entry));
        }
        for (key, file, relaxed) in unlogged {
            let entry = Entry::Staged {
                id: file.id,
                size: file.size,
                modified: file.modified,
                named: NamedByJournal::Nowhere(relaxed),
            };
            file.keep();
            replaced.extend(overlay.set(key, entry));
        }
        drop(overlay);
        for id in replaced {
            if let Err(cause) = unless_missing(self.core.disk.remove(&layout::staged(id))) {
                tracing::warn!(%cause, id, "could not remove a replaced file; the next start will remove it");
            }
        }
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(failure) = &self.broken {
            return Err(failure.clone().outcome_unknown());
        }
        if !self.core.unflushed.load(Ordering::Acquire) {
            return Ok(());
        }
        self.core.counters.journal_flushes.add(1);
        if let Err(cause) = self.active.file.sync() {
            let failure = Failure::flush(cause).outcome_unknown();
            self.broken = Some(failure.clone());
            return Err(failure);
        }
        self.core.unflushed.store(false, Ordering::Release);
        Ok(())
    }

    fn is_used(&self) -> bool {
        self.end > self.begin && self.broken.is_none()
    }

    /// Seals the active segment, if it holds any data, and queues it for a checkpoint.
    pub(crate) fn rotate(&mut self) -> Result<()> {
        if let Some(failure) = &self.broken {
            return Err(failure.clone().not_applied());
        }
        if !self.is_used() && !self.must_rotate {
            return Ok(());
        }
        self.core.backlog.wait_for_room()?;
        self.flush()?;
        let (next, begin) = self.next_segment()?;
        let sealed = Sealed {
            segment: mem::replace(&mut self.active, next),
            end: mem::replace(&mut self.end, begin),
            damaged: 0,
        };
        self.core.backlog.push(sealed);
        self.begin = begin;
        self.room = self.active.room();
        self.must_rotate = false;
        Ok(())
    }

    fn next_segment(&mut self) -> Result<(Arc<Segment>, u64)> {
        let previous = (self.active.number, self.end);
        let made = self.core.segments.lock().make(previous);
        made.map_err(|failure| {
            if failure.is_unknown() {
                self.broken = Some(failure.clone());
            }
            failure.not_applied()
        })
    }

    /// Makes all changes durable and queues the active segment for a checkpoint.
    pub(crate) fn flush_and_rotate(&mut self) -> Result<()> {
        let staged = self.core.flush_staged()?;
        if !staged.is_empty() {
            let (reply, mut done) = oneshot::channel();
            self.commit(vec![Request {
                change: Change::Log { staged },
                durable: true,
                reply,
                held: HeldByRequest::default(),
            }]);
            done.try_recv()
                .unwrap_or_else(|_unanswered| Err(Failure::stopped()))?;
        }
        self.rotate()
    }

    fn flush_and_rotate_or_warn(&mut self) {
        if let Err(failure) = self.flush_and_rotate() {
            tracing::warn!(
                ?failure,
                "could not flush and seal the write-ahead log; its current segment stays in use"
            );
        }
    }
}

/// Sends a reply. The caller may have stopped waiting for it.
fn answer(reply: Reply, done: Result<Done>) {
    drop(reply.send(done));
}
