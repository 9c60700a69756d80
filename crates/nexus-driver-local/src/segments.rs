//! Creation, retirement and reuse of the segment files of the write-ahead log.

use std::io::{self, IoSlice};
use std::sync::Arc;

use nexus_kernel::Timestamp;
use rustix::io::Errno;

use crate::disk::{Access, Disk, DiskFile};
use crate::error::{Failure, Result};
use crate::layout;
use crate::record::{HEADER_BYTES, Header, Kind, encode_pair};
use crate::reserve::DiskReserve;

/// The maximum number of segment files that are kept for reuse. Overwriting allocated, cached pages
/// takes a quarter of the time of writing to new space.
const SPARES_MAX: usize = 8;

/// The size of a segment when the disk has no space for a full-sized one.
const SMALL_BYTES: u64 = 1 << 20;

/// One file of the write-ahead log.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

impl Segment {
    /// Returns the segment's capacity, all of which is preallocated.
    pub(crate) fn room(&self) -> u64 {
        self.file.facts().map_or(0, |file| file.size)
    }
}

/// A segment to which no more records are appended.
#[derive(Clone, Debug)]
pub(crate) struct Sealed {
    pub(crate) segment: Arc<Segment>,
    /// The length of the segment's records.
    pub(crate) end: u64,
    /// The number of blobs in the segment that were found damaged when the store was opened.
    pub(crate) damaged: usize,
}

/// Creates segments with ascending numbers, and retires them.
#[derive(Debug)]
pub(crate) struct Segments {
    disk: Arc<dyn Disk>,
    room: DiskReserve,
    bytes: u64,
    next: u64,
    spares: Vec<u64>,
    /// Segments with a lower number are not kept as spares.
    reused_from: u64,
    /// Set when a flush of the directory failed. Its entries may be lost, and a later flush would
    /// report success without restoring them.
    broken: Option<Failure>,
}

impl Segments {
    /// `next` must be greater than every segment number that was ever used.
    pub(crate) fn new(disk: Arc<dyn Disk>, room: DiskReserve, bytes: u64, next: u64) -> Self {
        Self {
            disk,
            room,
            bytes,
            next,
            spares: Vec::new(),
            reused_from: 0,
            broken: None,
        }
    }

    fn sync_names(&mut self) -> Result<()> {
        if let Some(failure) = &self.broken {
            return Err(failure.clone());
        }
        self.disk.sync_dir(layout::JOURNAL).map_err(|cause| {
            let failure = Failure::flush(cause).outcome_unknown();
            self.broken = Some(failure.clone());
            failure
        })
    }

    /// Copies the first `end` bytes of a segment to a new file that replaces it.
    pub(crate) fn write_again(&mut self, segment: &Segment, end: u64) -> Result<Segment> {
        let number = self.next;
        self.next += 1;
        let (half, log) = (layout::spare(number), layout::log(segment.number));
        let file = self.create(&half)?;
        copy(&*segment.file, &*file, end)?;
        file.sync()?;
        self.disk.rename(&half, &log)?;
        self.sync_names()?;
        let number = segment.number;
        Ok(Segment { number, file })
    }

    /// Removes an empty segment.
    pub(crate) fn discard(&mut self, number: u64) -> Result<()> {
        self.disk.remove(&layout::log(number))?;
        self.sync_names()
    }

    /// Creates the successor of the segment whose number and length are `previous`, and returns it
    /// with its initial length. Its name is durable on return, and its first record is durable
    /// after the next flush.
    ///
    /// # Errors
    ///
    /// The error's outcome is unknown if the new segment may exist anyway. The previous segment
    /// must then not be appended to.
    pub(crate) fn make(&mut self, previous: (u64, u64)) -> Result<(Arc<Segment>, u64)> {
        let number = self.next;
        self.next += 1;
        let path = layout::log(number);
        let file = match self.spares.pop() {
            Some(spare) => self.reuse(spare, &path)?,
            None => self.create(&path)?,
        };
        self.sync_names()?;
        match begin(&*file, number, previous) {
            Ok(end) => Ok((Arc::new(Segment { number, file }), end)),
            Err(cause) => Err(self.abandon(&path, cause)),
        }
    }

    /// Removes a segment after the write of its first record failed, because the record may be on
    /// the disk anyway.
    fn abandon(&mut self, path: &str, cause: io::Error) -> Failure {
        let gone = self.disk.remove(path).map_err(Failure::from);
        match gone.and_then(|()| self.sync_names()) {
            Ok(()) => cause.into(),
            Err(_) => Failure::flush(cause).outcome_unknown(),
        }
    }

