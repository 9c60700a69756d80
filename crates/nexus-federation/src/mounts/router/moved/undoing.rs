//! Undoes both halves of a move together. One zone brings the old inode back, and the other removes the
//! new one. If others have changed that since, it is renamed over the old one instead.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::path::is_within;
use nexus_api::{MountUndo, OnConflict, Replace, Undo, UndoKind, UndoReport, ZONE_MOUNT, ask};
use nexus_dispatch::Caller;
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::report_rename;
use crate::mounts::moves::Described;
use crate::mounts::router::Router;
use crate::transport::messages::MoveCall;

/// The moves that an undo concerns.
#[derive(Default)]
struct Moves {
    /// The old inode and the new one, by the zone and the number of the latter.
    pairs: BTreeMap<(String, u64), [Described; 2]>,
    /// The selected operations, each with its zone.
    selected: BTreeSet<(String, u64)>,
    /// The inodes that the selected operations have not only moved.
    changed: BTreeSet<(String, u64)>,
}

fn has_effect(plan: &UndoReport, kind: UndoKind, file: &Described) -> bool {
    plan.effects
        .iter()
        .any(|it| it.kind == kind && is_within(&file.stay.path, &it.path))
}

fn has_conflict(plan: &UndoReport, file: &Described) -> bool {
    plan.conflicts.iter().any(|it| it.path == file.stay.path)
}

fn trial_of(undo: &Undo) -> Undo {
    let mut trial = undo.clone();
    (trial.dry_run, trial.allow_job) = (true, false);
    trial
}

fn undo_of(file: &Described, revision: u64) -> Undo {
    ask!(Undo {
        operation: Some(revision),
        path_prefix: Some(file.top.clone()).filter(|it| it != "/")
    })
}

fn include_half(whole: &mut UndoReport, mut half: UndoReport) {
    whole.mounts.push(MountUndo {
        path: std::mem::take(&mut half.zone_path),
        revisions: std::mem::take(&mut half.revisions),
        operations: std::mem::take(&mut half.operations),
        job: None,
    });
    whole.include(half);
}

impl Moves {
    /// Returns an undo for each commit with a half that is not selected, and whether it brings files back.
    fn other_halves(&self, undo: &Undo) -> Vec<(bool, Undo)> {
        let is_whole = undo.operation.or(undo.save).is_some() && undo.paths.is_empty();
        let mut halves = BTreeMap::new();
        for [old, new] in self.pairs.values() {
            for (file, revision, is_old) in [
                (old, old.stay.ended.unwrap_or_default(), true),
                (new, new.stay.begun, false),
            ] {
                let commit = (file.zone.clone(), revision);
                if !self.selected.contains(&commit) {
                    let (_, half) = halves
                        .entry(commit)
                        .or_insert_with(|| (is_old, undo_of(file, revision)));
                    (half.restore_times, half.durability) = (undo.restore_times, undo.durability);
                    half.on_conflict = undo.on_conflict;
                    half.paths
                        .extend((!is_whole).then(|| file.stay.path.clone()));
                }
            }
        }
        halves.into_values().rev().collect()
    }

    /// Returns the moves whose only conflict is that others have changed the file in its new place.
    fn edited(&self, undo: &Undo, plan: &UndoReport) -> Vec<[Described; 2]> {
        let is_changed = |it: &Described| self.changed.contains(&(it.zone.clone(), it.stay.ino));
        let mut pairs = Vec::from_iter(self.pairs.values().cloned());
        pairs.retain(|[old, new]| {
            let mut conflicts = plan.conflicts.iter().filter(|it| it.path == new.stay.path);
            has_conflict(plan, new)
                && conflicts.all(|it| it.can_force && it.message.is_none())
                && new.stay.is_in_first_place
                && !undo.discard.contains(&new.stay.path)
                && has_effect(plan, UndoKind::BringBack, old)
                && !(has_conflict(plan, old) || is_changed(old) || is_changed(new))
        });
        pairs
    }

