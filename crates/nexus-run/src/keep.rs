//! Keeping: the changes of a run go into the real files. Undoing is keeping their opposites.
//!
//! First all is decided, and what is about to be replaced is saved. Then the steps are written to
//! the journal, and only then taken. Whoever keeps again after a crash finds some of them done.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::Serialize;

use crate::failure::Context;
use crate::files::real;
use crate::git;
use crate::journal::Record;
use crate::paths::AnyPath;
use crate::run::Run;
use crate::stage::Change;
use crate::thing::{Body, is_directory};

mod plan;
mod steps;
mod wholes;

use plan::{Plan, Wish};

/// What to do where others have changed what the run changed, and lines cannot be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict {
    /// Change nothing at all.
    Stop,
    /// Leave those paths, and do the rest.
    Skip,
    /// Replace what others made; an undo brings it back.
    Overwrite,
}

/// A path that was left as it is.
#[derive(Debug, Serialize)]
pub struct Conflict {
    /// From the project, or from `~`.
    pub path: String,
    /// Why.
    pub reason: &'static str,
}

/// What a keep or an undo did.
#[derive(Debug, Serialize)]
pub struct Outcome {
    /// False if conflicts stopped it.
    pub applied: bool,
    /// How many files were written or removed.
    pub files: u64,
    /// Those whose lines were merged with what others had changed.
    pub merged: Vec<String>,
    /// Directories that stay, as they hold what the run did not see.
    pub not_empty: Vec<String>,
    /// What could not be done.
    pub conflicts: Vec<Conflict>,
}

impl Run {
    /// Writes what was changed at these paths, or everywhere, into the real files.
    ///
    /// # Errors
    ///
    /// `NotFound` for a path that was not changed, or a project that is gone. After any other,
    /// each file is old or new, and keeping again goes on.
    pub fn keep(&mut self, paths: &[PathBuf], on_conflict: OnConflict) -> Result<Outcome> {
        let selection = self.selection(paths)?.widened(wholes::whole_of);
        let mut wishes = Vec::new();
        let mut leaving = Vec::new();
        for (path, entry) in self.state.stage.entries() {
            let change = entry.change_at(path);
            let makes_directory =
                is_directory(change.to.as_ref()) && !is_directory(change.from.as_ref());
            if selection.has(wholes::whole_of(path))
                || makes_directory && selection.leads_through(&change.path)
            {
                leaving.push(change.path.clone());
                if self
                    .contents
                    .matters(&change)
                    .could_not("compare a file", &change.path)?
                {
                    wishes.push(Wish {
                        change: harmless(change),
                        stale: entry.stale,
                    });
                }
            }
        }
        self.check_project(&wishes)?;
        let plan = self.plan(wishes, on_conflict)?;
        let outcome = self.outcome(&plan, on_conflict);
        if outcome.applied && !leaving.is_empty() {
            let left: HashSet<_> = plan.left().collect();
            leaving.retain(|path| !left.contains(wholes::whole_of(path)));
            self.mark("before keeping")?;
            self.take(plan.steps, |steps| Record::Keeping { steps })?;
            self.record_durably(Record::Kept {
                paths: leaving.into_iter().map(AnyPath).collect(),
            })?;
        }
        Ok(outcome)
    }

    /// Takes the last keep back. Its changes are the run's again.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing was kept. After any other, undoing again goes on.
    pub fn undo(&mut self, skip_conflicts: bool) -> Result<Outcome> {
        let Some(keep) = self.state.keeps.last() else {
            let message = "nothing of this run is kept, so the real files are as they were";
            return Err(Error::not_found(message).with("run", &self.name));
        };
        let opposite = |step: &Change| Wish {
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
        // Commits that were made since may stand on the objects, unless their repository goes too.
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

    fn check_project(&self, wishes: &[Wish]) -> Result<()> {
        let project = &self.state.project;
        let is_removed = self.state.stage.get(project).is_some();
        if is_removed
            || real::is_directory(project)
            || !wishes
                .iter()
                .any(|wish| wish.change.path.starts_with(project))
        {
            return Ok(());
        }
        let message = "the run's folder is gone; put it back, or make an empty one in its place";
        Err(Error::not_found(message).with("folder", project.display()))
    }

    fn plan(&self, mut wishes: Vec<Wish>, on_conflict: OnConflict) -> Result<Plan> {
        // A directory that was made before a crash may not have its mode yet.
        let unfinished: HashSet<_> = self
            .state
            .unfinished
            .iter()
            .map(|step| &step.path)
            .collect();
        for Wish { change, .. } in &mut wishes {
            if unfinished.contains(&change.path)
                && is_directory(change.to.as_ref())
                && real::is_directory(&change.path)
            {
                change.from =
                    real::thing(&change.path).could_not("look at a directory", &change.path)?;
            }
        }
        steps::clear_drafts(&self.name, &self.state.unfinished);
        Plan::new(
            &self.contents,
            wishes,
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
        // What a command wrote is durable since it was left.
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
                *copy = Some(saved.could_not("save a file for an undo", &step.path)?);
            }
        }
        self.contents
            .flush_from(first)
            .could_not("save files for an undo", self.contents.folder())?;
        self.record_durably(record(steps))?;
        let steps = &self.state.unfinished;
        steps::take(&self.name, &self.contents, steps)
            .inspect_err(|_| steps::clear_drafts(&self.name, steps))
    }
}

/// A file that a command made does not get to run with the rights of who keeps it.
fn harmless(mut change: Change) -> Change {
    if let Some(file) = change.to.as_mut().filter(|to| to.is_file()) {
        file.mode &= 0o1777;
    }
    change
}
