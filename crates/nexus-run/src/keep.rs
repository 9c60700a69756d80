//! Implements `nexus run keep`, which writes a run's changes to the real files, and
//! `nexus run undo`, which applies the inverse changes.
//!
//! A keep first plans all steps and saves the files that it will replace. It then records the steps
//! in the journal, and only then applies them. A keep that is repeated after a crash skips the
//! steps that are already done.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::Serialize;

use crate::failure::Context;
use crate::file_state::{Body, is_directory};
use crate::files::real;
use crate::git;
use crate::journal::Record;
use crate::paths::AnyPath;
use crate::run::Run;
use crate::stage::Change;

mod file_groups;
mod plan;
mod steps;

use plan::{PendingChange, Plan};

/// What to do if a path changed both in the run and outside it, and the changes cannot be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict {
    /// Change nothing.
    Stop,
    /// Leave the conflicting paths unchanged and apply the rest.
    Skip,
    /// Overwrite the changes made outside the run. An undo restores them.
    Overwrite,
}

/// A path that was left unchanged because of a conflict.
#[derive(Debug, Serialize)]
pub struct Conflict {
    /// The path, relative to the project or starting with `~`.
    pub path: String,
    /// A description of the conflict.
    pub reason: &'static str,
}

/// The result of a keep or an undo.
#[derive(Debug, Serialize)]
pub struct Outcome {
    /// False if conflicts prevented the operation.
    pub applied: bool,
    /// The number of files that were written or removed.
    pub files: u64,
    /// The files that were merged line by line with changes made outside the run.
    pub merged: Vec<String>,
    /// The directories that were not removed because they contain files that the run did not see.
    pub not_empty: Vec<String>,
    /// The paths that could not be changed.
    pub conflicts: Vec<Conflict>,
}

impl Run {
    /// Writes the changes at or below `paths` to the real files, or all changes if `paths` is
    /// empty.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if a path has no changes or the project folder is missing. After any
    /// other error, each file is in either its old or its new state, and calling `keep` again
    /// resumes.
    pub fn keep(&mut self, paths: &[PathBuf], on_conflict: OnConflict) -> Result<Outcome> {
        let selection = self.selection(paths)?.widened(file_groups::group_of);
        let mut pending = Vec::new();
        let mut leaving = Vec::new();
        for (path, entry) in self.state.stage.entries() {
            let change = entry.change_at(path);
            let makes_directory =
                is_directory(change.to.as_ref()) && !is_directory(change.from.as_ref());
            if selection.has(file_groups::group_of(path))
                || makes_directory && selection.leads_through(&change.path)
            {
                leaving.push(change.path.clone());
                if self
                    .contents
                    .matters(&change)
                    .could_not("compare a file", &change.path)?
                {
                    pending.push(PendingChange {
                        change: without_set_ids(change),
                        stale: entry.stale,
                    });
                }
            }
        }
        self.check_project(&pending)?;
        let plan = self.plan(pending, on_conflict)?;
        let outcome = self.outcome(&plan, on_conflict);
        if outcome.applied && !leaving.is_empty() {
            let left: HashSet<_> = plan.left().collect();
            leaving.retain(|path| !left.contains(file_groups::group_of(path)));
            self.mark("before keeping")?;
            self.take(plan.steps, |steps| Record::Keeping { steps })?;
            self.record_durably(Record::Kept {
                paths: leaving.into_iter().map(AnyPath).collect(),
            })?;
        }
        Ok(outcome)
    }

