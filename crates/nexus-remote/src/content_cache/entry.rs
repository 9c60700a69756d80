//! Reads and writes the file of one cached content. All methods block.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use nexus_types::{Etag, HashAlgorithm, Hasher};
use parking_lot::Mutex;
use tempfile::NamedTempFile;

use super::{ContentCache, PARTIAL};
use crate::covered::Covered;

const BLOCK_BYTES: u64 = 64 << 10;
const CHECKSUM_BYTES: u64 = 32;

/// A content in the cache.
pub(crate) struct Cached {
    file: File,
    path: PathBuf,
    size: u64,
}

/// A content that is being collected from a program's reads.
pub(crate) struct Filling {
    cache: Arc<ContentCache>,
    etag: Etag,
    size: u64,
    partial: Mutex<Partial>,
}

#[derive(Default)]
struct Partial {
    /// Created by the first read, and removed when it is dropped.
    file: Option<NamedTempFile>,
    covered: Covered,
    has_ended: bool,
}

fn file_bytes(size: u64) -> u64 {
    size + size.div_ceil(BLOCK_BYTES) * CHECKSUM_BYTES
}

fn checksum(block: &[u8]) -> [u8; 32] {
    Etag::of(HashAlgorithm::Blake3, block).hash
}

fn read_at(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

impl Cached {
    /// Returns `None` if the file does not hold `size` bytes.
    pub(super) fn new(file: File, path: PathBuf, size: u64) -> Option<Self> {
        let cached = Self { file, path, size };
        let found = cached.file.metadata().ok()?.len();
        if found != file_bytes(size) {
            cached.remove();
            return None;
        }
        Some(cached)
    }

    /// Reads a range. Returns `None`, and removes the content, if it is damaged.
    pub(crate) fn read(&self, offset: u64, length: usize) -> Option<Bytes> {
        let read = self.read_verified(offset, length).inspect_err(|cause| {
            tracing::warn!(%cause, file = %self.path.display(), "removing a damaged file from the cache");
            self.remove();
        });
        read.ok()
    }

    fn read_verified(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let end = self.size.min(offset.saturating_add(length as u64));
        if offset >= end {
            return Ok(Bytes::new());
        }
        let (first, last) = (offset / BLOCK_BYTES, end.div_ceil(BLOCK_BYTES));
        let start = first * BLOCK_BYTES;
        let bytes = read_at(&self.file, start, self.size.min(last * BLOCK_BYTES) - start)?;
        let at = self.size + first * CHECKSUM_BYTES;
        let stored = read_at(&self.file, at, (last - first) * CHECKSUM_BYTES)?;
        if !bytes
            .chunks(BLOCK_BYTES as usize)
            .flat_map(checksum)
            .eq(stored)
        {
            return Err(io::Error::other("a checksum does not match"));
        }
        Ok(Bytes::from(bytes).slice((offset - start) as usize..(end - start) as usize))
    }

    fn remove(&self) {
        // If this fails, the next read finds the damage again.
        drop(fs::remove_file(&self.path));
    }
}

impl Filling {
    pub(super) fn new(cache: Arc<ContentCache>, etag: Etag, size: u64) -> Self {
        Self {
            cache,
            etag,
            size,
            partial: Mutex::default(),
        }
    }

    /// Adds bytes that were read from the node. The last ones put the content into the cache.
    pub(crate) fn add(&self, offset: u64, bytes: &[u8]) {
        let mut partial = self.partial.lock();
        if partial.has_ended || offset + bytes.len() as u64 > self.size {
            return;
        }
        if let Err(cause) = self.write(&mut partial, offset, bytes) {
            tracing::warn!(%cause, "could not add a file to the cache");
            (partial.file, partial.has_ended) = (None, true);
        }
    }

    fn write(&self, partial: &mut Partial, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = match &mut partial.file {
            Some(file) => file,
            none => none.insert(NamedTempFile::with_prefix_in(PARTIAL, &self.cache.folder)?),
        };
        // Take room only as it is used, so that a glance at a large file removes no others.
        self.cache.reserve(file_bytes(bytes.len() as u64))?;
        file.as_file().write_all_at(bytes, offset)?;
        partial.covered.add(offset..offset + bytes.len() as u64);
        partial.has_ended = partial.covered.gaps(&(0..self.size)).is_empty();
        match partial.file.take_if(|_| partial.has_ended) {
            Some(file) => self.finish(file),
            None => Ok(()),
        }
    }

    /// Adds the checksums, and names the file after the etag if it has that content. It has another
    /// if the file was changed while it was read.
    fn finish(&self, file: NamedTempFile) -> io::Result<()> {
        let (mut whole, mut checksums) = (Hasher::new(self.etag.algorithm), Vec::new());
        for offset in (0..self.size).step_by(BLOCK_BYTES as usize) {
            let block = read_at(file.as_file(), offset, BLOCK_BYTES.min(self.size - offset))?;
            whole.update(&block);
            checksums.extend(checksum(&block));
        }
        if whole.finish() == self.etag {
            file.as_file().write_all_at(&checksums, self.size)?;
            file.persist(self.cache.folder.join(self.etag.to_string()))?;
        }
        Ok(())
    }
}
