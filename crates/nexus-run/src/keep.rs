//! Implements `nexus run keep`, which writes a run's changes to the real files, and
//! `nexus run undo`, which applies the inverse changes.
//!
//! A keep first plans all steps and saves the files that it will replace. It then records the steps
//! in the journal, and only then applies them. A keep that is repeated after a crash skips the
//! steps that are already done.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::failure::Context;
use crate::file_state::{Body, is_directory};
use crate::files::real;
use crate::git;
use crate::journal::Record;
use crate::paths::{AnyPath, and_more};
use crate::run::{Keep, Run, Selection};
use crate::stage::Change;

pub(crate) mod file_groups;
mod in_mounts;
mod picking;
mod plan;
mod references;
mod repositories;
pub(crate) mod restoring;
mod saving;
mod steps;
mod times;
mod wishes;

pub use picking::Picked;
use plan::{PendingChange, Plan, Policy};
use wishes::Wishes;

const CHECKED_OUT: &str = "this branch is checked out; switch to another one first";

/// What to do if a path changed both in the run and outside it, and the changes cannot be merged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OnConflict {
    /// Change nothing.
    #[default]
    Stop,
    /// Leave the conflicting paths unchanged and apply the rest.
    Skip,
    /// Overwrite the files that were changed outside the run. An undo restores them.
    Overwrite,
}

/// How to keep a run.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct KeepOptions {
    /// The paths to keep. An empty list means all.
    pub paths: Vec<AnyPath>,
    /// The result of [`Run::pick`], which is kept instead of the paths.
    pub picked: Option<Vec<Picked>>,
    /// What to do about conflicts.
    pub on_conflict: OnConflict,
    /// Whether to write conflicting lines between markers instead of treating them as a conflict.
    pub markers: bool,
    /// Whether to only put the run's work on a git branch.
    pub branch: bool,
    /// Whether to only report what would happen.
    pub dry_run: bool,
}

/// A path that was left unchanged because of a conflict.
#[derive(Debug, Deserialize, Serialize)]
pub struct Conflict {
    /// The path, relative to the project or starting with `~`.
    pub path: String,
    /// A description of the conflict.
    pub reason: String,
}

/// The result of a keep or an undo.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Outcome {
    /// False if conflicts prevented the operation. A dry run reports what would happen.
    pub applied: bool,
    /// The number of files that were written or removed.
    pub files: u64,
    /// The files that were merged line by line with changes made outside the run.
    pub merged: Vec<String>,
    /// The files that were written with conflict markers.
    pub marked: Vec<String>,
    /// The directories that were not removed because they contain files that the run did not see.
    pub not_empty: Vec<String>,
    /// The paths that could not be changed.
    pub conflicts: Vec<Conflict>,
    /// The histories and caches that also changed outside the run, and were left as they are there.
    pub skipped: Vec<String>,
    /// The git branches that have work of the run which is not in the working tree.
    pub branches: Vec<String>,
    /// What the user has to know about git repositories, logins and files that run code.
    pub notes: Vec<String>,
    /// In a dry run, a summary of what would be written.
    pub lines: Vec<crate::summary::Line>,
    /// Whether the run is in place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
}

impl Outcome {
    /// Returns whether a conflict is between lines, which [`KeepOptions::markers`] would mark.
    #[must_use]
    pub fn has_conflicting_lines(&self) -> bool {
        let mut conflicts = self.conflicts.iter();
        conflicts.any(|it| it.reason == plan::SAME_LINES)
    }
}

impl Run {
    /// Writes changes to the real files.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if a path has no changes or the project folder is missing. After any
    /// other error, each file is in either its old or its new state, and calling `keep` again
    /// resumes.
    pub fn keep(&mut self, options: &KeepOptions) -> Result<Outcome> {
        if self.is_in_place() && options.branch {
            return Err(Error::invalid(
                "the work of a run in place is already in your checkout; put it on a branch with git",
            ));
        }
        if !options.dry_run {
            self.finish_restoring()?;
        }
        if let Some(picked) = &options.picked {
            return self.keep_picked(picked, options);
        }
        let selection = self
            .selection(&options.paths)?
            .widened(file_groups::group_of);
        self.check_whole_worktrees(&selection)?;
        self.check_whole_moves(&selection)?;
        // A command that was killed has not saved its agent's state.
        if !self.is_live && !options.dry_run {
            self.save_agent_state()?;
        }
        let wishes = self.wishes(&selection, options.branch)?;
        self.fulfil(wishes, options)
    }

