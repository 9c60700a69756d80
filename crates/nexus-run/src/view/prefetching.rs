//! Fills the kernel's caches ahead of a program that goes through many files, such as `git status` or `grep`.
//!
//! One listing brings the attributes of a whole directory for the cost of a few lookups, and reads in the
//! background need not wait for each other. Only a process in the sandbox can ask for either, so process
//! 1 is told to.

use std::collections::HashMap;

use super::View;
use super::nodes::Ino;
use crate::paths::{AnyPath, parent};
use crate::rules::Access;
use crate::sandbox::prefetch::Prefetch;

/// The number of files of a directory that are looked up, or read, before the others are prefetched.
const THRESHOLD: u8 = 8;
/// A larger directory is left alone, because the program may want only a few of its files.
const DIRECTORY_BYTES_MAX: u64 = 512 << 10;

/// The numbers of lookups and of reads in each directory, up to one more than [`THRESHOLD`].
#[derive(Default)]
pub(super) struct Uses(pub(super) HashMap<Ino, [u8; 2]>);

impl View {
    /// Counts a lookup that found a file. Returns what to prefetch now.
    pub(super) fn count_lookup(&mut self, directory: Ino) -> Option<Prefetch> {
        self.count(directory, None)
    }

    /// Counts a read of the start of a file. Returns what to prefetch now.
    pub(super) fn count_read(&mut self, file: Ino) -> Option<Prefetch> {
        let directory = self.nodes.at(parent(&self.nodes.get(file).ok()?.path()))?;
        // A file that changed outside the run counts as seen once it is read, so leave that to the command.
        self.count(directory, Some(self.looking_since))
    }

    fn count(&mut self, directory: Ino, files_before: Option<i64>) -> Option<Prefetch> {
        let count =
            &mut self.uses.0.entry(directory).or_default()[usize::from(files_before.is_some())];
        *count = (*count + 1).min(THRESHOLD + 1);
        if *count != THRESHOLD {
            return None;
        }
        let path = self.nodes.get(directory).ok()?.path();
        // Listing must neither prompt the user nor be logged as refused.
        let is_readable = matches!(self.verdict(&path).access, Access::Allow | Access::ReadOnly);
        let is_small = self.get_attributes(directory).ok()?.0.size <= DIRECTORY_BYTES_MAX;
        let reads_tokens = files_before.is_some() && self.settings.has_tokens_in(&path);
        (is_readable && is_small && !reads_tokens).then(|| Prefetch {
            directory: AnyPath(path.to_path_buf()),
            files_before,
        })
    }
}
