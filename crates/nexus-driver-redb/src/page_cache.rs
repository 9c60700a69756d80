//! Evicts a file's pages from the kernel's page cache, so that reads return what is on the disk.
//!
//! When a page fails to be written back, the kernel reports the error once, to an `fsync` at that
//! time. It then marks the page as clean: reads return the unwritten data, and later `fsync` calls
//! succeed (<https://wiki.postgresql.org/wiki/Fsync_Errors>). On ext4, later writes to that page
//! are also lost while it stays cached, even if they are flushed. Cached pages therefore cannot be
//! trusted after an unclean shutdown.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::ptr;

use rustix::fs::{Advice, OFlags, fadvise, fstatfs};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

/// The alignment of direct I/O reads.
const PAGE_BYTES: usize = 4096;
const PIECE_BYTES: usize = 1 << 20;

/// How many times eviction is attempted, because the kernel may briefly be using some pages.
const ROUNDS: usize = 10;

/// Evicts all cached pages of a file, so that later reads return what is on the disk.
///
/// # Errors
///
/// Fails if pages that differ from the disk stay cached.
pub(crate) fn drop_pages(file: &File, path: &Path) -> io::Result<()> {
    if lies_in_memory(file)? {
        return Ok(());
    }
    // Only pages that have been written back can be evicted. A page that cannot be written was
    // never acknowledged as durable.
    if let Err(cause) = file.sync_all() {
        let file = path.display();
        tracing::warn!(%file, %cause, "the last unacknowledged writes before the shutdown could not be flushed and are \
             lost");
    }
    for _ in 0..ROUNDS {
        fadvise(file, 0, None, Advice::DontNeed)?;
        if !has_pages(file)? {
            return Ok(());
        }
    }
    // Either another process has the pages mapped, or this kernel reports every page as resident.
    if is_as_on_disk(file, path)? {
        return Ok(());
    }
    Err(io::Error::other(
        "cached pages differ from the disk and cannot be evicted",
    ))
}

/// Returns whether the file is on an in-memory filesystem.
fn lies_in_memory(file: &File) -> io::Result<bool> {
    const TMPFS: u64 = 0x0102_1994;
    const RAMFS: u64 = 0x8584_58f6;
    Ok([TMPFS, RAMFS].contains(&(fstatfs(file)?.f_type as u64)))
}

/// Returns whether any page of the file is cached.
#[expect(unsafe_code, reason = "`mincore` works only on a memory mapping")]
fn has_pages(file: &File) -> io::Result<bool> {
    /// The number of bytes that are mapped at a time.
    const WINDOW_BYTES: u64 = 1 << 30;
    let length = file.metadata()?.len();
    for offset in (0..length).step_by(WINDOW_BYTES as usize) {
        let bytes = WINDOW_BYTES.min(length - offset) as usize;
        let mut pages = vec![0; bytes.div_ceil(PAGE_BYTES)];
        // SAFETY: the mapping is new, is never read or written, and is unmapped before this
        // returns. `pages` has one byte per `PAGE_BYTES`, and no system page is smaller than that.
        let told = unsafe {
            let start = ptr::null_mut();
            let start = mmap(
                start,
                bytes,
                ProtFlags::empty(),
                MapFlags::SHARED,
                file,
                offset,
            )?;
            let told = match libc::mincore(start, bytes, pages.as_mut_ptr()) {
                0 => Ok(()),
                _ => Err(io::Error::last_os_error()),
            };
            munmap(start, bytes)?;
            told
        };
        told?;
        if pages.iter().any(|page| page & 1 == 1) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether direct I/O reads the same bytes as a read through the page cache.
fn is_as_on_disk(file: &File, path: &Path) -> io::Result<bool> {
    let direct = OFlags::DIRECT.bits().cast_signed();
    let disk = File::options().read(true).custom_flags(direct).open(path)?;
    let (mut seen, mut held) = (vec![0; PIECE_BYTES], vec![0; PIECE_BYTES + PAGE_BYTES]);
    let aligned = held.as_ptr().align_offset(PAGE_BYTES);
    let held = &mut held[aligned..aligned + PIECE_BYTES];
    let length = file.metadata()?.len();
    for offset in (0..length).step_by(PIECE_BYTES) {
        let bytes = (length - offset).min(PIECE_BYTES as u64) as usize;
        file.read_exact_at(&mut seen[..bytes], offset)?;
        disk.read_exact_at(&mut held[..bytes], offset)?;
        if seen[..bytes] != held[..bytes] {
            return Ok(false);
        }
    }
    Ok(true)
}
