//! The main steps of an undo: select the operations, read the rows that they touched, plan the new
//! values, and commit once.

use nexus_macros::compile_once;
use nexus_tree::Compiled;
use std::collections::BTreeSet;

use nexus_kernel::{Error, Result, Revision};

use super::apply::{apply, is_dir_there};
use super::chosen::check_undo_paths;
use super::classify::{Classified, Classifier, ForeignWrites};
use super::collect::DeletedTree;
use super::conflicts::{Cause, ConflictPolicy, Conflicts, LostWork, displaced, row_conflicts};
use super::discard::{inodes_at, normalized};
use super::exclusions::Exclusions;
use super::groups::Groups;
use super::marks::{Marks, write_marks};
use super::plan::Plan;
use super::report::{Step, effects, permit, steps};
use super::returning::permit_returning;
use super::rows::Rows;
use super::structure::{Problem, TreeCheck};
use super::texts::Texts;
use super::work::{Attempt, FinalPlan, Work, WritesToUndo};
use super::{OnConflict, UndoOptions, UndoReport, busy, deleted_versions};
use crate::keys;
use crate::lineage::SourceKind;
use crate::log::{RESTORE, UNDO};
use crate::path;
use crate::purge::BEGUN;
use crate::retention::collected;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;
use crate::tx::Tx;
use crate::types::Ino;

#[compile_once]
impl Session {
    /// Reverts operations by committing a new one. Each file gets back the names, content,
    /// attributes and metadata that it had before those operations. A deleted file returns under
    /// its old inode number with its versions, and a restored content becomes a new version. An
    /// undo can itself be undone.
    ///
    /// # Errors
    ///
    /// - `AlreadyExists`, with `undone_by`, if the operation has already been undone.
    /// - `NotFound` if the operation does not exist, if there is nothing to undo, or (with
    ///   `oldest_readable`) if history does not reach back to all selected operations.
    /// - `Conflict`, with `conflicts`, if other operations have since changed the same files and
    ///   `on_conflict` is set to abort. A dry run lists the conflicts.
    /// - `PermissionDenied` if the caller could not make one of the changes directly.
    /// - `LimitExceeded` if there is too much to undo at once.
    pub async fn undo(&self, options: UndoOptions) -> Result<UndoReport> {
        self.undo_discarding(options, &[]).await
    }

    /// Works like [`undo`](Self::undo), but also discards the work of other operations at the paths
    /// in `discard`. A file at such a path is reverted or removed. To discard a directory, list
    /// every path inside it too. A dry run reports the candidate paths in [`UndoReport::kept`].
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if one of the paths does not exist, `PermissionDenied` if the caller may
    /// not delete it, and `LimitExceeded` for more than
    /// [`UNDO_DISCARD_MAX`](crate::UNDO_DISCARD_MAX) paths. Otherwise fails as `undo` does.
    pub fn undo_discarding<'a>(
        &'a self,
        options: UndoOptions,
        discard: &'a [String],
    ) -> Compiled<'a, UndoReport> {
        self.undo_paths(options, &[], discard)
    }

    /// Works like [`undo_discarding`](Self::undo_discarding), but undoes only the changes at or
    /// below `paths`, unless that list is empty. A file that was moved to or from one of the paths
    /// is included under its other names too.
    ///
    /// # Errors
    ///
    /// Fails as `undo_discarding` and [`check_undo_paths`] do.
    pub fn undo_paths<'a>(
        &'a self,
        options: UndoOptions,
        paths: &'a [String],
        discard: &'a [String],
    ) -> Compiled<'a, UndoReport> {
        Box::pin(async move {
            check_undo_paths(paths)?;
            let discard = normalized(discard)?;
            let mut texts = Texts::default();
            let prefix = options.path_prefix.as_deref().map(path::normalize);
            let prefix = prefix.transpose()?.map(str::to_owned);
            let mut trees: Vec<DeletedTree> = Vec::new();
            for attempt in 0..ATTEMPTS_MAX {
                let operations = self.operations(&options, prefix.as_deref()).await?;
                let operations = operations.limited_to(paths)?;
                let first = operations.first().ok_or_else(nothing_to_undo)?;
                self.check_reaches_back_to(first).await?;
                let touched = operations.touched();
                let looks = match options.dry_run {
                    true => Some(self.preview_rebuild(&touched.deleted).await?),
                    false => None,
                };
                let ours = touched.deleted.iter().filter(|_| looks.is_none());
                let held = self.rebuild_deleted(ours.chain(&trees)).await?;
                let mut lost: Vec<(u64, String)> = Vec::new();
                for held in &held {
                    lost.extend(held.lost_paths(&touched));
                }
                for (top, paths) in looks.iter().flat_map(|preview| &preview.lost) {
                    lost.extend(touched.below(*top, paths.clone()));
                }
                let work = Work {
                    ours: WritesToUndo::Operations(&operations),
                    touched: &touched,
                    held: &held,
                    preview: looks.as_ref(),
                    lost,
                    on_conflict: options.on_conflict,
                    discard: &discard,
                    dry_run: options.dry_run,
                    durability: options.durability,
                };
                match work.attempt(self, attempt, &mut texts).await? {
                    Attempt::Done(report) => return Ok(report),
                    Attempt::Deleted(more) => trees.extend(more),
                    Attempt::Lost => {}
                }
                drop(held);
                tokio::task::yield_now().await;
            }
            Err(busy())
        })
    }
}