    fn reuse(&self, spare: u64, path: &str) -> Result<Arc<dyn DiskFile>> {
        self.disk.rename(&layout::spare(spare), path)?;
        Ok(self.disk.open(path, Access::ReadWrite)?)
    }

    /// Creates a preallocated segment file. If space is low, the file is small, so that deletions
    /// can still be logged. Near the reserve, it takes half of the space above the reserve, but at
    /// least enough for one blob.
    fn create(&self, path: &str) -> Result<Arc<dyn DiskFile>> {
        let small = SMALL_BYTES.min(self.bytes);
        if !self.room.is_short() {
            let fitting = (self.room.above_reserve() / 2).max(2 * SMALL_BYTES);
            match self.create_with(path, fitting.min(self.bytes)) {
                Err(cause) if is_full(&cause) => {}
                file => return Ok(file?),
            }
        }
        Ok(self.create_with(path, small)?)
    }

    fn create_with(&self, path: &str, bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.create(path)?;
        if let Err(cause) = file.reserve(bytes) {
            self.disk.remove(path)?;
            return Err(cause);
        }
        Ok(file)
    }

    /// Removes all spare segments. If space is low, one stays, because the next segment needs it.
    pub(crate) fn give_back_spares(&mut self) {
        let kept = usize::from(self.room.above_reserve() < self.bytes);
        for spare in self.spares.drain(kept.min(self.spares.len())..) {
            if let Err(cause) = self.disk.remove(&layout::spare(spare)) {
                tracing::warn!(%cause, spare, "could not remove a spare segment; the next start will remove it");
            }
        }
    }

    /// Removes all spare segments, and prevents every existing segment from becoming a spare.
    pub(crate) fn stop_reusing(&mut self) -> Result<()> {
        self.reused_from = self.next;
        while let Some(spare) = self.spares.last() {
            unless_missing(self.disk.remove(&layout::spare(*spare)))?;
            self.spares.pop();
        }
        Ok(())
    }

    /// Durably removes a segment from the log. `idle` means that it has no readers, so its file can
    /// be reused.
    pub(crate) fn retire(&mut self, segment: &Segment, idle: bool) -> Result<()> {
        let number = segment.number;
        let spares_max = if self.room.is_short() { 1 } else { SPARES_MAX };
        let is_whole = segment.room() >= self.bytes;
        let keep = idle && is_whole && number >= self.reused_from && self.spares.len() < spares_max;
        let log = layout::log(number);
        let gone = if keep {
            self.disk.rename(&log, &layout::spare(number))
        } else {
            self.disk.remove(&log)
        };
        unless_missing(gone)?;
        // This removal must be durable before a later segment is removed. Otherwise recovery would
        // replay this segment without the later one.
        self.sync_names()?;
        if keep {
            self.spares.push(number);
        }
        Ok(())
    }
}

fn is_full(cause: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(cause),
        Some(Errno::NOSPC | Errno::DQUOT)
    )
}

/// Ignores a "not found" error. An earlier attempt may have removed the file before its flush
/// failed.
pub(crate) fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Copies the first `end` bytes, and writes an empty header after them as an end marker.
fn copy(from: &dyn DiskFile, to: &dyn DiskFile, end: u64) -> io::Result<()> {
    const PIECE_BYTES: u64 = 1 << 20;
    let mut at = 0;
    while at < end {
        let length = usize::try_from(PIECE_BYTES.min(end - at)).expect("a piece is small");
        let piece = from.read_at(at, length)?;
        if piece.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        to.write_at(&mut [IoSlice::new(&piece)], at)?;
        at += piece.len() as u64;
    }
    to.write_at(&mut [IoSlice::new(&[0; HEADER_BYTES])], end)
}

fn begin(file: &dyn DiskFile, number: u64, previous: (u64, u64)) -> io::Result<u64> {
    let data = encode_pair(previous.0, previous.1);
    let header = Header {
        kind: Kind::Begin,
        modified: Timestamp::EPOCH,
        key_bytes: 0,
        data_bytes: 16,
        crc: crc32fast::hash(&data),
    };
    let bytes = header.encode(number);
    file.write_at(&mut [IoSlice::new(&bytes), IoSlice::new(&data)], 0)?;
    Ok(header.record_bytes())
}
