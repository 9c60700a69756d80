//! Finds the blobs in the folder of a damaged store, without opening it and without writing
//! anything.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nexus_kernel::{Error, Result};
use rustix::io::Errno;

use crate::error::Failure;
use crate::layout::{self, JournalFile, NameMeaning};
use crate::record::{HEADER_BYTES, Header, Kind, MAGIC};

const BLOCK_BYTES: usize = 4096;
static EMPTY_BLOCK: [u8; BLOCK_BYTES] = [0; _];

/// Receives the last component of a blob's key, if it is known, and where the blob's bytes are.
type Found<'a> = dyn FnMut(Option<&str>, &Path, Range<u64>) -> Result<()> + 'a;

/// Calls `found` for every copy of a blob in the store at `root`. A copy may be damaged, replaced
/// or deleted, so the caller must verify it. This function is internal to Nexus.
///
/// # Errors
///
/// The errors of `found`, and `Unavailable` if a file cannot be read for a reason other than damage.
pub fn salvage(root: &Path, found: &mut Found<'_>) -> Result<()> {
    files(
        &root.join(layout::BLOBS),
        &mut |name, path, size| match layout::named(name, false) {
            Some(NameMeaning::Blob(name)) => found(Some(name), path, 0..size),
            _ => Ok(()),
        },
    )?;
    files(&root.join(layout::STAGED), &mut |_, path, size| {
        found(None, path, 0..size)
    })?;
    files(
        &root.join(layout::JOURNAL),
        &mut |name, path, size| match layout::journal_file(name) {
            Some(JournalFile::Log(number) | JournalFile::Spare(number)) => {
                segment(path, number, size, found)
            }
            None => Ok(()),
        },
    )
}

fn files(folder: &Path, each: &mut dyn FnMut(&str, &Path, u64) -> Result<()>) -> Result<()> {
    let entries = unless_damaged(fs::read_dir(folder), folder)?;
    for entry in entries.into_iter().flatten() {
        let Some(entry) = unless_damaged(entry, folder)? else {
            break;
        };
        let path = entry.path();
        match unless_damaged(fs::metadata(&path), &path)? {
            Some(found) if found.is_dir() => files(&path, each)?,
            Some(found) if found.is_file() => {
                each(&entry.file_name().to_string_lossy(), &path, found.len())?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Finds the blobs in a segment of the write-ahead log. After damage, it searches for the next
/// valid header.
fn segment(path: &Path, number: u64, size: u64, found: &mut Found<'_>) -> Result<()> {
    let Some(file) = unless_damaged(File::open(path), path)? else {
        return Ok(());
    };
    let mut at = 0;
    while at < size {
        let mut window = [0; BLOCK_BYTES];
        unless_damaged(file.read_at(&mut window, at), path)?;
        let Some(header) = Header::decode(&window[..HEADER_BYTES], number) else {
            let next = || (1..BLOCK_BYTES).find(|nth| window[*nth] == MAGIC[0]);
            let next = (window != EMPTY_BLOCK).then(next).flatten();
            at += next.map_or(BLOCK_BYTES as u64 - at % BLOCK_BYTES as u64, |n| n as u64);
            continue;
        };
        let key = window[HEADER_BYTES..].get(..header.key_bytes.into());
        let name = key.and_then(|key| str::from_utf8(key).ok()?.rsplit('/').next());
        at += header.record_bytes();
        if header.kind == Kind::Put {
            found(name, path, at - u64::from(header.data_bytes)..at)?;
        }
    }
    Ok(())
}

fn unless_damaged<T>(read: io::Result<T>, path: &Path) -> Result<Option<T>> {
    read.map(Some).or_else(|cause| {
        match Errno::from_io_error(&cause) {
            _ if cause.kind() == ErrorKind::NotFound => {}
            Some(errno)
                if [Errno::IO, Errno::BADMSG, crate::os::DAMAGED, Errno::NOTDIR]
                    .contains(&errno) =>
            {
                tracing::warn!(%cause, ?path, "a part of the object store cannot be read");
            }
            _ => return Err(Error::from(Failure::from(cause)).with("file", path.display())),
        }
        Ok(None)
    })
}