    /// Reverts the last keep. Its changes become staged in the run again.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if nothing was kept. After any other error, calling `undo` again resumes.
    pub fn undo(&mut self, skip_conflicts: bool) -> Result<Outcome> {
        let Some(keep) = self.state.keeps.last() else {
            let message = "there is nothing to undo: no changes of this run are kept";
            return Err(Error::not_found(message).with("run", &self.name));
        };
        let opposite = |step: &Change| PendingChange {
            change: Change {
                path: step.path.clone(),
                from: step.to.clone(),
                to: step.from.clone(),
            },
            stale: false,
        };
        let on_conflict = if skip_conflicts {
            OnConflict::Skip
        } else {
            OnConflict::Stop
        };
        // Later commits may refer to new git objects, so those stay unless the whole repository is
        // removed.
        let is_new = |path: &Path| keep.steps.get(path).is_some_and(|step| step.from.is_none());
        let stays = |path: &Path| {
            git::is_object(path) && is_new(path) && !git::directory_of(path).is_some_and(is_new)
        };
        let steps = keep.steps.values().filter(|step| !stays(&step.path));
        let plan = self.plan(steps.map(opposite).collect(), on_conflict)?;
        let outcome = self.outcome(&plan, on_conflict);
        if outcome.applied {
            self.mark("before undoing")?;
            self.take(plan.steps, |steps| Record::Undoing { steps })?;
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
        let message = "the run's project folder no longer exists; restore it, or create an empty folder \
             in its place";
        Err(Error::not_found(message).with("folder", project.display()))
    }

    fn plan(&self, mut pending: Vec<PendingChange>, on_conflict: OnConflict) -> Result<Plan> {
        // A directory that was created just before a crash may not have its final mode yet.
        let unfinished: HashSet<_> = self
            .state
            .unfinished
            .iter()
            .map(|step| &step.path)
            .collect();
        for PendingChange { change, .. } in &mut pending {
            if unfinished.contains(&change.path)
                && is_directory(change.to.as_ref())
                && real::is_directory(&change.path)
            {
                change.from =
                    real::thing(&change.path).could_not("inspect a directory", &change.path)?;
            }
        }
        steps::clear_drafts(&self.name, &self.state.unfinished);
        Plan::new(
            &self.contents,
            pending,
            self.state.looking_since,
            on_conflict == OnConflict::Overwrite,
        )
    }

    fn outcome(&self, plan: &Plan, on_conflict: OnConflict) -> Outcome {
        let applied = plan.conflicts.is_empty() || on_conflict == OnConflict::Skip;
        let files = plan.steps.iter().filter(|step| {
            step.from
                .iter()
                .chain(&step.to)
                .any(|thing| !thing.is_directory())
        });
        let shown = |paths: &[PathBuf]| paths.iter().map(|path| self.shown(path)).collect();
        Outcome {
            applied,
            files: if applied { files.count() as u64 } else { 0 },
            merged: shown(&plan.merged),
            not_empty: shown(&plan.not_empty),
            conflicts: plan
                .conflicts
                .iter()
                .map(|&(ref path, reason)| Conflict {
                    path: self.shown(path),
                    reason,
                })
                .collect(),
        }
    }

    fn take(
        &mut self,
        mut steps: Vec<Change>,
        record: impl FnOnce(Vec<Change>) -> Record,
    ) -> Result<()> {
        let merged = steps.iter().filter_map(|step| step.to.as_ref()?.content());
        // A command's writes were made durable when it ended.
        let is_flushed = self.state.entered.is_none();
        let first = merged
            .filter(|content| !is_flushed || self.state.stage.names(*content).is_empty())
            .min();
        let first = first.unwrap_or(self.contents.next());
        for step in &mut steps {
            if let Some(from) = &mut step.from
                && let Body::Real { copy, .. } = &mut from.body
            {
                let saved =
                    real::open(&step.path).and_then(|file| self.contents.rescue(&step.path, &file));
                *copy = Some(saved.could_not("back up a file for undo", &step.path)?);
            }
        }
        self.contents
            .flush_from(first)
            .could_not("flush the backups for undo", self.contents.folder())?;
        self.record_durably(record(steps))?;
        let steps = &self.state.unfinished;
        steps::take(&self.name, &self.contents, steps)
            .inspect_err(|_| steps::clear_drafts(&self.name, steps))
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
