//! Keeps and drops the changes of a run in place, whose real files already have the run's state.
//!
//! A keep only releases entries of the stage. A drop, and going back to a point, *restore* another state: they plan
//! and take steps as a keep does, so they merge with later edits, stop at conflicts, and resume after a crash.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::file_groups::group_of;
use super::plan::{PendingChange, Plan, Policy};
use super::references::{Reference, affected};
use super::wishes::Wishes;
use super::{KeepOptions, OnConflict, Outcome, steps};
use crate::dropping::Dropped;
use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::files::real;
use crate::in_place::NOT_PROTECTED;
use crate::in_place::locks::lock_folder;
use crate::journal::{Record, Restoration};
use crate::paths::AnyPath;
use crate::run::{BEFORE_DROPPING, Run, Selection};
use crate::stage::{Change, Entry, Set};
use crate::{clock, git, sqlite};

const YOURS: &str = "it was changed between the run's commands, or after the run was interrupted";

/// Turns conflicts into an error, for a request whose reply has no place for them.
pub(crate) fn applied(outcome: Outcome) -> Result<Outcome> {
    match outcome.conflicts.first().filter(|_| !outcome.applied) {
        None => Ok(outcome),
        Some(first) => Err(Error::conflict(format!(
            "nothing was restored because of a conflict in {}: {}; resolve that, or drop the whole run with --force",
            first.path, first.reason
        ))
        .with("conflicts", outcome.conflicts.len())),
    }
}

impl Run {
    /// Returns the selected changes, and the new directories that they lie in.
    pub(super) fn changes_to_accept(&self, selection: &Selection) -> Wishes {
        let mut wishes = Wishes::default();
        for change in self.state.stage.changes() {
            let makes_directory =
                is_directory(change.to.as_ref()) && !is_directory(change.from.as_ref());
            if selection.has(&change.path)
                || selection.has(group_of(&change.path))
                || makes_directory && selection.leads_through(&change.path)
            {
                wishes.leaving.push(change.path.clone());
                wishes.pending.push(change.into());
            }
        }
        wishes
    }

    /// Keeps changes, so that a drop no longer reverts them.
    pub(super) fn accept(&mut self, wishes: Wishes, options: &KeepOptions) -> Result<Outcome> {
        let changes = self.effective_changes(wishes.pending.into_iter().map(|it| it.change))?;
        let summary = self.summarize(changes.iter().cloned())?;
        let mut outcome = Outcome {
            applied: true,
            in_place: true,
            files: summary.files,
            ..Outcome::default()
        };
        if options.dry_run {
            outcome.lines = summary.lines;
        } else if !changes.is_empty() {
            let warnings = self.warnings(&changes)?.into_iter();
            outcome.notes = warnings.map(|it| format!("kept {it}")).collect();
            self.mark("before keeping")?;
            self.record(Record::Keeping { steps: Vec::new() })?;
            self.record_durably(Record::Kept {
                paths: wishes.leaving.into_iter().map(AnyPath).collect(),
                rest: wishes.rest,
            })?;
        }
        if !options.paths.is_empty() {
            let reverted: Vec<Change> = changes.iter().map(Change::reversed).collect();
            let references = affected(&self.contents, reverted.iter());
            let left = references.iter().filter_map(Reference::left);
            let notes = left.map(|it| format!("a git repository is kept as a whole, so {it}"));
            outcome.notes.extend(notes);
        }
        Ok(outcome)
    }

    /// Reverts all changes of a run in place that were not kept. The run stays, so that an undo can bring them back.
    /// Returns `None` if there was nothing to revert.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the project folder is missing. After any other error, calling it again resumes.
    pub fn restore_baseline(&mut self, on_conflict: OnConflict) -> Result<Option<Outcome>> {
        let finished = self.finish_restoring()?;
        let settings = self.settings()?;
        let changes = self.state.stage.changes();
        let changes: Vec<_> = changes
            .filter(|it| !settings.keeps_on_drop(&it.path))
            .collect();
        let sets = Vec::from_iter(changes.iter().map(|it| Set(it.path.clone(), None)));
        let mut outcome = match self.effective_changes(changes.into_iter())?.is_empty() {
            true => finished,
            false => Some(self.restore(sets, on_conflict, true)?),
        };
        if let Some(outcome) = &mut outcome {
            outcome.notes.extend(self.unrestorable());
        }
        Ok(outcome)
    }

