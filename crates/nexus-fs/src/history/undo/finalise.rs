//! Excludes the changes that cannot be undone, and then those that depend on them, until the remaining
//! plan produces a valid tree with valid repositories and databases.

use std::collections::BTreeSet;

use nexus_kernel::{Result, Revision};

use super::classify::{Classified, Classifier};
use super::conflicts::{Cause, ConflictPolicy, Conflicts, LostWork, displaced, row_conflicts};
use super::exclusions::Exclusions;
use super::files::Files;
use super::groups::Groups;
use super::plan::Plan;
use super::rows::{InodeRows, Rows};
use super::structure::{Problem, TreeCheck};
use super::units::Units;
use super::work::{FinalPlan, Work};
use crate::session::Session;
use crate::tx::Tx;
use crate::types::Ino;

const UNSURE: &str = "this may be a new file that only took the name of the changed one; force the \
    undo to treat them as one file, or skip it";
const ABSORBED: &str = "another file was moved over this one, which has changed since, so the moved \
    file cannot be brought back; undo the later changes first; if the moved file was only temporary, \
    also select the operations that wrote it, or force the undo";

/// What an undo knows about the touched rows.
pub(super) struct Analysis {
    pub rows: Rows,
    pub classified: Classified,
    pub files: Files,
    pub units: Units,
    pub choice: ConflictPolicy,
}

impl Analysis {
    /// Returns the conflicts that the rows themselves show, and excludes what they affect.
    fn first_conflicts<F: Fn(Revision) -> bool>(
        &mut self,
        classifier: &Classifier<'_, F>,
        staying: &mut Exclusions<'_>,
    ) -> Conflicts {
        let Self {
            rows,
            classified,
            files,
            units,
            choice,
        } = self;
        let (mut conflicts, taken) = row_conflicts(classifier, classified, rows);
        for (ino, by) in &files.unsure {
            if rows.inodes.get(ino).is_some_and(InodeRows::is_there)
                && !classified.is_settled(rows, *ino)
            {
                conflicts.entry(*ino).or_default().insert(Cause::explained(
                    Some(*by),
                    true,
                    UNSURE,
                ));
            }
        }
        for (ino, by) in &files.absorbing {
            let cause = Cause::explained(Some(*by), true, ABSORBED);
            conflicts.entry(*ino).or_default().insert(cause);
        }
        conflicts.retain(|ino, _| !units.ignored.contains(ino));
        units
            .ignored
            .iter()
            .for_each(|ino| staying.leave_whole(*ino));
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
        conflicts
    }
}

impl Work<'_> {
    pub(super) async fn finalise_plan<F: Fn(Revision) -> bool + Sync>(
        &self,
        session: &Session,
        tx: &Tx<'_>,
        analysis: &mut Analysis,
        classifier: &Classifier<'_, F>,
    ) -> Result<FinalPlan> {
        let groups = self.groups(&analysis.rows, &analysis.files);
        let (mut staying, mut result) = (Exclusions::new(&groups), FinalPlan::default());
        let mut conflicts = analysis.first_conflicts(classifier, &mut staying);
        let Analysis {
            rows,
            classified,
            units,
            choice,
            ..
        } = analysis;
        keep_made(tx, classified, &conflicts, &mut staying).await?;
        loop {
            for (ino, there) in staying.spread(classified, rows) {
                let cause = Cause::work(None, true, LostWork::Inode(there));
                conflicts.entry(ino).or_default().insert(cause);
                staying.leave(choice, ino, &cause);
            }
            let mut plan = self.plan_changes(classified, rows, &staying, classifier);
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
                authors: &self.ours.selection.authors,
                hidden: &self.ours.selection.hidden,
                brought: &self.ours.selection.brought,
                discarded: &choice.discarded,
                is_restore: self.ours.is_restore() && !self.ours.selection.meanwhile.is_watched(),
                ours: &classifier.ours,
            };
            let found = structure.check().await?;
            let mut more = staying.clone();
            found.shared.iter().for_each(|dir| more.leave_named(*dir));
            result.shared.extend(found.shared);
            result.missing.extend(found.missing);
            for Problem { ino, cause } in found.problems {
                conflicts.entry(ino).or_default().insert(cause);
                more.leave(choice, ino, &cause);
            }
            if more.len() == staying.len() {
                let damaged = Box::pin(units.exclude_damaged(
                    &structure,
                    (self.parents, self.ours.selection.point),
                    &mut conflicts,
                ))
                .await?;
                damaged.into_iter().for_each(|ino| more.leave_whole(ino));
            }
            if more.len() == staying.len() {
                let is_left = |ino: &u64| {
                    units.ignored.contains(ino)
                        || units.repositories.contains(ino) && classified.is_made(*ino)
                };
                conflicts.retain(|ino, _| !is_left(ino) && !units.refreshed.contains(ino));
                result.shared.retain(|ino| !is_left(ino));
                result.kept = structure
                    .paths_to_discard(&conflicts, &result.shared, choice)
                    .await?;
                (result.plan, result.conflicts, result.guards) = (plan, conflicts, found.guards);
                return Ok(result);
            }
            staying = more;
        }
    }

    /// Plans the changes, except those to inodes that we deleted and that get no name back. They came with a
    /// tree that we copied or brought back, and stay deleted with it.
    fn plan_changes<F: Fn(Revision) -> bool>(
        &self,
        classified: &Classified,
        rows: &Rows,
        staying: &Exclusions<'_>,
        classifier: &Classifier<'_, F>,
    ) -> Plan {
        let mut plan = Plan::new(classified, rows, staying);
        if !self.ours.is_restore() {
            plan.inodes.retain(|ino, _| {
                let inode = &rows.inodes[ino];
                plan.moves.contains_key(ino) || inode.is_there() || !classifier.has_stayed(inode)
            });
        }
        plan
    }

    /// Groups the inodes between which our writes have passed a name.
    fn groups(&self, rows: &Rows, files: &Files) -> Groups {
        let mut groups = Groups::default();
        // The names of a united file no longer show this.
        for (old, file) in &files.moved_aside {
            groups.join(*old, *file);
        }
        for timeline in rows.names.values() {
            let mut last = timeline.before;
            for (revision, value) in &timeline.writes {
                if !self.ours.contains(*revision) {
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
