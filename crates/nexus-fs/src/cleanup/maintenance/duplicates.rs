//! Finds sets of files that have identical content.

use std::cmp::Reverse;
use std::collections::HashMap;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;

use crate::etag::Etag;
use crate::session::Session;
use crate::types::{FileKind, ListOptions, Stat};

/// The maximum memory that a search for duplicates uses for the files it has seen.
const KEPT_BYTES_MAX: usize = 256 << 20;
/// The estimated memory for one file, excluding its path.
const FILE_BYTES: usize = 200;

/// A set of files that have identical content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicates {
    /// The etag of the content.
    pub etag: Etag,
    /// The size of one copy, in bytes.
    pub size: u64,
    /// The paths of the files.
    pub paths: Vec<String>,
}

#[compile_once]
impl Session {
    /// Returns up to `limit` sets of files below `path` that have identical content of at least
    /// `min_bytes` bytes. The sets with the most duplicated bytes come first.
    ///
    /// # Errors
    ///
    /// The same as [`list`](Self::list). Also `LimitExceeded` if comparing the files needs more
    /// than 256 MiB of memory, which happens at about a million files.
    pub async fn duplicates(
        &self,
        path: &str,
        min_bytes: u64,
        limit: usize,
    ) -> Result<Vec<Duplicates>> {
        let mut options = ListOptions {
            recursive: true,
            details: true,
            ..ListOptions::default()
        };
        let mut seen = SeenFiles::default();
        loop {
            let page = self.list(path, options.clone()).await?;
            for entry in page.entries {
                seen.note(entry.path, entry.stat, min_bytes)?;
            }
            match page.next {
                Some(next) => options.cursor = Some(next),
                None => return Ok(seen.costliest(limit)),
            }
        }
    }
}

/// The files seen so far, by content, in bounded memory.
pub struct SeenFiles {
    sets: HashMap<Etag, Duplicates>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for SeenFiles {
    fn default() -> Self {
        Self::new(KEPT_BYTES_MAX)
    }
}

impl SeenFiles {
    fn new(bytes_max: usize) -> Self {
        Self {
            sets: HashMap::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// Adds an entry if it is a file of at least `min_bytes` bytes.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the memory is used up.
    pub fn note(&mut self, path: String, stat: Option<Stat>, min_bytes: u64) -> Result<()> {
        match stat {
            Some(Stat {
                kind: FileKind::File,
                etag: Some(etag),
                size,
                ..
            }) if size >= min_bytes.max(1) => self.add(etag, size, path),
            _ => Ok(()),
        }
    }

    fn add(&mut self, etag: Etag, size: u64, path: String) -> Result<()> {
        self.bytes += FILE_BYTES + path.len();
        if self.bytes > self.bytes_max {
            return Err(Error::limit(
                "too many files to compare at once; search one directory at a time, or \
                 exclude small files",
            )
            .with("bytes_max", self.bytes_max));
        }
        let set = self.sets.entry(etag).or_insert_with(|| Duplicates {
            etag,
            size,
            paths: Vec::with_capacity(1),
        });
        set.paths.push(path);
        Ok(())
    }

    /// Returns the sets with the most duplicated bytes.
    #[must_use]
    pub fn costliest(self, limit: usize) -> Vec<Duplicates> {
        let sets = self.sets.into_values();
        let mut sets: Vec<_> = sets.filter(|set| set.paths.len() > 1).collect();
        for set in &mut sets {
            set.paths.sort_by(|a, b| a.split('/').cmp(b.split('/')));
        }
        sets.sort_unstable_by(|a, b| {
            let (a, b) = (
                (Reverse(a.wasted()), &a.paths),
                (Reverse(b.wasted()), &b.paths),
            );
            a.cmp(&b)
        });
        sets.truncate(limit);
        sets
    }
}

impl Duplicates {
    /// Returns the bytes that keeping only one of the files would save.
    fn wasted(&self) -> u64 {
        self.size * (self.paths.len() as u64 - 1)
    }
}

#[cfg(test)]
mod tests;
