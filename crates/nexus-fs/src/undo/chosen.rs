//! Limits an undo to the paths that the caller chose.

use std::collections::HashSet;

use nexus_kernel::{Error, Result};

use super::collect::Operations;
use crate::activity::moved_from;
use crate::log::Change;
use crate::path;

const PATHS_MAX: usize = 10_000;

/// Checks the paths to which an undo is limited.
///
/// # Errors
///
/// `InvalidArgument` for a malformed path, and `LimitExceeded` for more than 10,000 paths.
pub fn check_undo_paths(paths: &[String]) -> Result<()> {
    if paths.len() > PATHS_MAX {
        return Err(Error::limit(
            "an undo takes at most 10000 paths; name their directories instead",
        )
        .with("paths", paths.len()));
    }
    paths
        .iter()
        .try_for_each(|one| path::normalize(one).map(drop))
}

fn is_covered(chosen: &HashSet<&str>, mut here: &str) -> bool {
    while !chosen.contains(here) {
        match path::split(here) {
            Some((parent, _)) => here = parent,
            None => return false,
        }
    }
    true
}

impl Operations {
    /// Keeps only the changes at or below `paths`, unless that list is empty.
    pub(super) fn limited_to(mut self, paths: &[String]) -> Result<Self> {
        if paths.is_empty() {
            return Ok(self);
        }
        let chosen = paths.iter().map(|one| path::normalize(one));
        let chosen = chosen.collect::<Result<HashSet<&str>>>()?;
        // An editor writes a temporary file and renames it, so a moved file is followed by inode.
        let mut moved = HashSet::new();
        for change in self.records.values().flat_map(|record| &record.changes) {
            if let Some(old) = moved_from(change)
                && (is_covered(&chosen, old) || is_covered(&chosen, &change.path))
            {
                moved.insert(change.ino.0);
            }
        }
        for (revision, record) in &mut self.records {
            record.changes.retain(|change: &Change| {
                let ino = change.ino.0;
                let is_kept = moved.contains(&ino) || is_covered(&chosen, &change.path);
                if !is_kept {
                    self.hidden.entry(*revision).or_default().insert(ino);
                }
                is_kept
            });
        }
        self.records.retain(|_, record| !record.changes.is_empty());
        Ok(self)
    }
}
