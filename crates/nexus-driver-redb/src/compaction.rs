//! Compaction, which replaces the file with a [copy](crate::rewrite) while commits continue.

use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use crate::committer::Committer;
use crate::committer_lock::CommitterLock;
use crate::config::RedbConfig;
use crate::layers::FileRows;
use crate::memtable::Memtable;
use crate::queue::Queue;
use crate::rewrite::{FileCopy, Source};
use crate::{damage, error};

/// A compaction is worth it if it frees this much, and at least half of the file.
const FREED_BYTES_MIN: u64 = 16 << 20;
/// A busy store soon needs its free pages again, so it is not compacted twice within this time.
const REST: Duration = Duration::from_mins(10);
/// Measuring reads the whole file. Without a sign of deletions, it keeps to this average rate.
const MEASURED_BYTES_PER_SECOND: u64 = 1 << 20;
/// The disk space that the copy leaves free for the commits beside it.
const ROOM_BYTES: u64 = 64 << 20;
/// The most memory for changes that the copy lacks.
const UNCOPIED_BYTES_MAX: usize = 128 << 20;
/// Commits wait while the last changes are copied. If those exceed this size, the copy first catches
/// up again, a limited number of times.
const LAST_STEP_BYTES: usize = 256 << 10;
const CATCH_UPS_MAX: u32 = 8;

/// The changes that have reached the file but not its copy. `None` if they became too many.
pub(crate) struct Uncopied(Mutex<Option<Vec<Memtable>>>);

impl Uncopied {
    pub(crate) fn add(&self, changes: &Memtable) {
        let mut all = self.0.lock();
        all.take_if(|all| bytes_of(all) > UNCOPIED_BYTES_MAX);
        all.iter_mut().for_each(|all| all.push(changes.clone()));
    }

    fn take(&self) -> Result<Vec<Memtable>> {
        self.0.lock().as_mut().map(std::mem::take).ok_or_else(|| {
            Error::limit(
                "the metastore changes faster than it can be compacted; compact it when it is less busy",
            )
        })
    }
}

fn bytes_of(changes: &[Memtable]) -> usize {
    changes.iter().map(Memtable::bytes).sum()
}

/// Measures and rewrites a store's file. Its owner keeps it behind a lock, because there can be only
/// one copy.
pub(crate) struct Compactor {
    committer: Arc<CommitterLock>,
    queue: Arc<Queue>,
    config: RedbConfig,
    /// The state that was last measured.
    measured: Weak<FileRows>,
    measured_at: Instant,
    /// The bytes that its rows occupied, if a compaction was worth it.
    used_bytes: Option<u64>,
    /// The lowest ratio of the file's size to its rows since then. Deletions raise the ratio.
    bytes_per_row_min: u64,
    rests_until: Instant,
}

impl Compactor {
    pub(crate) fn new(
        committer: Arc<CommitterLock>,
        queue: Arc<Queue>,
        config: RedbConfig,
    ) -> Self {
        let now = Instant::now();
        let mut compactor = Self {
            committer,
            queue,
            config,
            measured: Weak::new(),
            measured_at: now,
            used_bytes: None,
            bytes_per_row_min: 0,
            rests_until: now,
        };
        let ratio = compactor
            .rows()
            .and_then(|rows| compactor.bytes_per_row(&rows));
        compactor.bytes_per_row_min = ratio.unwrap_or(0);
        compactor
    }

    /// Returns the size of the file on the disk, without its holes.
    fn file_bytes(&self) -> Result<u64> {
        let file = self
            .config
            .path
            .metadata()
            .map_err(|cause| error::io(&cause))?;
        Ok(file.blocks() * 512)
    }

    /// Returns the rows in the file. They do not keep the file open, so closing ends a measurement.
    fn rows(&self) -> Result<Arc<FileRows>> {
        self.with_committer(|it| Ok(it.source().rows))
    }

    fn bytes_per_row(&self, rows: &FileRows) -> Result<u64> {
        Ok(self.file_bytes()? / rows.count().map_err(error::storage)?.max(1))
    }

    fn with_committer<T>(&self, act: impl FnOnce(&mut Committer) -> Result<T>) -> Result<T> {
        let done = self.committer.with_committer(act);
        done.ok_or_else(|| self.queue.why_closed())?
    }

