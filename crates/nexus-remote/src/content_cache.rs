//! [`ContentCache`]: the contents of files on the local disk, by etag.
//!
//! A content enters the cache when a program has read all of it and its hash has matched. Its file
//! holds the content, followed by a checksum for each block, which every read verifies.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_types::Etag;
use parking_lot::Mutex;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW};
use tempfile::NamedTempFile;

mod entry;

#[cfg(test)]
mod tests;

pub(crate) use entry::{Cached, Filling};

/// How the name of an incomplete file begins.
const PARTIAL: &str = "nexus-partial-";

/// A folder that holds the contents of files which were read through a mount. Several mounts can
/// share one folder.
#[derive(Debug)]
pub struct ContentCache {
    folder: PathBuf,
    bytes_max: u64,
    /// The bytes in the folder when it was last listed, plus those that this process has added.
    used: Mutex<u64>,
}

/// What the cache does for an open file.
pub(crate) enum Use {
    Read(Cached),
    Fill(Filling),
}

impl Use {
    /// Reads a range, if the content is in the cache and intact. This blocks.
    pub(crate) fn read(&self, offset: u64, length: usize) -> Option<Bytes> {
        match self {
            Self::Read(cached) => cached.read(offset, length),
            Self::Fill(_) => None,
        }
    }

    /// Adds bytes that were read from the node, if the content is not in the cache. This blocks.
    pub(crate) fn add(&self, offset: u64, bytes: &[u8]) {
        if let Self::Fill(filling) = self {
            filling.add(offset, bytes);
        }
    }
}

impl ContentCache {
    /// Opens a cache of at most `bytes_max` bytes. A missing folder is created, for its owner only.
    /// Files in it that the cache did not create are left alone.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the folder cannot be created or written to.
    pub fn open(folder: &Path, bytes_max: u64) -> Result<Arc<Self>> {
        let open = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(folder)?;
            let cache = Self {
                folder: folder.canonicalize()?,
                bytes_max,
                used: Mutex::new(0),
            };
            NamedTempFile::with_prefix_in(PARTIAL, &cache.folder)?;
            *cache.used.lock() = cache.shrink_to(bytes_max)?;
            Ok(Arc::new(cache))
        };
        open().map_err(|cause: io::Error| {
            Error::invalid("the cache folder cannot be written to; choose another folder")
                .with("folder", folder.display())
                .with("cause", cause)
        })
    }

    /// Returns the cached content, or else a way to add it unless it would take more than half of
    /// the cache. This blocks.
    pub(crate) fn find(self: &Arc<Self>, etag: Etag, size: u64) -> Option<Use> {
        let path = self.folder.join(etag.to_string());
        match File::open(&path) {
            Ok(file) => {
                // The time of the last use only decides what is removed first.
                drop(touch(&file));
                Cached::new(file, path, size).map(Use::Read)
            }
            Err(_) if size > self.bytes_max / 2 => None,
            Err(_) => Some(Use::Fill(Filling::new(Arc::clone(self), etag, size))),
        }
    }

    /// Makes room for `bytes` more.
    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let mut used = self.used.lock();
        if *used + bytes > self.bytes_max {
            // Free a tenth more, so that the folder is not listed for every new file.
            let kept = (self.bytes_max - self.bytes_max / 10).saturating_sub(bytes);
            *used = self.shrink_to(kept)?;
        }
        *used += bytes;
        Ok(())
    }

    /// Removes the least recently used files until at most `bytes` are left. Returns what is left.
    fn shrink_to(&self, bytes: u64) -> io::Result<u64> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let is_own = |name: &str| name.starts_with(PARTIAL) || is_etag(name);
            // Another mount may have removed the file meanwhile.
            if entry.file_name().to_str().is_some_and(is_own)
                && let Ok(facts) = entry.metadata()
            {
                files.push((
                    facts.modified()?,
                    facts.len().min(facts.blocks() * 512),
                    entry.path(),
                ));
            }
        }
        files.sort_unstable();
        let mut used: u64 = files.iter().map(|(_, size, _)| size).sum();
        for (_, size, path) in files {
            if used <= bytes {
                break;
            }
            match fs::remove_file(path) {
                Err(cause) if cause.kind() != io::ErrorKind::NotFound => return Err(cause),
                _ => used -= size,
            }
        }
        Ok(used)
    }
}

fn touch(file: &File) -> io::Result<()> {
    let now = Timespec {
        tv_sec: 0,
        tv_nsec: UTIME_NOW,
    };
    let times = Timestamps {
        last_access: now,
        last_modification: now,
    };
    Ok(rustix::fs::futimens(file, &times)?)
}

fn is_etag(name: &str) -> bool {
    name.parse::<Etag>()
        .is_ok_and(|etag| etag.to_string() == name)
}
