//! Undoes both halves of a move together. One zone brings the old inode back, and the other removes the
//! new one. If others have changed that since, it is renamed over the old one instead.
//! What they have added to a moved directory is renamed into the old one. Neither happens if more people could then
//! read their work.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::path::{is_within, join};
use nexus_api::{
    ListDirectory, MountUndo, NEEDS_JOB, OnConflict, Remove, Replace, Undo, UndoConflict, UndoKind,
    UndoRemainder, UndoReport, ZONE_MOUNT, ask,
};
use nexus_dispatch::Caller;
use nexus_fs::normalize;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{MOVES_MAX, report_rename};
use crate::mounts::moves::Described;
use crate::mounts::router::Router;
use crate::transport::messages::MoveCall;

mod jobs;

const OUTSIDE: &str = "a file was moved between another zone and the path to which the undo is limited; \
    repeat the undo with a path that contains both places, or choose files with --only";
const MOVED_ON: &str = "a file was moved from here to another zone, and others have moved it on; undo \
    their move first, choose other files with --only, or force the undo to get a second copy";
const DELETED: &str = "a file was moved from here to another zone, where others have deleted or replaced \
    it; skipping or forcing this conflict brings it back";
const TORN: &str = "this directory has returned to another zone without some of what others added; check \
    who can read it there, and move the rest with `nexus mv`";

/// A zone and one of its revisions.
type Commit = (String, u64);

