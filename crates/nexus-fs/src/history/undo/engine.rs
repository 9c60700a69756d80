//! One attempt at an undo: read the touched rows, plan their new values, and commit once.

use nexus_api::NEEDS_JOB;
use nexus_kernel::{Result, Revision};
use nexus_tree::Compiled;

use super::apply::{apply, is_dir_there};
use super::classify::{Classified, Classifier, ForeignWrites};
use super::conflicts::ConflictPolicy;
use super::deleted_versions;
use super::files::Files;
use super::finalise::Analysis;
use super::limits::TOO_MUCH;
use super::marks::{Marks, write_marks};
use super::plan::Plan;
use super::report::{permit, steps};
use super::returning::permit_returning;
use super::rows::Rows;
use super::selection::DeletedTree;
use super::texts::Texts;
use super::times::renew_times;
use super::units::Units;
use super::updates::is_overtaken;
use super::work::{Attempt, FinalPlan, Outcome, Work};
use crate::cleanup::purge::BEGUN;
use crate::cleanup::retention::collected;
use crate::history::identity::{Handover, Identity};
use crate::history::lineage::SourceKind;
use crate::history::log::{RESTORE, UNDO};
use crate::keys;
use crate::session::Session;
use crate::tx::Tx;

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
            if Box::pin(is_overtaken(session, self.ours)).await? {
                return Ok(Attempt::Lost);
            }
            if let Some(preview) = self.preview {
                tx.show(preview);
            }
            let mut rows = Rows::load(&mut tx, self.touched, |it| self.ours.contains(it)).await?;
            Box::pin(self.parents.apply(&mut tx, &mut rows)).await?;
            self.ours.selection.meanwhile.catch_up(session).await?;
            let ours = |it: Revision| self.ours.contains(it);
            let (mut others, mut handovers) = (ForeignWrites::default(), Vec::new());
            others.look_up(session, &rows, ours).await?;
            if others.has_operations() && !self.ours.is_restore() {
                handovers =
                    Box::pin(rows.follow(&mut tx, &mut Identity::new(session), self.touched, ours))
                        .await?;
                others.look_up(session, &rows, ours).await?;
            }
            let classifier = Classifier {
                ours,
                others: &others,
            };
            let mut analysis =
                Box::pin(self.analyse(session, &tx, (rows, handovers), &classifier, texts)).await?;
            let planned =
                Box::pin(self.finalise_plan(session, &tx, &mut analysis, &classifier)).await?;
            if !self.has_waited && !analysis.units.open.is_empty() {
                return Ok(Attempt::Open(analysis.units.open));
            }
            if let Some(parents) =
                Box::pin(self.better_parents(&tx, &analysis.rows, &planned)).await?
            {
                return Ok(Attempt::Parents(parents));
            }
            self.ours.check_readable(session).await?;
            let (mut steps, marks) = (
                steps(&tx, &planned.plan).await?,
                session.plan_marks(self.ours).await?,
            );
            steps.extend(deleted_versions::stage(&mut tx, self.ours, &marks, &planned.plan).await?);
            permit(session, &tx, &steps).await?;
            permit_returning(&tx, &analysis.rows, &planned.plan, &steps).await?;
            let outcome =
                Box::pin(self.outcome(session, &tx, (&analysis, &classifier), &planned, &steps))
                    .await?;
            if self.choices.dry_run {
                return Ok(Attempt::Done(Box::new(outcome)));
            }
            let committed =
                Box::pin(self.commit_plan(tx, (&analysis.rows, planned), &marks, outcome)).await;
            committed.map_err(|error| match error.message() == TOO_MUCH {
                true => error.with(NEEDS_JOB, true),
                false => error,
            })
        })
    }

    async fn analyse<F: Fn(Revision) -> bool + Sync>(
        &self,
        session: &Session,
        tx: &Tx<'_>,
        (mut rows, handovers): (Rows, Vec<Handover>),
        classifier: &Classifier<'_, F>,
        texts: &mut Texts,
    ) -> Result<Analysis> {
        let files = match classifier.others.has_operations() {
            true => {
                classifier
                    .unite(tx, &mut Identity::new(session), &mut rows, handovers)
                    .await?
            }
            false => Files::default(),
        };
        let mut classified = classifier.classify(&rows, self.choices.restore_times);
        self.check_known(&rows, &classified)?;
        self.merge_lines(
            session,
            (&rows, self.discarded),
            classifier,
            &mut classified,
            texts,
        )
        .await?;
        let units = Units::find(
            session,
            tx.view(),
            (&rows, &classified),
            classifier,
            self.ours,
        )
        .await?;
        let choice = ConflictPolicy {
            on_conflict: self.choices.on_conflict,
            discarded: self.discarded | &units.refreshed,
        };
        Ok(Analysis {
            rows,
            classified,
            files,
            units,
            choice,
        })
    }

    /// Commits the final plan, unless it needs rows that have been purged.
    async fn commit_plan(
        &self,
        mut tx: Tx<'_>,
        (rows, planned): (&Rows, FinalPlan),
        marks: &Marks,
        mut outcome: Outcome,
    ) -> Result<Attempt> {
        let Some(deleted) = self.deleted_trees(&tx, &planned.plan).await? else {
            return Ok(Attempt::Lost);
        };
        if !deleted.is_empty() {
            return Ok(Attempt::Deleted(deleted));
        }
        let plan = planned.plan.without_removed_directories(&tx).await?;
        if plan.names.is_empty() && plan.inodes.is_empty() && tx.has_no_changes() {
            return Ok(Attempt::Done(Box::new(outcome)));
        }
        planned
            .guards
            .into_iter()
            .for_each(|guard| tx.add_guard(guard));
        let (operation, kind) = match self.ours.is_restore() {
            true => (RESTORE, SourceKind::Restore),
            false => (UNDO, SourceKind::Undo),
        };
        let (steps, durability) = (steps(&tx, &plan).await?, self.choices.durability);
        tx.explain_too_large(TOO_MUCH);
        apply(&mut tx, rows, &plan, &steps, (kind, durability)).await?;
        if !self.choices.restore_times {
            renew_times(&mut tx, &steps).await?;
        }
        if !self.ours.is_restore() {
            write_marks(&mut tx, marks, outcome.is_whole).await?;
        }
        tx.as_operation(
            operation,
            self.ours.operations.iter().map(|it| it.0).collect(),
        );
        Ok(tx
            .commit(durability)
            .await?
            .map_or(Attempt::Lost, |committed| {
                outcome.report.revisions.push(committed.revision);
                Attempt::Done(Box::new(outcome))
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
                None if self.ours.selection.seen.contains(ino) => return Ok(None),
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
        let Some(point) = self.ours.selection.point else {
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
}
