//! A storage backend for redb that detects corruption whenever a page is read.
//!
//! redb stores a checksum with each page reference, but verifies it only when it scans a whole
//! file. This backend verifies every page that is read. It compares the page with what was written
//! since the file was opened, or with the checksum in the parent page.
//!
//! redb commits with one flush, so it cannot distinguish a last commit that a crash interrupted
//! from one that was corrupted later. In both cases it would roll back to the previous commit. Its
//! format has a flag that marks a commit as complete, which redb sets only for two-phase commits.
//! This backend sets the flag after every commit's flush, without flushing again. The flag survives
//! the end of the process, and reaches the disk when the kernel writes the header back, within half
//! a minute.

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use redb::{BackendError, StorageBackend};

use crate::format::{self, FLAGS_AT, Header, Link, PAGE_BYTES, Regions, Rows};
use crate::known_pages::{Found, KnownPages};
use crate::wal::MARK_BYTES;
use crate::write_back::WriteBack;

/// The offset of the write-ahead log's mark: the second sector of the first page, of which redb
/// uses only the header.
pub(crate) const WAL_MARK_AT: u64 = 512;

/// The storage backend that is passed to redb.
#[derive(Debug)]
pub(crate) struct CheckedFile(pub(crate) Arc<Checks>, pub(crate) Arc<Usage>);

/// How one redb database uses a file, which it may share with its successor.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) access: RwLock<Access>,
    /// The bytes that it has read and written, and may therefore have cached.
    pub(crate) bytes: AtomicUsize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    None,
    Read,
    #[default]
    Write,
}

impl Usage {
    /// Begins an operation on `bytes`. The access cannot be taken away until the guard is dropped.
    fn begin(&self, needed: Access, bytes: usize) -> io::Result<RwLockReadGuard<'_, Access>> {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let access = Some(self.access.read()).filter(|access| **access >= needed);
        access.ok_or_else(|| io::Error::other("another database has taken over the file"))
    }
}

/// The underlying file, with the known checksums of its pages and its header.
#[derive(Debug)]
pub(crate) struct Checks {
    file: Box<dyn StorageBackend>,
    write_back: Option<WriteBack>,
    pages: KnownPages,
    /// The header as it was last written, or `None` in a new file.
    header: Mutex<Option<Header>>,
    /// The header at the last flush.
    flushed: Mutex<Option<Header>>,
    /// Whether the newest commit is known to be complete. Until then, redb may read pages that a
    /// crash left half written.
    trusted: AtomicBool,
}

impl Checks {
    pub(crate) fn of(
        file: impl StorageBackend,
        write_back: Option<WriteBack>,
    ) -> io::Result<Arc<Self>> {
        let length = file.len()?;
        let mut header = [0; Header::BYTES];
        if length >= PAGE_BYTES as u64 {
            file.read(0, &mut header)?;
        }
        let header = Header::read(&header);
        if header.is_some_and(|header| header.has_damaged_flags()) {
            return Err(damaged());
        }
        let checks = Self {
            file: Box::new(file),
            write_back,
            pages: KnownPages::default(),
            header: Mutex::new(header),
            flushed: Mutex::default(),
            trusted: AtomicBool::new(false),
        };
        checks.pages.resize(length);
        if header.is_some_and(|header| header.is_whole()) {
            checks.trust()?;
        }
        Ok(Arc::new(checks))
    }