    /// Refuses a plan with conflicts that the caller did not allow, or that would lose a file.
    fn check(&self, undo: &Undo, plan: &UndoReport) -> Result<()> {
        let first = plan
            .conflicts
            .iter()
            .find(|it| !undo.discard.contains(&it.path));
        if let (Some(conflict), OnConflict::Abort) = (first, undo.on_conflict) {
            return Err(crate::mounts::router::undoing::changed_since(
                &conflict.path,
            ));
        }
        let lost = self.pairs.values().find(|[old, new]| {
            has_effect(plan, UndoKind::Remove, new)
                && has_conflict(plan, old)
                && !has_effect(plan, UndoKind::BringBack, old)
        });
        let message = "a file cannot return to this path from another zone; free the path, or limit the \
                       undo to other paths";
        lost.map_or(Ok(()), |[old, _]| {
            Err(Error::conflict(message)
                .with("path", &old.stay.path)
                .with(ZONE_MOUNT, true))
        })
    }
}

fn report_renames(report: &mut UndoReport, edited: &[[Described; 2]]) {
    for [old, new] in edited {
        report.conflicts.retain(|it| it.path != new.stay.path);
        report.kept.retain(|it| !is_within(&new.stay.path, it));
        report_rename(report, &new.stay.path, &old.stay.path);
    }
}

impl Router {
    #[compile_once]
    pub(in crate::mounts::router) async fn undo_with_moves(
        &self,
        caller: &Caller,
        mut undo: Undo,
    ) -> Result<UndoReport> {
        if !self.follows_moves() {
            return self.undo(caller, undo).await;
        }
        // A whole session has both halves of its moves.
        let is_whole =
            undo.session.is_some() && undo.path_prefix.is_none() && undo.paths.is_empty();
        if is_whole && !undo.dry_run && undo.on_conflict == OnConflict::Abort {
            match self.undo(caller, undo.clone()).await {
                Err(error)
                    if error.kind() == Kind::Conflict && error.outcome() == Outcome::NotApplied => {
                }
                done => return done,
            }
        }
        let who = &caller.context;
        let Ok(mut plan) = self.undo(&Caller::new(who.clone()), trial_of(&undo)).await else {
            return self.undo(caller, undo).await;
        };
        let moves = self.moves_in(who, &plan).await?;
        let mut halves = Vec::new();
        for (is_old, half) in moves.other_halves(&undo) {
            match self.in_one_zone(caller, trial_of(&half)).await {
                Err(error) if error.kind() == Kind::AlreadyExists => continue,
                part => include_half(&mut plan, part?),
            }
            halves.push((is_old, half));
        }
        let mut edited = Vec::new();
        for pair in moves.edited(&undo, &plan) {
            let entry = self.entry_at(who, &pair[1].stay.path, true).await?;
            edited.extend(
                entry
                    .is_some_and(|it| !it.is_dir() && it.links == 1)
                    .then_some(pair),
            );
        }
        report_renames(&mut plan, &edited);
        let tops = Vec::from_iter(
            halves
                .iter()
                .map(|it| it.1.path_prefix.clone().unwrap_or_else(|| "/".to_owned())),
        );
        let mut report = plan;
        if !undo.dry_run {
            if !moves.pairs.is_empty() {
                moves.check(&undo, &report)?;
            }
            if !edited.is_empty() && undo.on_conflict == OnConflict::Abort {
                undo.on_conflict = OnConflict::Skip;
            }
            report = self.undo_halves(caller, &undo, halves).await?;
            self.rename_back(who, &undo, &edited).await?;
            report_renames(&mut report, &edited);
        }
        report.remaining.retain(|it| {
            it.cause != "zone" || it.path.as_ref().is_none_or(|it| !tops.contains(it))
        });
        Ok(report)
    }

    /// Brings files back before it removes any, so that a failure loses none.
    #[compile_once]
    async fn undo_halves(
        &self,
        caller: &Caller,
        undo: &Undo,
        mut halves: Vec<(bool, Undo)>,
    ) -> Result<UndoReport> {
        halves.sort_by_key(|(is_old, _)| !is_old);
        let own = halves.partition_point(|(is_old, _)| *is_old);
        halves.insert(own, (false, undo.clone()));
        let mut reports = Vec::new();
        for (_, mut step) in halves {
            step.on_conflict = undo.on_conflict;
            let done = match reports.len() == own {
                true => self.undo(caller, step).await,
                false => self.in_one_zone(caller, step).await,
            };
            match done {
                Err(error) if !reports.is_empty() => return Err(unfinished(error)),
                done => reports.push(done?),
            }
        }
        let mut whole = reports.remove(own);
        for half in reports {
            include_half(&mut whole, half);
        }
        Ok(whole)
    }

