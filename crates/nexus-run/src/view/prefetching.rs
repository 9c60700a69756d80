//! Fills the kernel's cache of names ahead of a program that looks up many files, such as `git status`.
//!
//! One listing brings the attributes of a whole directory for the cost of a few lookups, but only a
//! reader can ask for one, and only inside the sandbox. Process 1 is therefore told to read the directory.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use super::View;
use super::nodes::Ino;
use crate::rules::Access;

/// The number of files that are looked up in a directory before it is listed.
const LOOKUPS: u8 = 8;
/// A larger directory is not listed, because the program may want only a few of its files.
const DIRECTORY_BYTES_MAX: u64 = 512 << 10;

/// The number of lookups in each directory, up to one more than [`LOOKUPS`].
#[derive(Default)]
pub(super) struct Lookups(pub(super) HashMap<Ino, u8>);

impl View {
    /// Counts a lookup that found a file. Returns the directory's path if it should be listed now.
    pub(super) fn count_lookup(&mut self, directory: Ino) -> Option<Arc<Path>> {
        let count = self.lookups.0.entry(directory).or_default();
        *count = (*count + 1).min(LOOKUPS + 1);
        if *count != LOOKUPS {
            return None;
        }
        let path = self.nodes.get(directory).ok()?.path();
        // Listing must neither prompt the user nor be logged as refused.
        let is_readable = matches!(self.verdict(&path).access, Access::Allow | Access::ReadOnly);
        (is_readable && self.get_attributes(directory).ok()?.0.size <= DIRECTORY_BYTES_MAX)
            .then_some(path)
    }
}