    /// Keeps what the setting `keep-on-drop` names. Returns `None` if the run has changed none of it.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the setting is invalid, and the errors of [`keep`](Self::keep).
    pub fn keep_on_drop(&mut self) -> Result<Option<Outcome>> {
        let settings = self.settings()?;
        let files = self.state.stage.entries().filter(|(path, entry)| {
            let is_data = entry
                .now
                .as_ref()
                .is_some_and(|it| it.is_file() && it.mode & 0o111 == 0);
            let is_torn = settings.state(path).is_some()
                && entry
                    .now
                    .as_ref()
                    .is_some_and(|it| self.contents.is_empty(it));
            is_data && !is_torn && settings.keeps_on_drop(path)
        });
        let selection = Selection(files.map(|(path, _)| path.clone()).collect());
        if selection.0.is_empty() || !self.state.unfinished.is_empty() {
            return Ok(None);
        }
        let options = KeepOptions {
            on_conflict: OnConflict::Skip,
            ..KeepOptions::default()
        };
        let wishes = self.wishes(&selection, false)?;
        self.fulfil(wishes, &options).map(Some)
    }

    fn fulfil(&mut self, mut wishes: Wishes, options: &KeepOptions) -> Result<Outcome> {
        if self.is_in_place() {
            return self.accept(wishes, options);
        }
        if !self.state.unfinished.is_empty()
            && !self.state.keeps.last().is_some_and(Keep::is_unfinished)
        {
            return Err(Error::conflict(format!(
                "an undo was interrupted; finish it first: nexus run undo {}",
                self.name
            )));
        }
        let pending = std::mem::take(&mut wishes.pending);
        self.check_project(&pending)?;
        let policy = Policy {
            overwrite: options.on_conflict == OnConflict::Overwrite,
            markers: options.markers,
            is_dry_run: options.dry_run,
            settings: Some(self.settings()?),
            ..Policy::default()
        };
        let mut plan = self.plan(pending, &policy)?;
        let left: HashSet<PathBuf> = plan.left().map(Path::to_owned).collect();
        plan.conflicts.append(&mut wishes.conflicts);
        plan.skip_noise(&policy);
        let mut outcome = self.outcome(&plan, options.on_conflict);
        if !outcome.applied {
            return Ok(outcome);
        }
        if outcome.files == 0 {
            // As in a summary, an empty directory then counts as a file.
            outcome.files = self.summarize(plan.steps.iter().cloned())?.files;
        }
        let mut leaving = wishes.settle(&left, &mut outcome);
        // A branch is a copy of the work, so the run can go on from where it is.
        leaving.retain(|_| !options.branch);
        outcome.notes.extend(self.warn_of_roles(&plan.steps)?);
        if options.dry_run {
            outcome.lines = self.summarize(plan.steps.into_iter())?.lines;
        } else if !leaving.is_empty() || !plan.steps.is_empty() {
            outcome.notes.extend(
                self.warnings(&plan.steps)?
                    .into_iter()
                    .map(|it| format!("kept {it}")),
            );
            let sources = self.written_sources(plan.steps.iter(), self.state.begun)?;
            self.mark("before keeping")?;
            let refused = self.take(plan.steps, |steps| Record::Keeping { steps })?;
            outcome.notes.extend(self.note_refused(&refused));
            if !refused.is_empty() {
                // An undo must not create these directories again if they are removed by other means.
                let steps = refused.iter().map(Change::reversed).collect();
                self.record(Record::Keeping { steps })?;
            }
            times::renew(&sources);
            let paths = leaving.into_iter().map(AnyPath).collect();
            self.record_durably(Record::Kept {
                paths,
                rest: wishes.rest,
            })?;
        }
        Ok(outcome)
    }