const TOO_MUCH_TO_UNDO: &str = "this is too much to undo in one commit; undo the operations in smaller ranges, newest \
     first, or limit the undo to one path at a time";
const TOO_MUCH_TO_RESTORE: &str =
    "this is too much to restore in one commit; restore some of its paths, then the others";

fn nothing_to_undo() -> Error {
    Error::not_found(
        "there is nothing to undo: none of the selected operations that you can see is \
         still in effect",
    )
}

impl Work<'_> {
    pub(super) fn attempt<'a>(
        &'a self,
        session: &'a Session,
        attempt: usize,
        texts: &'a mut Texts,
    ) -> Compiled<'a, Attempt> {
        Box::pin(async move {
            let mut tx = Tx::begin(&session.caller, attempt);
            tx.depends_on_path();
            if let Some(preview) = self.preview {
                tx.show(preview);
            }
            let ours = |revision: Revision| self.ours.contain(revision);
            let mut rows = Rows::load(&mut tx, self.touched, ours).await?;
            let others = ForeignWrites::look_up(session, &rows, ours).await?;
            let classifier = Classifier {
                ours,
                others: &others,
            };
            let choice = ConflictPolicy {
                on_conflict: self.on_conflict,
                discarded: inodes_at(&tx, self.discard).await?,
            };
            classifier.unite(&mut rows, &choice.discarded);
            let mut classified = classifier.classify(&rows);
            self.check_known(&rows, &classified)?;
            self.merge_lines(
                session,
                (&rows, &choice.discarded),
                &classifier,
                &mut classified,
                texts,
            )
            .await?;
            let final_plan = self
                .finalise_plan(session, &tx, (&rows, &mut classified), &classifier, &choice)
                .await?;
            self.ours.check_readable(session).await?;
            let (steps, marks) = self.steps(session, &mut tx, &final_plan.plan).await?;
            permit(session, &tx, &steps).await?;
            permit_returning(&tx, &rows, &final_plan.plan, &steps).await?;
            let told = self
                .conflicts(session, &tx, &rows, &final_plan, &choice)
                .await?;
            let report = UndoReport {
                operations: self.operations(),
                effects: effects(&steps),
                merged: self.merged(session, &tx, &classified).await?,
                conflicts: told.conflicts,
                kept: final_plan.kept.clone(),
                ..UndoReport::default()
            };
            if self.dry_run {
                return Ok(Attempt::Done(report));
            }
            if told.stands && self.on_conflict == OnConflict::Abort {
                return Err(conflict(&report));
            }
            let is_left = match choice.forces() {
                true => told.can_override,
                false => told.stands,
            };
            let wholly = !is_left && final_plan.kept.is_empty();
            self.commit_plan(tx, (&rows, final_plan), (report, marks, wholly))
                .await
        })
    }

    /// Returns the steps of a plan and the marks to write, and stages the changes to deleted versions.
    async fn steps(
        &self,
        session: &Session,
        tx: &mut Tx<'_>,
        plan: &Plan,
    ) -> Result<(Vec<Step>, Marks)> {
        let (mut steps, mut marks) = (steps(tx, plan).await?, Marks::default());
        if let WritesToUndo::Operations(operations) = self.ours {
            marks = session.plan_marks(operations).await?;
            steps.extend(deleted_versions::stage(tx, operations, &marks, plan).await?);
        }
        Ok((steps, marks))
    }

    /// Commits the final plan, unless it needs rows that have been purged. `wholly` is true if
    /// nothing remains to be undone afterwards.
    async fn commit_plan(
        &self,
        mut tx: Tx<'_>,
        (rows, final_plan): (&Rows, FinalPlan),
        (report, marks, wholly): (UndoReport, Marks, bool),
    ) -> Result<Attempt> {
        let Some(deleted) = self.deleted_trees(&tx, &final_plan.plan).await? else {
            return Ok(Attempt::Lost);
        };
        if !deleted.is_empty() {
            return Ok(Attempt::Deleted(deleted));
        }
        let plan = final_plan.plan.without_removed_directories(&tx).await?;
        if plan.names.is_empty() && plan.inodes.is_empty() && tx.has_no_changes() {
            return self.nothing_to_do(report).map(Attempt::Done);
        }
        final_plan
            .guards
            .into_iter()
            .for_each(|guard| tx.add_guard(guard));
        let kind = match self.ours {
            WritesToUndo::Operations(_) => SourceKind::Undo,
            WritesToUndo::After(_) => SourceKind::Restore,
        };
        let steps = steps(&tx, &plan).await?;
        apply(&mut tx, rows, &plan, &steps, (kind, self.durability)).await?;
        if let WritesToUndo::Operations(operations) = self.ours {
            let wholly = wholly && operations.are_whole();
            write_marks(&mut tx, &marks, wholly).await?;
            let about = operations.records.keys().map(|revision| revision.0);
            tx.as_operation(UNDO, about.collect());
            tx.explain_too_large(TOO_MUCH_TO_UNDO);
        } else {
            tx.as_operation(RESTORE, Vec::new());
            tx.explain_too_large(TOO_MUCH_TO_RESTORE);
        }
        let committed = tx.commit(self.durability).await?;
        Ok(committed.map_or(Attempt::Lost, |committed| {
            Attempt::Done(UndoReport {
                revisions: vec![committed.revision],
                ..report
            })
        }))
    }

    /// Returns the deleted trees that the plan restores entries from and that may be partly purged.
    /// Returns `None` if a directory that was examined has since been purged.
    async fn deleted_trees(&self, tx: &Tx<'_>, plan: &Plan) -> Result<Option<Vec<DeletedTree>>> {
        let mut trees = Vec::new();
        for (ino, moves) in &plan.moves {
            if moves.is_removal() || self.held.iter().any(|held| held.top == *ino) {
                continue;
            }
            match is_dir_there(tx, *ino).await? {
                Some(true) => trees.extend(self.begun_tree(tx, *ino).await?),
                Some(false) => {}
                None if self.touched.seen.contains(ino) => return Ok(None),
                None => {}
            }
        }
        trees.sort_unstable();
        trees.dedup();
        Ok(Some(trees))
    }

    /// Returns the deleted tree that contains a directory, if purging of that tree has started.
    async fn begun_tree(&self, tx: &Tx<'_>, dir: u64) -> Result<Option<DeletedTree>> {
        let view = tx.view();
        let Some(top) = view.detached_top(dir).await? else {
            return Ok(None);
        };
        let page = view.scan(keys::purges_of(top), 1).await?;
        let mut entries = page.entries.iter();
        if !entries.any(|entry| entry.value.bytes == BEGUN) {
            return Ok(None);
        }
        let removal = view.removal_of(top).await?;
        Ok(removal.map(|revision| DeletedTree { top, revision }))
    }

    /// Fails a restore if retention has collected a state that it needs.
    fn check_known(&self, rows: &Rows, classified: &Classified) -> Result<()> {
        let WritesToUndo::After(point) = self.ours else {
            return Ok(());
        };
        let mut gone = classified
            .inodes
            .iter()
            .filter(|(_, inode)| inode.is_collected());
        let Some((ino, _)) = gone.next() else {
            return Ok(());
        };
        let end = rows.inodes.get(ino).and_then(|rows| rows.hole_at(point));
        let error = collected(end.unwrap_or(point.next()));
        Err(match self.touched.paths.get(ino) {
            Some(path) => error.with("path", path),
            None => error,
        })
    }

    fn operations(&self) -> Vec<Revision> {
        match self.ours {
            WritesToUndo::Operations(operations) => operations.records.keys().copied().collect(),
            WritesToUndo::After(_) => Vec::new(),
        }
    }

    fn nothing_to_do(&self, report: UndoReport) -> Result<UndoReport> {
        match self.ours {
            WritesToUndo::After(_) => Ok(report),
            WritesToUndo::Operations(_) if report.conflicts.is_empty() => Err(nothing_to_undo()),
            WritesToUndo::Operations(_) => Ok(report),
        }
    }

    /// Excludes the changes that cannot be undone, and then those that depend on them, until the
    /// remaining plan produces a valid tree.
    async fn finalise_plan<F: Fn(Revision) -> bool>(
        &self,
        session: &Session,
        tx: &Tx<'_>,
        (rows, classified): (&Rows, &mut Classified),
        classifier: &Classifier<'_, F>,
        choice: &ConflictPolicy,
    ) -> Result<FinalPlan> {
        let groups = self.groups(rows);
        let (mut conflicts, taken) = row_conflicts(classifier, classified, rows);
        let mut staying = Exclusions::new(&groups);
        let taken = taken.into_iter();
        let taken = taken.filter(|(_, there)| !choice.discarded.contains(there));
        taken.for_each(|(name, _)| staying.leave_taken(name));
        for (ino, causes) in &conflicts {
            let causes = causes.iter();
            causes.for_each(|cause| staying.leave(choice, *ino, cause));
        }
        if choice.forces() {
            let whole = classifier
                .spare(rows, classified, &choice.discarded)
                .into_iter();
            let displacing = displaced(classified, rows)
                .into_iter()
                .map(|(_, there)| there);
            let whole = whole.chain(displacing);
            whole.for_each(|ino| staying.leave_whole(ino));
        }
        keep_made(tx, classified, &conflicts, &mut staying).await?;
        let contains = |revision: Revision| self.ours.contain(revision);
        // Directories of ours that are kept because they contain foreign entries.
        let mut shared = BTreeSet::new();
        loop {
            for (ino, there) in staying.spread(classified, rows) {
                let cause = Cause::work(None, true, LostWork::Inode(there));
                conflicts.entry(ino).or_default().insert(cause);
                staying.leave(choice, ino, &cause);
            }
            let mut plan = Plan::new(classified, rows, &staying);
            let is_overruled = |ino: u64| choice.is_chosen(ino) && !staying.is_named(ino);
            plan.take_other_names(tx, (rows, classified), is_overruled)
                .await?;
            let structure = TreeCheck {
                session,
                tx,
                rows,
                classified,
                staying: &staying,
                plan: &plan,
                hidden: &self.touched.hidden,
                discarded: &choice.discarded,
                is_restore: matches!(self.ours, WritesToUndo::After(_)),
                ours: &contains,
            };
            let found = structure.check().await?;
            let mut more = staying.clone();
            found.shared.iter().for_each(|dir| more.leave_named(*dir));
            shared.extend(found.shared);
            for Problem { ino, cause } in found.problems {
                conflicts.entry(ino).or_default().insert(cause);
                more.leave(choice, ino, &cause);
            }
            if more.len() == staying.len() {
                return Ok(FinalPlan {
                    kept: structure
                        .paths_to_discard(&conflicts, &shared, choice)
                        .await?,
                    plan,
                    conflicts,
                    guards: found.guards,
                });
            }
            staying = more;
        }
    }

    /// Groups the inodes between which our writes have passed a name.
    fn groups(&self, rows: &Rows) -> Groups {
        let mut groups = Groups::default();
        for timeline in rows.names.values() {
            let mut last = timeline.before;
            for (revision, value) in &timeline.writes {
                if !self.ours.contain(*revision) {
                    last = *value;
                } else if let Some(new) = value {
                    let old = last.replace(*new);
                    old.into_iter()
                        .for_each(|old| groups.join(old.ino, new.ino));
                }
            }
        }
        groups
    }
}