    /// Returns the notices about the changes of a run in place that a drop cannot revert.
    #[must_use]
    pub fn unrestorable(&self) -> Vec<String> {
        let notices = self.state.in_all.notices.iter();
        let unprotected = notices.filter(|it| it.starts_with(NOT_PROTECTED));
        unprotected.cloned().collect()
    }

    /// Reverts the changes at and below some paths.
    pub(crate) fn restore_paths(&mut self, paths: &[AnyPath]) -> Result<Dropped> {
        self.finish_restoring()?;
        let paths = self.paths_to_drop(paths)?.into_iter();
        let sets = paths.map(|path| Set(path, None)).collect();
        let outcome = applied(self.restore(sets, OnConflict::Stop, true)?)?;
        Ok(Dropped {
            files: outcome.files,
            point: self.state.dropped.unwrap_or_default(),
        })
    }

    /// Returns the real files to their state at a point. During a command, the next scan records that.
    pub(crate) fn restore_point(
        &mut self,
        point: usize,
        on_conflict: OnConflict,
    ) -> Result<Outcome> {
        self.finish_restoring()?;
        let ((mut sets, _), mut lacking) = (self.sets_to_point(point)?, Vec::<String>::new());
        sets.retain_mut(|Set(path, then)| {
            let now = then.as_mut().and_then(|it| it.now.as_mut());
            let Some(Body::Real { stamp, copy }) = now.map(|it| &mut it.body) else {
                return true;
            };
            if copy.is_none() {
                *copy = self.state.rescued.get(&*stamp).copied();
            }
            lacking.extend(copy.is_none().then(|| self.shown(path)));
            copy.is_some()
        });
        self.mark("before going back")?;
        let mut outcome = self.restore(sets, on_conflict, false)?;
        outcome.notes.extend(lacking.first().map(|first| {
            format!(
                "{NOT_PROTECTED}: that point has no copy of {first}, which stays as it is ({} in all)",
                lacking.len()
            )
        }));
        Ok(outcome)
    }

    /// Finishes a restoration that was interrupted. What the user has changed since stays in the run.
    pub(crate) fn finish_restoring(&mut self) -> Result<Option<Outcome>> {
        let Some((sets, dropped)) = self.state.restoring.clone() else {
            return Ok(None);
        };
        let _folder = lock_folder(&self.state.project)?;
        let plan = self.plan_restoring(&sets)?;
        let outcome = self.outcome(&plan, OnConflict::Skip);
        self.write_back(plan, sets, dropped)?;
        Ok(Some(outcome))
    }

    /// Ends a restoration that was interrupted together with its command. A scan finds how far it came.
    pub(crate) fn abandon_restoring(&mut self) -> Result<()> {
        if self.state.restoring.is_none() {
            return Ok(());
        }
        steps::clear_drafts(&self.name, &self.state.unfinished);
        self.record_durably(Record::Restored)
    }