    #[compile_once]
    async fn rename_back(
        &self,
        who: &Context,
        undo: &Undo,
        edited: &[[Described; 2]],
    ) -> Result<()> {
        // Otherwise a second undo of the session would take these renames back.
        let (who, mut arrivals) = (
            Context {
                session: None,
                ..who.clone()
            },
            BTreeMap::new(),
        );
        for [old, new] in edited {
            self.move_back(&who, [&new.stay.path, &old.stay.path], Replace::Allow)
                .await
                .map_err(unfinished)?;
            arrivals.insert(
                (new.zone.clone(), new.stay.begun),
                undo_of(new, new.stay.begun),
            );
        }
        // The directories that were created for the files are empty only now.
        for mut rest in arrivals.into_values() {
            if undo.paths.is_empty()
                && (undo.path_prefix.is_none() || undo.path_prefix == rest.path_prefix)
            {
                rest.on_conflict = OnConflict::Skip;
                match self.in_one_zone(&Caller::new(who.clone()), rest).await {
                    Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::AlreadyExists) => {
                        return Err(unfinished(error));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Finds the moves of which a plan undoes at least one half.
    #[compile_once]
    async fn moves_in(&self, who: &Context, plan: &UndoReport) -> Result<Moves> {
        let (site, mut moves) = (self.space.site(), Moves::default());
        let mut parts = vec![(&plan.zone_path, &plan.operations)];
        parts.extend(plan.mounts.iter().map(|it| (&it.path, &it.operations)));
        parts.retain(|it| !it.1.is_empty());
        let (mut files, mut records) = (Vec::new(), Vec::new());
        for (path, operations) in parts {
            let Some(at) = self.zone_in_tree(who, path).await? else {
                continue;
            };
            let operations = Vec::from_iter(operations.iter().map(|it| it.0));
            moves
                .selected
                .extend(operations.iter().map(|it| (at.zone.clone(), *it)));
            let changed: Vec<(u64, bool)> = site
                .ask_about_moves(&at.zone, MoveCall::Changed(operations))
                .await?;
            moves.changed.extend(
                changed
                    .iter()
                    .filter(|it| !it.1)
                    .map(|it| (at.zone.clone(), it.0)),
            );
            let inos = Vec::from_iter(changed.iter().map(|it| it.0));
            for file in site.describe_inodes(&at.zone, inos).await? {
                let (stay, kind) = (
                    &file.stay,
                    if file.stay.to.is_some() {
                        UndoKind::BringBack
                    } else {
                        UndoKind::Remove
                    },
                );
                let revision = stay.to.as_ref().and(stay.ended).unwrap_or(stay.begun);
                if moves.selected.contains(&(at.zone.clone(), revision))
                    && (has_effect(plan, kind, &file) || has_conflict(plan, &file))
                    && let Some(record) = stay.to.as_ref().or(stay.from.as_ref())
                {
                    records.push(record.clone());
                    files.push(file);
                }
            }
        }
        let ends = site.other_ends(&records).await?;
        for (file, other) in files.into_iter().zip(ends) {
            let [old, new] = match other {
                Some(other) if file.stay.to.is_some() => [file, other],
                Some(other) => [other, file],
                None => continue,
            };
            if old.stay.to.as_ref().map(|it| it.ino) == Some(new.stay.ino) {
                let id = (new.zone.clone(), new.stay.ino);
                moves.pairs.insert(id, [old, new]);
            }
        }
        Ok(moves)
    }
}

fn unfinished(error: Error) -> Error {
    let advice = "the undo is incomplete, and a moved file may be at both its paths; move it back with `nexus mv`";
    error.with("advice", advice).outcome_unknown()
}