    /// Reverts the last keep. Its changes become staged in the run again. If a run in place was
    /// dropped since, reverts that drop instead.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if nothing was kept. After any other error, calling `undo` again resumes.
    pub fn undo(&mut self, skip_conflicts: bool) -> Result<Outcome> {
        let on_conflict = if skip_conflicts {
            OnConflict::Skip
        } else {
            OnConflict::Stop
        };
        // Repeating an interrupted undo finishes it, and must not go on to an earlier keep.
        if let Some(finished) = self.finish_restoring()?
            && self.state.dropped.is_none()
        {
            return self.mark("after undoing").map(|()| finished);
        }
        if let Some(point) = self.state.dropped {
            let outcome = self.restore_point(point, on_conflict)?;
            return self.mark("after undoing").map(|()| outcome);
        }
        let Some(keep) = self.state.keeps.last() else {
            let message = "there is nothing to undo: no changes of this run are kept";
            return Err(Error::not_found(message).with("run", &self.name));
        };
        let opposite = |step: &Change| PendingChange {
            change: step.reversed(),
            objection: is_checked_out(step, keep).then_some(CHECKED_OUT),
        };
        // Later commits may refer to new git objects, so those stay unless the whole repository is
        // removed.
        let is_new = |path: &Path| keep.steps.get(path).is_some_and(|step| step.from.is_none());
        let stays = |path: &Path| {
            git::is_object(path) && is_new(path) && !git::directory_of(path).is_some_and(is_new)
        };
        let steps = keep.steps.values().filter(|step| !stays(&step.path));
        let pending: Vec<PendingChange> = steps.map(opposite).collect();
        let conflicts = self.packed_since(pending.iter())?;
        let policy = Policy {
            conflicts: &conflicts,
            ..Policy::default()
        };
        let plan = self.plan(pending, &policy)?;
        let mut outcome = self.outcome(&plan, on_conflict);
        if outcome.applied {
            let replaced = plan.steps.iter().filter(|step| step.from.is_some());
            let sources = self.written_sources(replaced, i64::MIN)?;
            self.mark("before undoing")?;
            let refused = self.take(plan.steps, |steps| Record::Undoing { steps })?;
            outcome.notes.extend(self.note_refused(&refused));
            times::renew(&sources);
            self.record_durably(Record::Undone)?;
        }
        Ok(outcome)
    }

    fn check_project(&self, pending: &[PendingChange]) -> Result<()> {
        let project = &self.state.project;
        let is_removed = self.state.stage.get(project).is_some();
        if is_removed
            || real::is_directory(project)
            || !pending
                .iter()
                .any(|wish| wish.change.path.starts_with(project))
        {
            return Ok(());
        }
        Err(self.missing_project())
    }

    pub(crate) fn missing_project(&self) -> Error {
        let message = "the run's project folder no longer exists; restore it, or create an empty folder \
             in its place";
        Error::not_found(message).with("folder", self.state.project.display())
    }

    fn plan(&self, mut pending: Vec<PendingChange>, policy: &Policy<'_>) -> Result<Plan> {
        // A directory that was created just before a crash may not have its final mode yet.
        let unfinished: HashSet<_> = self
            .state
            .unfinished
            .iter()
            .map(|step| &step.path)
            .collect();
        for PendingChange { change, .. } in &mut pending {
            if unfinished.contains(&change.path)
                && (is_directory(change.to.as_ref()) || is_directory(change.from.as_ref()))
                && real::is_directory(&change.path)
            {
                change.from =
                    real::thing(&change.path).could_not("inspect a directory", &change.path)?;
            }
        }
        steps::clear_drafts(&self.name, &self.state.unfinished);
        Plan::new(&self.contents, pending, policy)
    }