/// Keeps the files that we created if they contain foreign writes, together with their parent
/// directories. Those directories cause no conflict unless the file does.
async fn keep_made(
    tx: &Tx<'_>,
    classified: &Classified,
    conflicts: &Conflicts,
    staying: &mut Exclusions<'_>,
) -> Result<()> {
    let made = classified.inodes.iter();
    let kept = made.filter(|(_, inode)| inode.is_made && !inode.goes());
    let mut climbed = BTreeSet::new();
    for (ino, _) in kept {
        staying.leave_named(*ino);
        if conflicts.contains_key(ino) {
            continue;
        }
        let mut here = *ino;
        while here != Ino::ROOT.0 && climbed.insert(here) {
            let Some(inode) = tx.view().inode(here).await? else {
                break;
            };
            here = inode.record.parent;
            if classified.is_made(here) {
                staying.leave_named(here);
            }
        }
    }
    Ok(())
}

fn conflict(report: &UndoReport) -> Error {
    let first = report.conflicts.first();
    let error = Error::conflict(match report.conflicts.iter().all(|told| told.collected) {
        true => {
            "the earlier state of some files has been removed from history; a dry run \
             lists them, and you can skip those files"
        }
        false => {
            "later changes by others depend on what would be undone; a dry run lists \
             them; skip those files, or use force to undo what can be undone without \
             losing their work"
        }
    });
    let error = error.with("conflicts", report.conflicts.len());
    match first {
        Some(first) => error.with("path", &first.path),
        None => error,
    }
}
