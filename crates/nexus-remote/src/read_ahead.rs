//! Fetches the bytes of an open file before they are read: the first ones with the open, and the
//! following ones while a program reads sequentially.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The number of leading bytes that are fetched when a file is opened for reading.
pub(crate) const HEAD_BYTES: u32 = 64 << 10;
/// How long those bytes stay valid, which is about the delay of the change feed.
const HEAD_KEPT_FOR: Duration = Duration::from_millis(50);
/// The size of a block, and how long it stays valid.
const BLOCK_BYTES: usize = 1 << 20;
const BLOCK_KEPT_FOR: Duration = Duration::from_secs(2);
/// The most blocks ahead of one reader, and of all readers of a volume.
const AHEAD_MAX: u64 = 8;
const BLOCKS_MAX: usize = 128;
/// A read is sequential if it has at least this size and begins this close to the end of the last
/// one. The kernel sends reads slightly out of order.
const SEQUENTIAL_BYTES_MIN: usize = 64 << 10;
const NEAR_BYTES: u64 = 1 << 20;
/// The number of change counters. Inodes share them.
const COUNTERS: usize = 256;

/// What the open files of a volume share for reading ahead.
pub(crate) struct Prefetching {
    changes: [AtomicU64; COUNTERS],
    changes_to_all: AtomicU64,
    blocks: Arc<Semaphore>,
}

impl Default for Prefetching {
    fn default() -> Self {
        Self {
            changes: [const { AtomicU64::new(0) }; COUNTERS],
            changes_to_all: AtomicU64::new(0),
            blocks: Arc::new(Semaphore::new(BLOCKS_MAX)),
        }
    }
}

impl Prefetching {
    /// Reserves memory for the heads of this many files, if the volume has it to spare.
    pub(crate) fn room_for_heads(&self, files: usize) -> Option<OwnedSemaphorePermit> {
        let blocks = (files * HEAD_BYTES as usize).div_ceil(BLOCK_BYTES) as u32;
        Arc::clone(&self.blocks).try_acquire_many_owned(blocks).ok()
    }

    /// Invalidates what was fetched of a file.
    pub(crate) fn invalidate(&self, ino: u64) {
        self.changes[ino as usize % COUNTERS].fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn invalidate_all(&self) {
        self.changes_to_all.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns a number that changes whenever what was fetched of a file becomes invalid.
    pub(crate) fn generation(&self, ino: u64) -> u64 {
        let own = self.changes[ino as usize % COUNTERS].load(Ordering::Acquire);
        own + self.changes_to_all.load(Ordering::Acquire)
    }
}

/// The bytes that were fetched for one open file.
#[derive(Default)]
pub(crate) struct ReadAhead {
    /// The file's size when it was opened. Nothing is fetched beyond it.
    size: u64,
    /// The [generation](Prefetching::generation) from before the bytes were requested.
    generation: u64,
    head: Option<(Bytes, Instant)>,
    /// Adjacent blocks, in order.
    blocks: VecDeque<Block>,
    /// Where the last read ended, and the length of the sequential reads up to there.
    end: u64,
    streak: u64,
}

#[derive(Clone)]
pub(crate) struct Block {
    offset: u64,
    expires: Instant,
    /// `None` if the call failed.
    bytes: Shared<BoxFuture<'static, Option<Bytes>>>,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl ReadAhead {
    /// Starts with the bytes that came with the open. `generation` is from before the open.
    pub(crate) fn new(size: u64, head: Bytes, generation: u64) -> Self {
        Self {
            size,
            generation,
            head: Some((head, Instant::now() + HEAD_KEPT_FOR)),
            ..Self::default()
        }
    }

    /// Returns a range from the bytes that came with the open, if they are still valid.
    pub(crate) fn take_head(
        &mut self,
        generation: u64,
        offset: u64,
        length: usize,
    ) -> Option<Bytes> {
        let (bytes, expires) = self.head.take()?;
        let start = usize::try_from(offset).ok()?;
        let end = start.checked_add(length)?;
        let is_covered = end <= bytes.len() || bytes.len() < HEAD_BYTES as usize;
        let is_valid = generation == self.generation && Instant::now() < expires;
        (is_covered && is_valid).then(|| bytes.slice(start.min(bytes.len())..end.min(bytes.len())))
    }

    /// Notes a read, and starts to `fetch` the blocks from there on if it is sequential. Returns the
    /// blocks from the one that holds `offset`.
    pub(crate) fn plan<F>(
        &mut self,
        (shared, generation): (&Prefetching, u64),
        offset: u64,
        length: usize,
        fetch: impl Fn(u64, usize) -> F,
    ) -> Vec<Block>
    where
        F: Future<Output = Option<Bytes>> + Send + 'static,
    {
        let (now, end) = (Instant::now(), offset.saturating_add(length as u64));
        let is_passed = |block: &mut Block| block.end() + NEAR_BYTES <= offset;
        while self.blocks.pop_front_if(is_passed).is_some() {}
        let is_valid =
            generation == self.generation && self.blocks.iter().all(|it| it.expires > now);
        if !is_valid || self.end.abs_diff(offset) > NEAR_BYTES {
            (self.blocks, self.streak) = (VecDeque::new(), 0);
        }
        (self.end, self.generation) = (end, generation);
        if length >= SEQUENTIAL_BYTES_MIN && self.streak > 0 {
            let ahead = (2 * self.streak).min(AHEAD_MAX * BLOCK_BYTES as u64);
            let mut next = self.blocks.back().map_or(offset, Block::end);
            while next < self.size.min(end.saturating_add(ahead))
                && let Ok(permit) = Arc::clone(&shared.blocks).try_acquire_owned()
            {
                let task = tokio::spawn(fetch(next, BLOCK_BYTES));
                self.blocks.push_back(Block {
                    offset: next,
                    expires: now + BLOCK_KEPT_FOR,
                    bytes: task.map(|done| done.ok().flatten()).boxed().shared(),
                    _permit: Arc::new(permit),
                });
                next += BLOCK_BYTES as u64;
            }
        }
        if length >= SEQUENTIAL_BYTES_MIN {
            self.streak += length as u64;
        }
        let wanted = |block: &&Block| block.end() > offset && block.offset < end;
        let blocks = self.blocks.iter().filter(wanted).cloned().collect();
        if end >= self.size {
            // A reader that keeps the file open must not keep the blocks.
            self.blocks.retain(|block| block.end() > offset);
        }
        blocks
    }
}

impl Block {
    fn end(&self) -> u64 {
        self.offset + BLOCK_BYTES as u64
    }
}

/// Returns a range from [planned](ReadAhead::plan) blocks, if they hold all that the file has of it.
pub(crate) async fn gather(blocks: Vec<Block>, offset: u64, length: usize) -> Option<Bytes> {
    let mut gathered = BytesMut::new();
    for block in blocks {
        let start = (offset + gathered.len() as u64).checked_sub(block.offset)? as usize;
        let bytes = block.bytes.await?;
        let end = bytes.len().min(start + length - gathered.len());
        let part = bytes.slice(start.min(end)..end);
        let is_last = gathered.len() + part.len() == length || bytes.len() < BLOCK_BYTES;
        if is_last && gathered.is_empty() {
            return Some(part);
        }
        gathered.extend_from_slice(&part);
        if is_last {
            return Some(gathered.freeze());
        }
    }
    None
}
