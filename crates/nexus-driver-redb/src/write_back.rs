//! Sends the pages of a large checkpoint to the disk a slice at a time, before the file is flushed.
//!
//! A flush alone would queue all pages at once, and every commit would wait behind them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

use parking_lot::Mutex;

/// The most bytes that a commit has to wait behind.
const SLICE_BYTES: u64 = 512 << 10;

/// Tracks the writes to the database file since its last flush.
#[derive(Debug)]
pub(crate) struct WriteBack {
    file: File,
    written: Mutex<Vec<Range<u64>>>,
}

impl WriteBack {
    /// Returns `None` in a sandbox that forbids the system call. The flush then does all the work.
    pub(crate) fn of(file: File) -> Option<Self> {
        let written = Mutex::default();
        Some(Self { file, written }).filter(|it| it.sync_range(0..0, 0).is_ok())
    }

    pub(crate) fn note(&self, offset: u64, bytes: usize) {
        self.written.lock().push(offset..offset + bytes as u64);
    }

    /// Writes back all but the last slice. This makes nothing durable, but an error counts as a
    /// failed flush.
    pub(crate) fn run(&self) -> io::Result<()> {
        let mut written = std::mem::take(&mut *self.written.lock());
        written.sort_unstable_by_key(|range| range.start);
        // The header is left to the flush, because each commit changes the log's mark in its page.
        written.retain(|range| range.start > 0);
        let (mut first, mut bytes) = (0, 0);
        for (index, range) in written.iter().enumerate() {
            bytes += range.end - range.start;
            if bytes >= SLICE_BYTES {
                let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
                self.sync_range(written[first].start..range.end, flags)?;
                (first, bytes) = (index + 1, 0);
            }
        }
        Ok(())
    }

    #[expect(unsafe_code, reason = "rustix has no `sync_file_range`")]
    fn sync_range(&self, range: Range<u64>, flags: libc::c_uint) -> io::Result<()> {
        let [start, end] = [range.start, range.end].map(u64::cast_signed);
        // SAFETY: The call takes no pointers, and the descriptor is open.
        match unsafe { libc::sync_file_range(self.file.as_raw_fd(), start, end - start, flags) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}
