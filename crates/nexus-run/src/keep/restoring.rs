//! Keeps and drops the changes of a run in place, whose real files already have the run's state.
//!
//! A keep only releases entries of the stage. A drop, and going back to a point, *restore* another state: they plan
//! and take steps as a keep does, so they merge with later edits, stop at conflicts, and resume after a crash.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::file_groups::group_of;
use super::plan::{PendingChange, Plan, Policy};
use super::references::Reference;
use super::repositories::Pending;
use super::wishes::Wishes;
use super::{KeepOptions, OnConflict, Outcome, steps, times};
use crate::agents::Fate;
use crate::dropping::Dropped;
use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::files::real;
use crate::in_place::NOT_PROTECTED;
use crate::in_place::locks::lock_folder;
use crate::journal::{Record, Restoration};
use crate::paths::{AnyPath, quoted};
use crate::run::{BEFORE_DROPPING, Run, Selection};
use crate::stage::{Change, Entry, Set};
use crate::{git, sqlite};

const YOURS: &str = "it may have your changes, from between the run's commands, after an interruption, or before a forced drop";
const LACKS_OBJECTS: &str =
    "lacks objects, which `git gc` may have removed after the run; `git fsck` lists them";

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
        let sets = Vec::from_iter(wishes.leaving.iter().map(|path| Set(path.clone(), None)));
        let references = match options.paths.is_empty() {
            true => Vec::new(),
            false => self.references(&sets, true)?,
        };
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
        let left = references.iter().filter_map(Reference::left);
        let notes = left.map(|it| format!("a git repository is kept as a whole, so {it}"));
        outcome.notes.extend(notes);
        Ok(outcome)
    }

    /// Reverts all changes of a run in place that were not kept. The run stays, so that an undo can bring them back.
    /// Returns `None` if there was nothing to revert.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the project folder is missing. After any other error, calling it again resumes.
    pub fn restore_baseline(&mut self, on_conflict: OnConflict) -> Result<Option<Outcome>> {
        let (finished, mut changes) = (self.finish_restoring()?, Vec::new());
        for change in self.state.stage.changes() {
            if self.why_it_stays(&change.path)?.is_none() {
                changes.push(change);
            }
        }
        let sets = Vec::from_iter(changes.iter().map(|it| Set(it.path.clone(), None)));
        match self.effective_changes(changes.into_iter())?.is_empty() {
            true => Ok(finished),
            false => self.restore(sets, on_conflict, true).map(Some),
        }
    }

    /// Returns the reason for which a drop leaves a path as it is.
    fn why_it_stays(&self, path: &Path) -> Result<Option<&'static str>> {
        let settings = self.settings()?;
        if settings.keeps_on_drop(path) {
            return Ok(Some("`keep-on-drop` names it"));
        }
        let is_login = self.fate(settings, path) == Fate::Saved;
        Ok(is_login.then_some("it is an agent's login, and an earlier one may no longer work"))
    }

    /// Returns a notice for each change of a run in place that a drop does not revert.
    ///
    /// # Errors
    ///
    /// Fails if a changed file or a rule file cannot be read.
    pub fn unrestorable(&self) -> Result<Vec<String>> {
        let mut notices = self.state.in_all.notices.clone();
        notices.retain(|it| it.starts_with(NOT_PROTECTED));
        for change in self.state.stage.changes().filter(Change::is_of_file) {
            let path = &change.path;
            if let Some(why) = self.why_it_stays(path)?
                && self
                    .contents
                    .matters(&change)
                    .could_not("compare a file", path)?
            {
                notices.push(format!("{} is not restored: {why}", self.shown(path)));
            }
        }
        notices.extend(self.moved_outside_repository());
        Ok(notices)
    }

    /// Returns the files and repositories whose versions by the user a forced drop has overwritten. Only the run
    /// still has these versions.
    #[must_use]
    pub fn overwritten(&self) -> Vec<String> {
        let paths = self.state.overwritten.iter().filter(|it| *it.1 > 0);
        let groups: BTreeSet<&Path> = paths.map(|(path, _)| group_of(path)).collect();
        groups.into_iter().map(|it| self.shown(it)).collect()
    }

    /// Reverts the changes at and below some paths.
    pub(crate) fn restore_paths(&mut self, paths: &[AnyPath]) -> Result<Dropped> {
        self.finish_restoring()?;
        let paths = self.paths_to_drop(paths)?.into_iter();
        let sets = paths.map(|path| Set(path, None)).collect();
        let outcome = applied(self.restore(sets, OnConflict::Stop, true)?)?;
        // The reply has no place for a warning.
        if let Some(note) = outcome.notes.iter().find(|it| it.contains(LACKS_OBJECTS)) {
            let note = note.trim_start_matches("warning: ");
            return Err(Error::conflict(format!(
                "the changes were dropped, but {note}"
            )));
        }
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
        let plan = self.plan_restoring(&sets, true)?;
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
        let (mut plan, mut lost) = (self.plan_restoring(&sets, false)?, Vec::new());
        if on_conflict == OnConflict::Overwrite && !plan.conflicts.is_empty() {
            lost.extend(plan.references.iter().filter_map(|it| it.lost("overwrote")));
            let earlier = self.adopt_conflicts(&plan)?;
            let forced = self.plan_restoring(&sets, true);
            if !forced.as_ref().is_ok_and(|it| it.conflicts.is_empty()) {
                self.record_durably(Record::Pinned { sets: earlier })?;
            }
            plan = forced?;
        }
        let mut outcome = self.outcome(&plan, on_conflict);
        let notes = self.repository_notes(&plan, outcome.applied, is_drop);
        outcome.notes.extend(notes);
        if !outcome.applied {
            return Ok(outcome);
        }
        outcome.notes.append(&mut lost);
        let tips = restored_tips(&plan);
        if is_drop {
            let label = BEFORE_DROPPING.to_owned();
            self.record(Record::Point { label })?;
            let point = self.state.points.len();
            self.write_back(plan, sets, Some(point))?;
            let label = "after dropping".to_owned();
            self.record_durably(Record::Point { label })?;
        } else {
            self.write_back(plan, sets, None)?;
        }
        let way_back = if is_drop {
            ", and an undo goes back"
        } else {
            ""
        };
        for (top, tips) in tips {
            let problem = match self.lacks_objects(&top, &tips) {
                Ok(false) => continue,
                Ok(true) => format!("{LACKS_OBJECTS}{way_back}"),
                Err(error) => format!(
                    "could not be checked for missing objects ({}); run `git fsck`",
                    error.message()
                ),
            };
            let shown = self.shown(&top);
            outcome
                .notes
                .push(format!("warning: the restored {shown} {problem}"));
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
            let references = references.filter(|it| git::directory_of(&it.repository) == Some(top));
            if is_applied {
                notes.push(format!(
                    "{shown} is restored only as a whole, so its branches, tags, HEAD and index were left as they are"
                ));
                notes.extend(references.filter_map(Reference::left));
            } else if is_drop {
                notes.push(format!(
                    "{shown} is restored or kept as a whole: after `nexus run keep {} {}`, which keeps the run's \
                     commits too, a drop restores the other files",
                    self.name,
                    quoted(&shown)
                ));
                notes.extend(references.filter_map(|it| it.lost("can overwrite")));
            } else {
                notes.push(format!(
                    "{shown} is restored only as a whole: skipping the conflict leaves all its branches and tags as they are"
                ));
            }
        }
        notes
    }

    /// Makes the user's versions of the conflicting files and references the run's, so that an undo brings them back.
    /// Returns the updates that take this back.
    fn adopt_conflicts(&mut self, plan: &Plan) -> Result<Vec<Set>> {
        let (first, stage) = (self.contents.next(), &self.state.stage);
        let mut adopted = BTreeMap::<&Path, Entry>::new();
        for (path, _) in &plan.conflicts {
            let Some(entry) = stage.get(path) else {
                continue;
            };
            let held = real::thing(path).and_then(|found| match found {
                Some(found) => self.contents.hold(path, &found),
                None => Ok(None),
            });
            let held = held.could_not("back up a file for undo", path)?;
            let entry = Entry {
                now: held.and_then(|it| it.now),
                stale: true,
                ..entry.clone()
            };
            adopted.insert(path, entry);
        }
        for reference in plan.references.iter().filter(|it| it.has_conflict()) {
            let top = reference.repository.as_path();
            let known = || stage.get(top).cloned().unwrap_or_default();
            let entry = adopted.entry(top).or_insert_with(known);
            if let Some(moved) = entry.moves.get_mut(&reference.name) {
                moved.now.clone_from(&reference.found);
            }
            entry.stale = true;
        }
        let (mut earlier, mut sets) = (Vec::new(), Vec::new());
        for (path, entry) in adopted {
            earlier.push(Set(path.to_owned(), stage.get(path).cloned()));
            sets.push(Set::new(path, entry));
        }
        let flushed = self.contents.flush_from(first);
        flushed.could_not("flush the backups for undo", self.contents.folder())?;
        self.record(Record::Pinned { sets }).map(|()| earlier)
    }

    /// With `is_approved`, the user has agreed to overwrite the entries that are stale.
    fn plan_restoring(&self, sets: &[Set], is_approved: bool) -> Result<Plan> {
        let stage = &self.state.stage;
        let (mut changes, mut stale) = (Vec::<Change>::new(), HashSet::<&Path>::new());
        let is_stale = |entry: Option<&Entry>| entry.is_some_and(|it| it.stale);
        for Set(path, then) in sets {
            changes.extend(
                stage
                    .change_from(path, then.as_ref())
                    .map(|it| it.reversed()),
            );
            if !is_approved && is_stale(stage.get(path)) && !is_stale(then.as_ref()) {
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
        let pending = pending.into_iter().map(|it| (it.change.path.clone(), it));
        let mut pending: Pending = pending.collect();
        let references = self.references(sets, is_approved)?;
        let mut conflicts = self.merge_later_git_use(&mut pending, &references)?;
        conflicts.extend(self.packed_since(pending.values())?);
        let policy = Policy {
            repairs_objects: true,
            conflicts: &conflicts,
            ..Policy::default()
        };
        let mut plan = self.plan(pending.into_values().collect(), &policy)?;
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
        // An undo that has skipped something can be repeated, as a keep can.
        let dropped = dropped.or(self.state.dropped.filter(|_| !left.is_empty()));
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
                replaced.push((0, step.path.clone()));
            }
        }
        let taken = self.take(plan.steps, |steps| {
            Record::Restoring(Restoration {
                steps,
                sets,
                dropped,
            })
        });
        let taken = taken.and_then(|refused| super::steps::require_all(&refused));
        if taken.is_err() {
            if self.is_live {
                self.abandon_restoring()?;
            }
            return taken;
        }
        times::renew(&replaced);
        self.record_durably(Record::Restored)
    }
}

/// Returns the repositories whose index or references a plan changes, each with the objects that those references get.
fn restored_tips(plan: &Plan) -> BTreeMap<PathBuf, Vec<String>> {
    let mut all = BTreeMap::<PathBuf, Vec<String>>::new();
    for step in plan.steps.iter().filter(|it| git::is_index(&it.path)) {
        all.extend(git::repository_of(&step.path).map(|top| (top.to_owned(), Vec::new())));
    }
    let is_object = |value: &String| value.bytes().all(|it| it.is_ascii_hexdigit());
    for reference in &plan.references {
        let tips = all.entry(reference.repository.clone()).or_default();
        tips.extend(reference.merged().filter(is_object));
    }
    all
}
