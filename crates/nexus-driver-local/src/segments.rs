//! The files of the journal: made, filled, and used again.

use std::io::{self, IoSlice};
use std::sync::Arc;

use nexus_kernel::Timestamp;
use rustix::io::Errno;

use crate::disk::{Access, Disk, DiskFile};
use crate::error::{Failure, Result};
use crate::layout;
use crate::record::{HEADER_BYTES, Header, Kind, encode_pair};
use crate::room::DiskRoom;

/// Most segments kept for being written again. Writing over what is on the disk and in memory
/// already takes a quarter of the time that fresh space takes.
const SPARES_MAX: usize = 8;

/// The space of a segment where there is none for a whole one.
const SMALL_BYTES: u64 = 1 << 20;

/// One file of the journal.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

impl Segment {
    /// How long it may get: all of it has its space.
    pub(crate) fn room(&self) -> u64 {
        self.file.facts().map_or(0, |file| file.size)
    }
}

/// A segment that nothing is appended to any more.
#[derive(Clone, Debug)]
pub(crate) struct Sealed {
    pub(crate) segment: Arc<Segment>,
    /// How long it is.
    pub(crate) end: u64,
    /// How many blobs in it were damaged when the store was opened.
    pub(crate) damaged: usize,
}

/// Makes segments of ascending numbers and takes them back.
#[derive(Debug)]
pub(crate) struct Segments {
    disk: Arc<dyn Disk>,
    room: DiskRoom,
    bytes: u64,
    next: u64,
    spares: Vec<u64>,
    /// Segments before this one do not become spares.
    reused_from: u64,
    /// Set when names were lost that a later flush would not bring back, and yet say yes.
    broken: Option<Failure>,
}

impl Segments {
    /// `next` is above every number that was ever used.
    pub(crate) fn new(disk: Arc<dyn Disk>, room: DiskRoom, bytes: u64, next: u64) -> Self {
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

    /// Writes the first `end` bytes of a segment to a new file, which takes its place.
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

    /// Removes a segment that holds nothing.
    pub(crate) fn discard(&mut self, number: u64) -> Result<()> {
        self.disk.remove(&layout::log(number))?;
        self.sync_names()
    }

    /// A segment that continues the one of number and length `previous`, and how long it is so far.
    /// Its name is durable, its first record is so after the next flush.
    ///
    /// # Errors
    ///
    /// Of unknown outcome when there may be such a segment after all: then the previous one must
    /// not grow.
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

    /// The first record of a segment could not be written, and may be there all the same.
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

    /// A file with all the space that it will need. Where there is little, a small one has to do: for
    /// the deletions that make room. Near the reserve it takes half of what is left above it, but enough for a blob.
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

    /// Removes all spares but the one that the next segment needs.
    pub(crate) fn give_back_spares(&mut self) {
        for spare in self.spares.drain(1.min(self.spares.len())..) {
            if let Err(cause) = self.disk.remove(&layout::spare(spare)) {
                tracing::warn!(%cause, spare, "a spare segment stays until the next start");
            }
        }
    }

    /// Removes all spares, and lets no segment that exists now become one.
    pub(crate) fn stop_reusing(&mut self) -> Result<()> {
        self.reused_from = self.next;
        while let Some(spare) = self.spares.last() {
            unless_missing(self.disk.remove(&layout::spare(*spare)))?;
            self.spares.pop();
        }
        Ok(())
    }

    /// Takes a segment out of the journal, durably. `idle` says that nobody reads it.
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
        // A later segment must not go before this one has gone, or a recovery would bring back
        // what this one says and miss what the later one says.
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

/// What is to be removed may be gone already, if the flush after an earlier attempt failed.
pub(crate) fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Copies the first `end` bytes, and ends them.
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