    /// Applies updates both to the stage and to the real files.
    fn restore(
        &mut self,
        sets: Vec<Set>,
        on_conflict: OnConflict,
        is_drop: bool,
    ) -> Result<Outcome> {
        let lock = (!self.is_live).then(|| lock_folder(&self.state.project));
        let _folder = lock.transpose()?;
        let mut plan = self.plan_restoring(&sets)?;
        let mut lost = Vec::<Reference>::new();
        if on_conflict == OnConflict::Overwrite && !plan.conflicts.is_empty() {
            let paths = plan.conflicts.iter().map(|(path, _)| path);
            let earlier: Vec<Set> = paths
                .map(|path| Set(path.clone(), self.state.stage.get(path).cloned()))
                .collect();
            self.adopt_conflicts(&plan)?;
            let forced = self.plan_restoring(&sets);
            if !forced.as_ref().is_ok_and(|it| it.conflicts.is_empty()) {
                // Otherwise a later drop would overwrite the user's versions without being forced.
                self.record_durably(Record::Pinned { sets: earlier })?;
            }
            lost = std::mem::take(&mut plan.references);
            plan = forced?;
            let moved = affected(&self.contents, plan.steps.iter());
            let moved = moved.iter().filter(|it| it.moves_cleanly());
            let moved: HashSet<PathBuf> = moved.map(Reference::path).collect();
            lost.retain(|it| moved.contains(&it.path()));
        }
        let mut outcome = self.outcome(&plan, on_conflict);
        outcome.notes = self.repository_notes(&plan, outcome.applied, is_drop);
        if outcome.applied {
            let notes = lost.iter().filter_map(|it| it.lost("overwrote"));
            outcome.notes.extend(notes);
        }
        if outcome.applied && is_drop {
            let label = BEFORE_DROPPING.to_owned();
            self.record(Record::Point { label })?;
            let point = self.state.points.len();
            self.write_back(plan, sets, Some(point))?;
            let label = "after dropping".to_owned();
            self.record_durably(Record::Point { label })?;
        } else if outcome.applied {
            self.write_back(plan, sets, None)?;
        }
        Ok(outcome)
    }

    /// Says what becomes of the references that a plan does not simply restore.
    fn repository_notes(&self, plan: &Plan, is_applied: bool, is_drop: bool) -> Vec<String> {
        let mut notes = Vec::new();
        let repositories: BTreeSet<&Path> = plan.left().filter_map(git::directory_of).collect();
        for top in repositories {
            let shown = self.shown(top);
            let references = plan.references.iter();
            let references = references.filter(|it| git::directory_of(&it.path()) == Some(top));
            if is_applied {
                notes.push(format!(
                    "{shown} is restored only as a whole, so its branches, tags, HEAD and index were left as they are"
                ));
                notes.extend(references.filter_map(Reference::left));
            } else if is_drop {
                notes.push(format!(
                    "{shown} is restored or kept as a whole: keeping one of its files keeps the run's commits too, \
                     and after --force you may have to `git add` your staged files again"
                ));
                notes.extend(references.filter_map(|it| it.lost("can overwrite")));
            } else {
                notes.push(format!(
                    "{shown} is restored only as a whole: skipping the conflict leaves all its branches and tags as they are"
                ));
            }
        }
        if is_applied {
            notes.extend(plan.references.iter().filter_map(Reference::stuck));
        }
        notes
    }

    /// Makes the user's versions of the conflicting files the run's, so that an undo brings them back.
    fn adopt_conflicts(&mut self, plan: &Plan) -> Result<()> {
        let (first, mut sets) = (self.contents.next(), Vec::new());
        for (path, _) in &plan.conflicts {
            let Some(entry) = self.state.stage.get(path) else {
                continue;
            };
            let held = real::thing(path).and_then(|found| match found {
                Some(found) => self.contents.hold(path, &found),
                None => Ok(None),
            });
            let held = held.could_not("back up a file for undo", path)?;
            let adopted = Entry {
                now: held.and_then(|it| it.now),
                stale: false,
                ..entry.clone()
            };
            sets.push(Set::new(path, adopted));
        }
        let flushed = self.contents.flush_from(first);
        flushed.could_not("flush the backups for undo", self.contents.folder())?;
        self.record(Record::Pinned { sets })
    }

