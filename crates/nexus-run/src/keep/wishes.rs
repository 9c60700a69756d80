//! Collects the changes that a keep should make: the selected files, and the result of merging each
//! selected git repository.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Kind, Result};

use super::Outcome;
use super::file_groups::group_of;
use super::plan::{PendingChange, STALE};
use crate::failure::Context;
use crate::file_state::is_directory;
use crate::git::fetching::Fetched;
use crate::git::layout::{Pin, is_state};
use crate::run::{Run, Selection};
use crate::stage::{Change, Set};

#[derive(Default)]
pub(super) struct Wishes {
    pub(super) pending: Vec<PendingChange>,
    /// The paths that are no longer staged after the keep, unless they have a conflict.
    pub(super) leaving: Vec<PathBuf>,
    /// The entries that replace those of the files that are kept in part.
    pub(super) rest: Vec<Set>,
    /// The repositories that cannot be merged, with the reasons.
    pub(super) conflicts: Vec<(PathBuf, String)>,
    repositories: Vec<(PathBuf, Fetched)>,
}

impl Wishes {
    /// Leaves out the file groups that are `left` because of conflicts, and reports on the repositories.
    /// Returns the paths that are no longer staged.
    pub(super) fn settle(
        &mut self,
        left: &HashSet<PathBuf>,
        outcome: &mut Outcome,
    ) -> Vec<PathBuf> {
        let mut leaving = std::mem::take(&mut self.leaving);
        leaving.retain(|path| !left.contains(group_of(path)));
        self.rest.retain(|set| !left.contains(group_of(&set.0)));
        for (repository, fetched) in self.repositories.drain(..) {
            if !left.contains(group_of(&repository)) {
                leaving.extend(fetched.committed);
                outcome.branches.extend(fetched.branches);
                outcome.notes.extend(fetched.notes);
            }
        }
        // A repository is pinned again before its state files when a keep is undone.
        leaving.sort();
        leaving
    }
}

fn is_selected(selection: &Selection, repository: &Path, pin: &Pin) -> bool {
    selection.has(repository) || pin.checkouts.iter().any(|it| selection.has(&it.work_tree))
}

impl Run {
    fn selected_repositories(
        &self,
        selection: &Selection,
        as_branch: bool,
    ) -> Result<Vec<(&Path, &Pin)>> {
        let is_in_project = |pin: &Pin| {
            pin.checkouts
                .iter()
                .any(|it| it.work_tree.starts_with(&self.state.project))
        };
        let pins = self.state.stage.pins().filter(|(top, pin)| {
            is_selected(selection, top, pin) && (!as_branch || is_in_project(pin))
        });
        let pins: Vec<_> = pins.collect();
        if as_branch && pins.is_empty() {
            return Err(Error::not_found(
                "the run has changed no existing git repository of the project; keep it without --branch",
            ));
        }
        Ok(pins)
    }

    fn merge_repositories(&self, pins: &[(&Path, &Pin)], as_branch: bool) -> Result<Wishes> {
        let mut wishes = Wishes::default();
        for &(repository, pin) in pins {
            // A submodule stays where it is if its superproject does.
            let mut set_aside = wishes
                .repositories
                .iter()
                .flat_map(|(_, outer)| &outer.set_aside);
            let is_submodule = |top: &PathBuf| {
                repository.iter().any(|it| it == "modules")
                    && pin.checkouts.iter().any(|it| it.work_tree.starts_with(top))
            };
            let stays = as_branch || set_aside.any(is_submodule);
            match self.fetch(repository, pin, stays) {
                Ok(mut fetched) => {
                    let changes = fetched.changes.drain(..);
                    wishes.pending.extend(changes.map(|change| PendingChange {
                        change,
                        objection: None,
                    }));
                    wishes.repositories.push((repository.to_owned(), fetched));
                }
                Err(error) if error.kind() == Kind::LimitExceeded => return Err(error),
                Err(error) => wishes
                    .conflicts
                    .push((repository.to_owned(), error.to_string())),
            }
        }
        Ok(wishes)
    }

    pub(super) fn wishes(&self, selection: &Selection, as_branch: bool) -> Result<Wishes> {
        let stage = &self.state.stage;
        let pins = self.selected_repositories(selection, as_branch)?;
        let mut wishes = self.merge_repositories(&pins, as_branch)?;
        for (path, entry) in stage.entries() {
            if wishes
                .repositories
                .iter()
                .any(|(_, it)| it.committed.contains(path))
            {
                continue;
            }
            let change = entry.change_at(path);
            let repository = stage.pins().filter(|(top, _)| path.starts_with(top)).last();
            let is_merged =
                |top: &Path| wishes.repositories.iter().any(|(merged, _)| merged == top);
            let is_wanted = match repository {
                Some((top, _)) if !is_merged(top) => continue,
                // The merge has taken care of the state files and the objects.
                Some((top, _))
                    if path
                        .strip_prefix(top)
                        .is_ok_and(|it| is_state(it) || it.starts_with("objects")) =>
                {
                    wishes.leaving.push(path.clone());
                    continue;
                }
                // Commits may refer to the large files that are stored here.
                Some((top, _)) => !as_branch || path.starts_with(top.join("lfs")),
                None if as_branch => false,
                None => {
                    let makes_directory =
                        is_directory(change.to.as_ref()) && !is_directory(change.from.as_ref());
                    selection.has(group_of(path))
                        || makes_directory && selection.leads_through(path)
                }
            };
            // The files that were only held back for git's sake go together with their repository.
            let is_held = |(top, pin): &(&Path, &Pin)| {
                is_merged(top)
                    && (path == top
                        || pin
                            .checkouts
                            .iter()
                            .any(|it| path.starts_with(&it.work_tree)))
            };
            let is_unpinned =
                entry.is_untouched() && !is_directory(entry.now.as_ref()) || entry.pin.is_some();
            if is_wanted || is_unpinned && pins.iter().any(is_held) {
                wishes.leaving.push(path.clone());
            }
            if is_wanted
                && self
                    .contents
                    .matters(&change)
                    .could_not("compare a file", path)?
            {
                wishes.pending.push(PendingChange {
                    change: without_set_ids(change),
                    objection: entry.stale.then_some(STALE),
                });
            }
        }
        Ok(wishes)
    }
}

/// Clears the set-id bits, so that a file created by a command cannot run with the privileges of
/// the user who keeps it.
fn without_set_ids(mut change: Change) -> Change {
    if let Some(file) = change.to.as_mut().filter(|to| to.is_file()) {
        file.mode &= 0o1777;
    }
    change
}