/// The moves that an undo concerns.
#[derive(Default)]
struct Moves {
    /// The old inode and the new one, by the zone and the number of the latter.
    pairs: BTreeMap<(String, u64), [Described; 2]>,
    /// The selected operations.
    selected: BTreeSet<Commit>,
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
    trial.diff &= undo.dry_run;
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
    fn other_halves(&self, undo: &Undo) -> Vec<(Commit, (bool, Undo))> {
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
                    (half.on_conflict, half.dry_run, half.diff) =
                        (undo.on_conflict, undo.dry_run, undo.diff);
                    half.paths
                        .extend((!is_whole).then(|| file.stay.path.clone()));
                }
            }
        }
        halves.into_iter().rev().collect()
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

    /// Returns the move of the outermost directory that took an entry along, or else the entry's own.
    fn outermost<'m>(&'m self, entry: &'m [Described; 2]) -> &'m [Described; 2] {
        let around = self.pairs.values().filter(|pair| {
            let mut ends = pair.iter().zip(entry);
            ends.all(|(top, it)| top.zone == it.zone && is_within(&it.stay.path, &top.stay.path))
        });
        let top = around.min_by_key(|[_, new]| new.stay.path.len());
        top.unwrap_or(entry)
    }

    /// Returns the inode that a file had before the first of its moves.
    fn origin<'m>(&'m self, old: &'m Described) -> &'m Described {
        let earlier =
            |it: &&'m Described| Some(&self.pairs.get(&(it.zone.clone(), it.stay.ino))?[0]);
        std::iter::successors(Some(old), earlier)
            .take(MOVES_MAX)
            .last()
            .unwrap_or(old)
    }

    /// Adds the conflicts that no zone can see by itself.
    fn add_conflicts(&self, undo: &Undo, plan: &mut UndoReport) {
        let top = undo.path_prefix.as_deref().unwrap_or("/");
        let top = normalize(top).unwrap_or(top);
        let is_selected =
            |it: &Described, revision| self.selected.contains(&(it.zone.clone(), revision));
        for pair @ [old, new] in self.pairs.values() {
            // With a revision, the path also says which zone is meant.
            let is_limited = undo.session.is_some() || undo.actor.is_some();
            let inside = pair
                .iter()
                .filter(|it| is_within(&it.stay.path, top))
                .count();
            let origin = self.origin(old);
            let is_gone = is_selected(new, new.stay.begun)
                && new.stay.ended.is_some_and(|it| !is_selected(new, it));
            let message = match is_gone {
                _ if is_limited && inside == 1 => OUTSIDE,
                true if new.stay.to.is_some() => MOVED_ON,
                true if !is_selected(origin, origin.stay.begun) => DELETED,
                _ => continue,
            };
            // The caller may see only the paths that the plan names.
            let is_named = plan.effects.iter().any(|it| it.path == origin.stay.path);
            plan.conflicts.push(UndoConflict {
                path: if is_named {
                    origin.stay.path.as_str()
                } else {
                    top
                }
                .to_owned(),
                revision: None,
                actor: None,
                can_force: message != OUTSIDE,
                collected: false,
                message: Some(message.to_owned()),
            });
        }
        plan.conflicts.dedup();
    }

    /// Returns the moved directories that a plan keeps, each after its origin, the deepest first.
    fn kept(&self, undo: &Undo, plan: &UndoReport) -> Vec<[Described; 2]> {
        let is_chosen = |file: &Described| {
            undo.paths.is_empty() || undo.paths.iter().any(|it| is_within(&file.stay.path, it))
        };
        let mut kept = Vec::new();
        for [old, new] in self.pairs.values() {
            if new.stay.is_dir
                && (is_chosen(old) || is_chosen(new))
                && !plan
                    .conflicts
                    .iter()
                    .any(|it| is_within(&it.path, &new.stay.path))
            {
                kept.push([self.origin(old).clone(), new.clone()]);
            }
        }
        kept.sort_by(|one, other| other[1].stay.path.cmp(&one[1].stay.path));
        kept
    }

    /// Returns the topmost inodes that a plan takes back to another zone.
    fn leaving<'m>(
        &'m self,
        plan: &UndoReport,
        renamed: [&'m [[Described; 2]]; 2],
    ) -> Vec<&'m Described> {
        let mut files = Vec::from_iter(self.pairs.values().map(|it| &it[1]));
        files.retain(|it| has_effect(plan, UndoKind::Remove, it));
        files.extend(renamed.into_iter().flatten().map(|it| &it[1]));
        files.retain(|it| it.stay.ended.is_none());
        files.sort_by(|one, other| one.stay.path.cmp(&other.stay.path));
        files.dedup_by(|it, top| it.zone == top.zone && is_within(&it.stay.path, &top.stay.path));
        files
    }

    /// Refuses a plan with conflicts that the caller did not allow, or that would lose a file.
    fn check(&self, undo: &Undo, plan: &UndoReport) -> Result<()> {
        for conflict in &plan.conflicts {
            let message = match conflict.message.as_deref() {
                Some(OUTSIDE) => OUTSIDE,
                Some(MOVED_ON) if undo.on_conflict != OnConflict::Force => MOVED_ON,
                _ => continue,
            };
            return Err(Error::conflict(message).with("path", &conflict.path));
        }
        let first = plan
            .conflicts
            .iter()
            .find(|it| !undo.discard.contains(&it.path));
        if let (Some(conflict), OnConflict::Abort) = (first, undo.on_conflict) {
            return Err(crate::mounts::router::undoing::stopped_by(conflict));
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
        let who = &caller.context;
        let mut plan = match self.undo(&Caller::new(who.clone()), trial_of(&undo)).await {
            Err(error) if undo.allow_job && error.fact(NEEDS_JOB).is_some() => {
                return self.undo_as_job(caller, undo, &error).await;
            }
            plan => plan?,
        };
        let mut moves = self.moves_in(who, &undo, &plan).await?;
        let mut halves = Vec::new();
        for (commit, (is_old, half)) in moves.other_halves(&undo) {
            if self.is_in_removed_zone(who, &half, &plan).await? {
                continue;
            }
            match self.in_one_zone(caller, trial_of(&half)).await {
                Err(error) if error.kind() == Kind::AlreadyExists => continue,
                part => include_half(&mut plan, part?),
            }
            halves.push((is_old, half));
            moves.selected.insert(commit);
        }
        let edited = self.able_to_return(who, &moves, &undo, &plan).await?;
        report_renames(&mut plan, &edited);
        let kept = moves.kept(&undo, &plan);
        moves.add_conflicts(&undo, &mut plan);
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
            for it in moves.leaving(&report, [&edited[..], &kept[..]]) {
                self.await_unused(who, (&it.zone, it.stay.ino), &it.stay.path, None)
                    .await?;
            }
            if !edited.is_empty() && undo.on_conflict == OnConflict::Abort {
                undo.on_conflict = OnConflict::Skip;
            }
            report = self.undo_halves(caller, &undo, halves).await?;
            if !(edited.is_empty() && kept.is_empty()) {
                self.await_jobs(who, &report).await.map_err(unfinished)?;
            }
            self.rename_back(who, &undo, &edited).await?;
            report_renames(&mut report, &edited);
            for pair in &kept {
                self.reunite(who, pair, &mut report)
                    .await
                    .map_err(unfinished)?;
            }
        }
        report.remaining.retain(|it| {
            it.cause != "zone" || it.path.as_ref().is_none_or(|it| !tops.contains(it))
        });
        Ok(report)
    }

    /// Returns the edited files that a rename can take back, without showing the edits to more people.
    #[compile_once]
    async fn able_to_return(
        &self,
        who: &Context,
        moves: &Moves,
        undo: &Undo,
        plan: &UndoReport,
    ) -> Result<Vec<[Described; 2]>> {
        let mut able = Vec::new();
        for pair in moves.edited(undo, plan) {
            let entry = self.entry_at(who, &pair[1].stay.path, true).await?;
            // The roles within a moved directory return with it.
            let [to, from] = moves.outermost(&pair).each_ref().map(|it| &it.stay.path);
            if entry.is_some_and(|it| !it.is_dir() && it.links == 1)
                && self.new_readers_in_tree(who, from, to).await.is_none()
            {
                able.push(pair);
            }
        }
        Ok(able)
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
        let (who, mut arrivals) = (without_session(who), BTreeMap::new());
        for pair @ [_, new] in edited {
            if let Some([to, from]) = self.present_paths(pair).await.map_err(unfinished)? {
                self.move_back(&who, [&from, &to], Replace::Allow)
                    .await
                    .map_err(unfinished)?;
            }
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

    /// Returns whether a half is in a removed subzone. Fails if the plan does not undo it there.
    #[compile_once]
    async fn is_in_removed_zone(
        &self,
        who: &Context,
        half: &Undo,
        plan: &UndoReport,
    ) -> Result<bool> {
        let top = half.path_prefix.as_deref().unwrap_or("/");
        let at = self.zone_in_tree(who, top).await?;
        if at.is_none_or(|it| it.path == "/") {
            return Ok(false);
        }
        let parts = plan.mounts.iter().filter(|it| it.path == top);
        let mut operations = parts.flat_map(|it| &it.operations);
        if operations.any(|it| Some(it.0) == half.operation) {
            return Ok(true);
        }
        let message = "a file was moved into or out of this zone, which has been removed; bring it back \
                       with `nexus restore --deleted`, and repeat the undo";
        Err(Error::conflict(message).with("path", top))
    }

    /// Returns the paths that two inodes have now, if both exist.
    #[compile_once]
    async fn present_paths(&self, pair: &[Described; 2]) -> Result<Option<[String; 2]>> {
        let (site, mut paths) = (self.space.site(), Vec::new());
        for file in pair {
            let now = site
                .describe_inodes(&file.zone, vec![file.stay.ino])
                .await?
                .pop();
            paths.extend(
                now.filter(|it| it.stay.ended.is_none())
                    .map(|it| it.stay.path),
            );
        }
        Ok(paths.try_into().ok())
    }

    /// Empties and removes the new inode of a directory whose old one has returned.
    #[compile_once]
    async fn reunite(
        &self,
        who: &Context,
        pair: &[Described; 2],
        report: &mut UndoReport,
    ) -> Result<()> {
        let Some([old, new]) = self.present_paths(pair).await? else {
            return Ok(());
        };
        let who = without_session(who);
        let page = self
            .call(&who, ask!(ListDirectory { path: new.clone() }))
            .await?;
        for entry in page.entries {
            let to = join(&old, entry.name());
            // An entry that stays keeps the directory, which is reported.
            let widens = self.new_readers_in_tree(&who, &entry.path, &to).await;
            let paths = [entry.path.as_str(), &to];
            if widens.is_none() && self.move_back(&who, paths, Replace::Refuse).await.is_ok() {
                report_rename(report, &entry.path, &to);
            }
        }
        match self.call(&who, ask!(Remove { path: new.clone() })).await {
            Ok(_) => report.kept.retain(|it| !is_within(it, &new)),
            Err(_) => report.remaining.push(UndoRemainder {
                path: Some(new),
                cause: "zone".to_owned(),
                message: TORN.to_owned(),
            }),
        }
        Ok(())
    }

    /// Finds the moves of which a plan undoes at least one half.
    #[compile_once]
    async fn moves_in(&self, who: &Context, undo: &Undo, plan: &UndoReport) -> Result<Moves> {
        let (site, mut moves) = (self.space.site(), Moves::default());
        let mut parts = vec![(&plan.zone_path, &plan.operations)];
        parts.extend(plan.mounts.iter().map(|it| (&it.path, &it.operations)));
        parts.retain(|it| !it.1.is_empty());
        let (mut files, mut records) = (Vec::new(), Vec::new());
        for (path, operations) in parts {
            // The path of a removed subzone leads to the zone above it.
            let at = self.zone_in_tree(who, path).await?;
            let Some(at) = at.filter(|it| it.path == "/") else {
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
                let stay = &file.stay;
                for (kind, record, revision) in [
                    (
                        UndoKind::BringBack,
                        &stay.to,
                        stay.ended.unwrap_or_default(),
                    ),
                    (UndoKind::Remove, &stay.from, stay.begun),
                ] {
                    let is_chosen = undo.paths.is_empty()
                        && undo
                            .path_prefix
                            .as_ref()
                            .is_none_or(|it| is_within(&stay.path, it));
                    if let Some(record) = record
                        && moves.selected.contains(&(at.zone.clone(), revision))
                        && (is_chosen || has_effect(plan, kind, &file) || has_conflict(plan, &file))
                    {
                        records.push(record.clone());
                        files.push((kind, file.clone()));
                    }
                }
            }
        }
        let ends = site.other_ends(&records).await?;
        for ((kind, file), other) in files.into_iter().zip(ends) {
            let [old, new] = match other {
                Some(other) if kind == UndoKind::BringBack => [file, other],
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

/// Keeps a second undo of the session from taking renames back.
fn without_session(who: &Context) -> Context {
    Context {
        session: None,
        ..who.clone()
    }
}

fn unfinished(error: Error) -> Error {
    let advice = "the undo is incomplete, and a moved file may be at both its paths; move it back with `nexus mv`";
    error.with("advice", advice).outcome_unknown()
}
