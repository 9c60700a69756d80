//! Collects the changes that a keep should make: the selected files, and the result of merging each
//! selected git repository.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Kind, Result};

use super::Outcome;
use super::file_groups::{group_of, unfit};
use super::plan::{PendingChange, STALE};
use crate::agents::Fate;
use crate::failure::Context;
use crate::file_state::{Body, is_directory};
use crate::git::fetching::Fetched;
use crate::git::layout::{Pin, is_state};
use crate::rules::agents::Part;
use crate::run::{Run, Selection};
use crate::stage::{Change, Entry, Set};
use crate::{git, sqlite};

/// The number of paths that a note names.
const NAMED_MAX: usize = 10;

#[derive(Default)]
pub(super) struct Wishes {
    pub(super) pending: Vec<PendingChange>,
    /// The paths that are no longer staged after the keep, unless they have a conflict.
    pub(super) leaving: Vec<PathBuf>,
    /// The entries that replace those of the files that are kept in part.
    pub(super) rest: Vec<Set>,
    /// The repositories and databases that cannot be kept, with the reasons.
    pub(super) conflicts: Vec<(PathBuf, String)>,
    repositories: Vec<(PathBuf, Fetched)>,
    notes: Vec<String>,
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
        outcome.notes.append(&mut self.notes);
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
        let settings = self.settings()?;
        let pins = self.state.stage.pins().filter(|(top, pin)| {
            settings.state(top).is_none()
                && is_selected(selection, top, pin)
                && (!as_branch || is_in_project(pin))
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
            let mut files = self.state.stage.below(repository);
            if self.is_live
                && files.any(|(path, entry)| {
                    git::is_lock(path) && entry.now.is_some() && !entry.placeholder
                })
            {
                wishes.conflicts.push((
                    repository.to_owned(),
                    "git is changing it in the run; try again".to_owned(),
                ));
                continue;
            }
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
                    wishes.pending.extend(changes.map(Into::into));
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
        if self.is_in_place() {
            return Ok(self.changes_to_accept(selection));
        }
        let stage = &self.state.stage;
        let pins = self.selected_repositories(selection, as_branch)?;
        let mut wishes = self.merge_repositories(&pins, as_branch)?;
        let (mut wanted, mut off_branch) = (Vec::new(), Vec::new());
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
                None if as_branch => {
                    off_branch.push(change.clone());
                    false
                }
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
            if is_wanted {
                wanted.push(change);
            } else if is_unpinned
                && stage.files_of(stage.unit_of(path)).len() == 1
                && pins.iter().any(is_held)
            {
                wishes.leaving.push(path.clone());
            }
        }
        self.add_files(wanted, selection, &mut wishes)?;
        wishes.notes.extend(self.note_off_branch(off_branch)?);
        Ok(wishes)
    }

    /// Names the changes that a keep as a branch leaves in the run, which a drop would then discard.
    fn note_off_branch(&self, changes: Vec<Change>) -> Result<Option<String>> {
        if changes.is_empty() {
            return Ok(None);
        }
        let lines = self.summarize(changes.into_iter())?.lines;
        let mut paths = Vec::from_iter(lines.into_iter().map(|line| line.path));
        if paths.len() > NAMED_MAX {
            let more = paths.drain(NAMED_MAX..).len();
            paths.push(format!("and {more} more"));
        }
        Ok((!paths.is_empty()).then(|| {
            format!(
                "not on the branch, because git would not commit them: {}; keep them with: nexus run keep {} PATH",
                paths.join(", "),
                self.name
            )
        }))
    }

    fn add_files(
        &self,
        mut changes: Vec<Change>,
        selection: &Selection,
        wishes: &mut Wishes,
    ) -> Result<()> {
        let settings = self.settings()?;
        self.leave_out_agent_state(&mut changes)?;
        let logs = changes.iter().filter(|it| it.is_of_file());
        let databases = logs
            .filter_map(|it| sqlite::database_of(&it.path))
            .filter(|it| self.is_database(it));
        let databases: BTreeSet<PathBuf> = databases.map(Path::to_owned).collect();
        for change in changes {
            let path = change.path.clone();
            // A socket or pipe would lose its process.
            let is_in_use = self.is_live
                && change
                    .to
                    .as_ref()
                    .is_some_and(|it| matches!(it.body, Body::Socket | Body::Pipe));
            if let (Some((Part::Login, _)), Fate::Held(why)) =
                (settings.state(&path), self.fate(settings, &path))
                && !selection.0.contains(&path)
            {
                let (shown, name) = (self.shown(&path), &self.name);
                wishes.notes.push(format!(
                    "{shown} stays in the run ({why}); if you want that outside too: nexus run keep {name} {shown}"
                ));
            } else if git::is_lock(&path) && change.from.is_none() {
                // Its holder was killed, and it would lock the real repository for good.
                wishes.leaving.extend((!self.is_live).then_some(path));
            } else if !is_in_use && !databases.contains(sqlite::database_of(&path).unwrap_or(&path))
            {
                self.add_change(change, wishes)?;
                wishes.leaving.push(path);
            }
        }
        databases
            .into_iter()
            .try_for_each(|database| self.add_database(&database, wishes))
    }

    fn add_database(&self, database: &Path, wishes: &mut Wishes) -> Result<()> {
        let (stage, files) = (&self.state.stage, sqlite::files_of(database));
        match self.folded(database) {
            Ok(change) => self.add_change(change, wishes)?,
            Err(error) => {
                wishes.conflicts.push((database.to_owned(), unfit(&error)));
                return Ok(());
            }
        }
        // A command may have the database open, so it goes on with its own files, based on what is kept.
        for (path, entry) in files
            .iter()
            .filter(|_| self.is_live)
            .filter_map(|it| Some((it, stage.get(it)?)))
        {
            wishes.rest.push(Set::new(
                path,
                Entry {
                    before: entry.now.clone(),
                    stale: false,
                    ..entry.clone()
                },
            ));
        }
        wishes.leaving.extend(files);
        Ok(())
    }

    fn add_change(&self, change: Change, wishes: &mut Wishes) -> Result<()> {
        if self
            .contents
            .matters(&change)
            .could_not("compare a file", &change.path)?
        {
            let is_stale = self
                .state
                .stage
                .get(&change.path)
                .is_some_and(|it| it.stale);
            wishes.pending.push(PendingChange {
                change: without_set_ids(change),
                objection: is_stale.then_some(STALE),
            });
        }
        Ok(())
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