    fn between_checkpoints<T>(&self, act: impl FnOnce(&mut Committer) -> Result<T>) -> Result<T> {
        let done = self.committer.between_checkpoints(act);
        done.ok_or_else(|| self.queue.why_closed())?
    }

    /// Returns the bytes that a compaction would free, if it is worth it and the disk has room.
    pub(crate) fn reclaimable_bytes(&mut self) -> Result<u64> {
        let rows = self.rows()?;
        let (file, ratio) = (self.file_bytes()?, self.bytes_per_row(&rows)?);
        self.bytes_per_row_min = self.bytes_per_row_min.min(ratio);
        if file < FREED_BYTES_MIN || Instant::now() < self.rests_until {
            return Ok(0);
        }
        let is_due = ratio > self.bytes_per_row_min + self.bytes_per_row_min / 4
            || self.measured_at.elapsed().as_secs() > file / MEASURED_BYTES_PER_SECOND;
        if is_due && self.measured.as_ptr() != Arc::as_ptr(&rows) {
            let used = damage::caught(|| rows.bytes()).map_err(error::storage)?;
            let is_worth_it = file.saturating_sub(used) >= used.max(FREED_BYTES_MIN);
            self.used_bytes = is_worth_it.then_some(used);
            (self.measured, self.measured_at) = (Arc::downgrade(&rows), Instant::now());
            self.bytes_per_row_min = ratio;
        }
        let has_room = |used: &u64| {
            self.with_committer(|it| it.check_room(used + ROOM_BYTES))
                .is_ok()
        };
        Ok(self
            .used_bytes
            .filter(has_room)
            .map_or(0, |used| file.saturating_sub(used)))
    }

    /// Replaces the file with a copy that has no trace of deleted data, while commits wait.
    pub(crate) fn rewrite(&mut self) -> Result<()> {
        self.used_bytes = None;
        self.between_checkpoints(|it| it.rewrite(&self.config))
    }
}

/// A compaction in progress. Dropping it removes the copy.
pub(crate) struct Compaction {
    /// `None` once the copy has replaced the file.
    copy: Option<FileCopy>,
    uncopied: Arc<Uncopied>,
    catch_ups: u32,
    compactor: OwnedMutexGuard<Compactor>,
}

impl Compaction {
    pub(crate) fn begin(mut compactor: OwnedMutexGuard<Compactor>) -> Result<Self> {
        let uncopied = Arc::new(Uncopied(Mutex::new(Some(Vec::new()))));
        compactor.rests_until = Instant::now() + REST;
        compactor.with_committer(|it| {
            it.record_changes(&uncopied);
            it.check_room(ROOM_BYTES)
        })?;
        Ok(Self {
            copy: Some(FileCopy::begin(&compactor.config)?),
            uncopied,
            catch_ups: 0,
            compactor,
        })
    }

    /// Does a bounded amount of work. After the last step, it returns the number of bytes freed.
    pub(crate) fn step(&mut self) -> Result<Option<u64>> {
        let Self {
            copy,
            uncopied,
            catch_ups,
            compactor,
        } = self;
        let before = compactor.file_bytes()?;
        // The source is dropped after the committer is unlocked, because closing a replaced file is slow.
        let source = compactor.between_checkpoints(|committer| {
            compactor.queue.check_open()?;
            committer.check_room(ROOM_BYTES)?;
            let changes = uncopied.take()?;
            let is_near = bytes_of(&changes) <= LAST_STEP_BYTES || *catch_ups >= CATCH_UPS_MAX;
            let source = Source {
                changes,
                ..committer.source()
            };
            if let Some(copy) = copy.take_if(|copy| copy.has_all_slices() && is_near) {
                committer.replace_file(copy, &source)?;
            }
            Ok(source)
        })?;
        let Some(copy) = copy else {
            compactor.used_bytes = None;
            return Ok(Some(before.saturating_sub(compactor.file_bytes()?)));
        };
        *catch_ups += u32::from(copy.has_all_slices());
        copy.advance(&source).map(|()| None)
    }

    /// Returns whether only recent changes are left to copy, so that a pause would add work.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.copy.as_ref().is_some_and(FileCopy::has_all_slices)
    }
}
