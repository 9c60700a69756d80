//! Discards some of a run's staged changes, so that their paths show the real files again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::file_state::is_directory;
use crate::git;
use crate::journal::Record;
use crate::keep::file_groups::group_of;
use crate::paths::{AnyPath, parent};
use crate::run::{BEFORE_DROPPING, Run, Selection};
use crate::stage::Set;

/// The result of dropping some changes.
#[derive(Debug, Deserialize, Serialize)]
pub struct Dropped {
    /// The number of files and links whose changes were discarded.
    pub files: u64,
    /// The point that still has the changes.
    pub point: usize,
}

impl Run {
    /// Creates a point, and returns the updates that discard the changes at and below `paths`.
    pub(crate) fn prepare_drop(&mut self, paths: &[AnyPath]) -> Result<(Dropped, Vec<Set>)> {
        if !self.state.unfinished.is_empty() {
            let name = &self.name;
            return Err(Error::conflict(format!(
                "a keep or undo was interrupted; first finish with `nexus run keep {name}`, or \
                 revert with `nexus run undo {name}`"
            )));
        }
        let dropped = self.paths_to_drop(paths)?;
        let changes = self.state.stage.changes();
        let changes = changes.filter(|it| it.is_of_file() && dropped.contains(&it.path));
        let files = self.effective_changes(changes)?.len() as u64;
        // The last point will not do, because a run cannot go back past a keep.
        let label = BEFORE_DROPPING.to_owned();
        self.record(Record::Point { label })?;
        let point = self.state.points.len();
        let sets = dropped.into_iter().map(|path| Set(path, None)).collect();
        Ok((Dropped { files, point }, sets))
    }

    /// Returns the paths of the entries that go when the changes at and below `paths` are discarded.
    pub(crate) fn paths_to_drop(&self, paths: &[AnyPath]) -> Result<BTreeSet<PathBuf>> {
        check_not_empty(paths)?;
        let selection = self.selection(paths)?;
        self.check_whole_worktrees(&selection)?;
        let mut dropped = self.entries_to_drop(&selection)?;
        dropped.extend(self.origins_of(&dropped)?);
        self.add_parents(&mut dropped)?;
        Ok(dropped)
    }

    /// Returns the selected entries, and the other files of each selected SQLite database.
    fn entries_to_drop(&self, selection: &Selection) -> Result<BTreeSet<PathBuf>> {
        let (stage, mut dropped) = (&self.state.stage, BTreeSet::new());
        let groups: BTreeSet<&Path> = selection
            .0
            .iter()
            .map(|top| group_of(top))
            .filter(|it| self.is_database(it))
            .collect();
        for (path, entry) in stage.entries() {
            let pinned = stage
                .pins()
                .map(|(top, _)| top)
                .find(|top| path.starts_with(top));
            let repository = git::directory_of(path).or(pinned);
            let is_in_group = repository.is_none()
                && !is_directory(entry.before.as_ref())
                && !is_directory(entry.now.as_ref())
                && groups.contains(group_of(path));
            if !selection.has(path) && !is_in_group {
                continue;
            }
            if let Some(top) = repository
                && !selection.has(parent(top))
                && !["hooks", "config"]
                    .iter()
                    .any(|name| path.starts_with(top.join(name)))
            {
                let message = "of git's own files, only hooks and config can be dropped separately; \
                     drop the folder that contains the repository, or use git in `nexus run shell`";
                return Err(Error::invalid(message).with("path", self.shown(path)));
            }
            dropped.insert(path.clone());
        }
        Ok(dropped)
    }

    /// Adds the removed directories that the restored files need, and the new ones that become empty.
    fn add_parents(&self, dropped: &mut BTreeSet<PathBuf>) -> Result<()> {
        let stage = &self.state.stage;
        for above in parents_of(dropped).into_iter().rev() {
            let Some(entry) = stage.get(&above).filter(|_| !dropped.contains(&above)) else {
                continue;
            };
            if entry.now.as_ref().is_some_and(|now| !now.is_directory()) {
                let message = "the run replaced this directory with a file or link, so nothing \
                     can be restored in it; drop this path too";
                return Err(Error::conflict(message).with("path", self.shown(&above)));
            }
            let is_emptied = entry.before.is_none()
                && stage
                    .below(&above)
                    .skip(1)
                    .all(|(path, _)| dropped.contains(path));
            if entry.now.is_none() || is_emptied {
                dropped.insert(above);
            }
        }
        Ok(())
    }
}

/// Returns every directory above any of the paths.
pub(crate) fn parents_of(paths: &BTreeSet<PathBuf>) -> BTreeSet<PathBuf> {
    let above = paths.iter().flat_map(|path| path.ancestors().skip(1));
    above.map(Path::to_owned).collect()
}

/// Refuses an empty list or path, which would select every change.
pub(crate) fn check_not_empty(paths: &[AnyPath]) -> Result<()> {
    if paths.is_empty() || paths.iter().any(|path| path.0.as_os_str().is_empty()) {
        return Err(Error::invalid(
            "a path is missing; name a changed file, or `.` for the whole project",
        ));
    }
    Ok(())
}