    fn outcome(&self, plan: &Plan, on_conflict: OnConflict) -> Outcome {
        let applied = plan.conflicts.is_empty() || on_conflict == OnConflict::Skip;
        let files = plan.steps.iter().filter(|step| {
            step.from
                .iter()
                .chain(&step.to)
                .any(|thing| !thing.is_directory())
        });
        let conflict = |(path, reason): &(PathBuf, String)| Conflict {
            path: self.shown(path),
            reason: reason.clone(),
        };
        let conflicts = plan.conflicts.iter().map(conflict).collect();
        if !applied {
            return Outcome {
                conflicts,
                ..Outcome::default()
            };
        }
        let shown = |paths: &[PathBuf]| paths.iter().map(|path| self.shown(path)).collect();
        Outcome {
            applied,
            files: files.count() as u64,
            merged: shown(&plan.merged),
            marked: shown(&plan.marked),
            not_empty: shown(&plan.not_empty),
            skipped: shown(&plan.skipped),
            conflicts,
            notes: Vec::from_iter(self.note_new_owner(&plan.steps)),
            in_place: self.is_in_place(),
            ..Outcome::default()
        }
    }

    /// Says so if steps write files of other users, because only root can give them back.
    fn note_new_owner(&self, steps: &[Change]) -> Option<String> {
        let me = Some(rustix::process::geteuid()).filter(|me| !me.is_root())?;
        let mut taken = steps.iter().filter(|step| {
            let file = step.to.as_ref().filter(|it| it.is_file());
            file.is_some_and(|it| it.uid != me.as_raw()) && git::directory_of(&step.path).is_none()
        });
        let shown = self.shown(&taken.next()?.path);
        let more = and_more(taken.count());
        Some(format!(
            "{shown}{more} is another user's file, and writing it makes it yours; it also loses its group, unless you \
             are a member"
        ))
    }

    /// Preserves the real files that the steps replace or remove.
    fn back_up(&self, steps: &mut [Change]) -> Result<()> {
        for step in steps {
            if let Some(from) = &mut step.from
                && let Body::Real { copy, .. } = &mut from.body
            {
                let saved =
                    real::open(&step.path).and_then(|file| self.contents.rescue(&step.path, &file));
                *copy = Some(saved.could_not("back up a file for undo", &step.path)?);
            }
        }
        Ok(())
    }

    fn take(
        &mut self,
        mut steps: Vec<Change>,
        record: impl FnOnce(Vec<Change>) -> Record,
    ) -> Result<Vec<Change>> {
        let merged = steps.iter().filter_map(|step| step.to.as_ref()?.content());
        // A command's writes were made durable when it ended.
        let is_flushed = self.state.entered.is_none();
        let first = merged
            .filter(|content| !is_flushed || self.state.stage.names(*content).is_empty())
            .min();
        let first = first.unwrap_or(self.contents.next());
        self.back_up(&mut steps)?;
        self.contents
            .flush_from(first)
            .could_not("flush the backups for undo", self.contents.folder())?;
        self.record_durably(record(steps))?;
        let steps = &self.state.unfinished;
        steps::take(&self.name, &self.contents, steps)
            .inspect_err(|_| steps::clear_drafts(&self.name, steps))
    }
}

/// Returns whether a step created a git branch that a checkout would still be on after the keep is undone.
fn is_checked_out(step: &Change, keep: &Keep) -> bool {
    let heads = step
        .path
        .ancestors()
        .find(|above| above.ends_with("refs/heads"));
    let Some(repository) = heads
        .filter(|_| step.from.is_none())
        .and_then(|it| it.parent()?.parent())
    else {
        return false;
    };
    let name = step.path.strip_prefix(repository).unwrap_or(&step.path);
    // Such a branch existed before, and only goes back to its packed value.
    let packed = std::fs::read_to_string(repository.join("packed-refs")).unwrap_or_default();
    if packed.lines().any(|line| {
        line.split_once(' ')
            .is_some_and(|(_, packed)| Path::new(packed) == name)
    }) {
        return false;
    }
    git::references::has_checkout(repository, name, |head| !keep.steps.contains_key(head))
}