    fn plan_restoring(&self, sets: &[Set]) -> Result<Plan> {
        let stage = &self.state.stage;
        let (mut changes, mut stale) = (Vec::<Change>::new(), HashSet::<&Path>::new());
        let is_stale = |entry: Option<&Entry>| entry.is_some_and(|it| it.stale);
        for Set(path, then) in sets {
            changes.extend(
                stage
                    .change_from(path, then.as_ref())
                    .map(|it| it.reversed()),
            );
            if is_stale(stage.get(path)) && !is_stale(then.as_ref()) {
                stale.insert(path.as_path());
            }
        }
        self.leave_out_agent_state(&mut changes)?;
        let going = changes
            .iter()
            .filter(|it| it.to.is_none() && it.path.ends_with("objects"));
        let going: HashSet<PathBuf> = going.map(|it| it.path.clone()).collect();
        let mut pending = Vec::<PendingChange>::new();
        for change in changes {
            let path = &change.path;
            // Later commits may refer to new git objects, so those stay unless their whole store is removed.
            let stays = change.to.is_none()
                && git::is_object(path)
                && !path.ancestors().any(|above| going.contains(above));
            let matters = self.contents.matters(&change);
            if stays || !matters.could_not("compare a file", path)? {
                continue;
            }
            let (objection, logs) = (
                stale.contains(path.as_path()).then_some(YOURS),
                self.removals_of_logs(&change),
            );
            pending.push(PendingChange { change, objection });
            pending.extend(logs.into_iter().map(PendingChange::from));
        }
        self.check_project(&pending)?;
        let policy = Policy {
            repairs_objects: true,
            ..Policy::default()
        };
        let references = affected(&self.contents, pending.iter().map(|it| &it.change));
        let clean = references.iter().filter(|it| it.moves_cleanly());
        let clean: HashSet<PathBuf> = clean.map(Reference::path).collect();
        for PendingChange { change, .. } in &mut pending {
            // `git gc` has only packed this reference, and a file of its own takes precedence again.
            if clean.contains(&change.path) && matches!(real::thing(&change.path), Ok(None)) {
                change.from = None;
            }
        }
        let mut plan = self.plan(pending, &policy)?;
        plan.references = references;
        Ok(plan)
    }

    /// The stage has a database as one file, so its real logs must go when it is replaced.
    fn removals_of_logs(&self, change: &Change) -> Vec<Change> {
        let mut states = change.from.iter().chain(&change.to);
        if !states.any(|it| self.contents.is_database(&change.path, it)) {
            return Vec::new();
        }
        let logs = sqlite::files_of(&change.path).into_iter().skip(1);
        logs.filter(|log| self.state.stage.get(log).is_none())
            .filter_map(|path| {
                let found = real::thing(&path).ok()?.filter(FileState::is_file)?;
                Some(Change {
                    path,
                    from: Some(found),
                    to: None,
                })
            })
            .collect()
    }

    fn write_back(&mut self, plan: Plan, mut sets: Vec<Set>, dropped: Option<usize>) -> Result<()> {
        let left: HashSet<PathBuf> = plan.left().map(Path::to_owned).collect();
        sets.retain(|set| !self.is_live && !left.contains(group_of(&set.0)));
        let mut replaced = Vec::new();
        for step in &plan.steps {
            let Some(from) = step.from.as_ref().filter(|it| it.is_file()) else {
                continue;
            };
            if from.mode & 0o400 == 0 {
                // The backup reports a file that stays unreadable.
                let _ = fs::set_permissions(&step.path, Permissions::from_mode(from.mode | 0o400));
            }
            if step.to.as_ref().is_some_and(FileState::is_file)
                && git::directory_of(&step.path).is_none()
            {
                replaced.push(step.path.clone());
            }
        }
        let taken = self.take(plan.steps, |steps| {
            Record::Restoring(Restoration {
                steps,
                sets,
                dropped,
            })
        });
        if taken.is_err() {
            if self.is_live {
                self.abandon_restoring()?;
            }
            return taken;
        }
        // With its old time, a file would look older than what a build tool has made from the run's version.
        let now = clock::time(clock::now());
        for path in replaced {
            let _ = real::open(&path).and_then(|file| file.set_modified(now));
        }
        self.record_durably(Record::Restored)
    }
}