    /// Starts verifying pages. From now on, the file must contain exactly what redb wrote.
    pub(crate) fn trust(&self) -> io::Result<()> {
        if self.trusted.load(Ordering::Acquire) {
            return Ok(());
        }
        let header = *self.header.lock();
        if let Some(header) = header {
            let roots = header.roots().ok_or_else(damaged)?;
            self.pages.linked(roots.iter().flatten());
        }
        *self.flushed.lock() = header;
        self.trusted.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns the root page of the rows in the newest flushed commit.
    pub(crate) fn newest_rows(&self) -> io::Result<Option<Link>> {
        let Some(header) = *self.flushed.lock() else {
            return Ok(None);
        };
        let [rows, _] = header.roots().ok_or_else(damaged)?;
        Ok(rows)
    }

    /// Reads a page from the file, verifies it, and returns the pages that it references.
    pub(crate) fn read_back(&self, page: &Link) -> io::Result<Vec<Link>> {
        let mut bytes = vec![0; page.bytes];
        self.file.read(page.offset, &mut bytes)?;
        let is_whole = format::checksum(&bytes, page.rows) == Some(page.checksum);
        let links = || self.regions()?.links(&bytes, page.rows);
        is_whole.then(links).flatten().ok_or_else(damaged)
    }

    /// Records how far the write-ahead log is durable, without a flush. Like the flag of a complete
    /// commit, the mark lets the next start tell damage from a crash.
    pub(crate) fn set_wal_mark(&self, mark: &[u8; MARK_BYTES]) {
        if let Err(cause) = self.file.write(WAL_MARK_AT, mark) {
            tracing::warn!(%cause, "could not mark the end of the write-ahead log; the next start cannot \
                 distinguish corruption of the last commit from a crash");
        }
    }

    pub(crate) fn wal_mark(&self) -> io::Result<[u8; MARK_BYTES]> {
        let mut mark = [0; MARK_BYTES];
        self.file.read(WAL_MARK_AT, &mut mark)?;
        Ok(mark)
    }

    fn check(&self, offset: u64, page: &[u8]) -> io::Result<()> {
        if offset < PAGE_BYTES as u64 || !self.trusted.load(Ordering::Acquire) {
            return Ok(());
        }
        match self.pages.compare(offset, page) {
            Found::Whole => Ok(()),
            Found::WholeAndLinks(rows) => self.learn(page, rows).ok_or_else(damaged),
            Found::Damaged => Err(damaged()),
        }
    }

    fn learn(&self, page: &[u8], rows: Rows) -> Option<()> {
        let links = self.regions()?.links(page, rows)?;
        self.pages.linked(&links);
        Some(())
    }

    fn regions(&self) -> Option<Regions> {
        self.header.lock().as_ref()?.regions()
    }

    /// Sets the flag in the file's header that marks the newest commit as complete.
    fn mark_commit_complete(&self) {
        let mut header = self.header.lock();
        if let Some(flags) = header.as_mut().and_then(Header::set_whole)
            && let Err(cause) = self.file.write(FLAGS_AT as u64, &flags)
        {
            tracing::warn!(%cause, "could not mark the last commit as complete; the next start cannot \
                 distinguish corruption of that commit from a crash");
        }
        *self.flushed.lock() = *header;
    }
}

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a page does not match its checksum",
    )
}

#[nexus_macros::forward(self.0.file)]
impl StorageBackend for CheckedFile {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let _access = self.1.begin(Access::Read, out.len())?;
        self.0.file.read(offset, out)?;
        self.0.check(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let _access = self.1.begin(Access::Write, 0)?;
        self.0.file.set_len(length)?;
        self.0.pages.resize(length);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let _access = self.1.begin(Access::Write, 0)?;
        self.0.write_back.iter().try_for_each(WriteBack::run)?;
        self.0.file.sync_data()?;
        if self.0.trusted.load(Ordering::Acquire) {
            self.0.mark_commit_complete();
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let _access = self.1.begin(Access::Write, data.len())?;
        match offset {
            0 => *self.0.header.lock() = Header::read(data),
            _ => self.0.pages.written(offset, data),
        }
        if let Some(write_back) = &self.0.write_back {
            write_back.note(offset, data.len());
        }
        self.0.file.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        let _access = self.1.begin(Access::Write, 0)?;
        self.0.file.close()
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        let _access = self.1.begin(Access::Write, 0)?;
        self.0.file.unlock_range(start, end)
    }

    fn len(&self) -> io::Result<u64>;
    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError>;
    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError>;
    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError>;
    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError>;
    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError>;
}
