//! Creation, retirement and reuse of the segment files of the write-ahead log.

use std::io::{self, IoSlice};
use std::sync::Arc;

use nexus_kernel::Timestamp;

use crate::disk::{Access, Disk, DiskFile};
use crate::error::{Failure, Result};
use crate::layout;
use crate::record::{HEADER_BYTES, Header, Kind, encode_pair};
use crate::reserve::DiskReserve;

/// The maximum number of segment files that are kept for reuse. Overwriting allocated, cached pages
/// takes a quarter of the time of writing to new space.
const SPARES_MAX: usize = 8;

/// The size of a new segment, and the step by which a segment grows when space is low.
pub(crate) const STEP_BYTES: u64 = 64 << 10;

/// The factor by which a segment grows when there is enough space.
const GROWTH: u64 = 4;

/// One file of the write-ahead log.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

impl Segment {
    /// Preallocates at least `needed` and at most `most` bytes, and returns the new capacity. Only a
    /// record without contents may take a step into the reserve, because deletions need such records.
    pub(crate) fn grow(
        &self,
        reserve: &DiskReserve,
        needed: u64,
        most: u64,
        has_contents: bool,
    ) -> Result<u64> {
        let room = self.room();
        let ahead = (needed * (GROWTH - 1)).min(reserve.above_reserve() / 8);
        let wanted = (needed + ahead).next_multiple_of(STEP_BYTES).min(most);
        let claim = reserve.claim(wanted.saturating_sub(room));
        let least = needed.next_multiple_of(STEP_BYTES).min(most);
        match &claim {
            Err(refused) if has_contents => Err(refused.clone()),
            Ok(_) if self.file.reserve(wanted).is_ok() => Ok(wanted),
            _ => Ok(self.file.reserve(least).map(|()| least)?),
        }
    }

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
        let file = self.create(&half, end + HEADER_BYTES as u64)?;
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
            None => self.create(&path, STEP_BYTES.min(self.bytes / GROWTH))?,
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

    fn create(&self, path: &str, bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.create(path)?;
        if let Err(cause) = file.reserve(bytes) {
            self.disk.remove(path)?;
            return Err(cause);
        }
        Ok(file)
    }

    /// Removes all spare segments.
    pub(crate) fn give_back_spares(&mut self) {
        for spare in self.spares.drain(..) {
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
        let keep = idle
            && number >= self.reused_from
            && self.spares.len() < SPARES_MAX
            && self.room.above_reserve() >= self.bytes;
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
