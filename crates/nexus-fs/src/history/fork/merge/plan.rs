//! Builds the plan of a merge: the changes to make in the target, and the conflicts.

use std::collections::{BTreeSet, HashMap, HashSet};

use nexus_kernel::{Kind, Result};
use nexus_service_api::Action;

use super::apply::{Addition, Placement};
use super::change::{Planner, TargetEntry};
use super::contents::Texts;
use super::in_place::{InPlaceAction, InPlaceChange};
use super::names::{RemovedDirectory, of_kind};
use super::originals::Originals;
use super::pending::is_silent;
use super::places::{TakenNames, TargetDirectories};
use super::resolutions::Resolutions;
use super::sides::{Sides, reaches_hidden};
use super::{
    MergeChange, MergeChangeKind, MergeConflict, MergeConflictKind, MergeOptions, MergeStrategy,
};
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::tx::Tx;
use crate::types::Stat;

/// The planned changes and the conflicts of a merge.
#[derive(Default)]
pub(super) struct Plan {
    /// Whether the fork has no changes to merge.
    pub is_idle: bool,
    /// In-place changes and removals of files.
    pub in_place_changes: Vec<InPlaceChange>,
    pub placements: Vec<Placement>,
    pub additions: Vec<Addition>,
    /// Directories that the fork has removed and that have not yet been checked for remaining
    /// entries.
    pub going: Vec<RemovedDirectory>,
    /// Directories that the merge empties, innermost first.
    pub emptied: Vec<RemovedDirectory>,
    pub changes: Vec<MergeChange>,
    pub conflicts: Vec<MergeConflict>,
    /// The paths that the merge frees.
    pub freed: HashSet<String>,
    pub taken: TakenNames,
    /// The files of the target whose content has already been planned.
    pub decided: HashSet<u64>,
    /// The inode of the fork that each path of the target was matched with.
    pub matched: HashMap<String, u64>,
    /// The entries that the merge moves, by their paths in the target.
    pub moved: HashMap<String, MovedEntry>,
    /// The paths of the backups that do not get the changes of the other side.
    pub backups: BTreeSet<String>,
    /// The paths in the target that stand for new hard links of the fork.
    pub links: HashSet<String>,
    pub restricted: Vec<Restricted>,
    pub causes: Causes,
}

/// A change that cannot stay below its restriction.
pub(super) struct Restricted {
    pub cause: u64,
    /// The path in the target.
    pub path: String,
    /// The inodes whose roles applied to that path.
    pub chain: Vec<u64>,
}

/// Tells which change of the fork led to each part of a plan. A cause is the change's inode: the new one if it
/// has two.
#[derive(Default)]
pub(super) struct Causes {
    /// The cause that is being planned.
    pub current: Option<u64>,
    /// Each cause with an inode of the target that it was matched with or, later in the list, that it created.
    pub of_inodes: Vec<(u64, u64)>,
    /// The causes of conflicts, by their positions in the plan.
    pub of_conflicts: HashMap<usize, u64>,
    /// The causes that change the target.
    pub effective: HashSet<u64>,
}

/// An entry that the merge moves in the target.
pub(super) struct MovedEntry {
    /// The entry in the fork's base.
    pub old: Stat,
    pub ours: TargetEntry,
    pub to: String,
}

impl Plan {
    pub(super) async fn make<'a>(
        tx: &mut Tx<'a>,
        sides: &Sides<'a>,
        changes: &[TreeChange],
        options: &MergeOptions,
        resolutions: &Resolutions<'_>,
        texts: &mut Texts,
    ) -> Result<Self> {
        let mut differences = changes.to_vec();
        differences.retain(|it| !is_silent(it));
        let count = differences.len();
        let mut planner = Planner {
            tx,
            sides,
            places: TargetDirectories::default(),
            originals: Originals::of(changes),
            strategy: options.strategy,
            resolutions,
            dry_run: options.dry_run,
            kept_bytes: 0,
            texts,
            object_stores: Vec::new(),
            plan: Self::default(),
        };
        let restricted = Box::pin(planner.take_restricted(&mut differences)).await?;
        let databases = planner.take_contested_databases(&mut differences).await?;
        let in_use = Box::pin(planner.take_removed_repositories(changes, &mut differences)).await?;
        let repositories = Box::pin(planner.take_repacked_repositories(&mut differences)).await?;
        let removed = planner.take_removed_entries(&mut differences).await?;
        planner.names(&differences).await?;
        for one in restricted {
            planner.refuse_restricted(one);
        }
        for (path, cause) in removed {
            planner.plan.causes.current = Some(cause);
            planner.conflict(MergeConflictKind::Removed, path);
        }
        for (path, cause) in databases.into_iter().chain(repositories) {
            planner.conflict_for_target(MergeConflictKind::Content, path, cause);
        }
        for (path, cause) in in_use {
            planner.conflict_for_target(MergeConflictKind::Changed, path, cause);
        }
        for change in of_kind(&differences, TreeChangeKind::Added) {
            planner.tx.caller.check_may_continue()?;
            planner.added(change).await?;
        }
        for change in of_kind(&differences, TreeChangeKind::Modified) {
            planner.tx.caller.check_may_continue()?;
            planner.modified(change).await?;
        }
        planner.plan.is_idle = count == 0;
        let Planner { tx, plan, .. } = planner;
        if sides.is_partial {
            plan.check_visible(tx, sides).await?;
        }
        Ok(plan)
    }

    /// Checks that the report reveals no hidden path. Write permission is checked by the steps of
    /// the merge, and also here if the target is not writable, so that no other zone is merged first.
    async fn check_visible(&self, tx: &Tx<'_>, sides: &Sides<'_>) -> Result<()> {
        let mut paths: Vec<&String> = self.conflicts.iter().map(|one| &one.path).collect();
        paths.extend(&self.backups);
        for change in &self.changes {
            paths.push(&change.path);
            paths.extend(&change.old_path);
        }
        let needed = match sides.target.is_writable {
            true => Action::Read,
            false => Action::Write,
        };
        for path in paths {
            let place = tx.resolve(path, false).await?;
            let permitted = tx.permit(needed, &place).await;
            permitted.map_err(|error| match error.kind() {
                Kind::NotFound | Kind::PermissionDenied => reaches_hidden(sides),
                _ => error,
            })?;
        }
        Ok(())
    }

    /// Returns the changed paths that stand for new hard links of the fork, in order. Only the paths of changes
    /// have been checked for visibility.
    pub(super) fn copied_links(&self) -> Vec<String> {
        let paths = self.changes.iter().map(|it| &it.path);
        let links: BTreeSet<&String> = paths.filter(|it| self.links.contains(*it)).collect();
        links.into_iter().cloned().collect()
    }

    pub(super) fn does(&mut self, path: String, act: InPlaceAction) {
        self.in_place_changes.push(InPlaceChange { path, act });
    }

    /// Notes that the current cause concerns an inode of the target.
    pub(super) fn concerns(&mut self, ino: u64) {
        let cause = self.causes.current;
        self.causes
            .of_inodes
            .extend(cause.map(|cause| (cause, ino)));
    }

    pub(super) fn add_conflict(&mut self, conflict: MergeConflict) {
        if let Some(cause) = self.causes.current {
            self.causes.of_conflicts.insert(self.conflicts.len(), cause);
        }
        self.conflicts.push(conflict);
    }

    pub(super) fn note(&mut self, kind: MergeChangeKind, path: String) {
        self.causes.effective.extend(self.causes.current);
        self.changes.push(MergeChange {
            kind,
            path,
            old_path: None,
        });
    }

    /// Records a content conflict that was resolved with conflict markers or a given text.
    pub(super) fn mark(&mut self, path: String) {
        self.add_conflict(MergeConflict {
            kind: MergeConflictKind::Content,
            path,
            resolved: true,
        });
    }

    /// Records a conflict, and returns whether the fork's version wins.
    pub(super) fn conflict(
        &mut self,
        strategy: MergeStrategy,
        kind: MergeConflictKind,
        path: String,
    ) -> bool {
        let decided = matches!(strategy, MergeStrategy::Ours | MergeStrategy::Theirs);
        // The fork cannot win a conflict of file types or of names. Only keeping the target
        // resolves those.
        let decidable = match kind {
            MergeConflictKind::Kind | MergeConflictKind::Renamed => strategy == MergeStrategy::Ours,
            _ => decided,
        };
        self.add_conflict(MergeConflict {
            kind,
            path,
            resolved: decidable,
        });
        decidable && strategy == MergeStrategy::Theirs
    }
}

impl Planner<'_, '_> {
    /// Returns the path in the target and the inode of each addition that the origin has removed, and takes
    /// out those in which the fork does not win.
    async fn take_removed_entries(
        &self,
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<(String, u64)>> {
        let (mut found, mut lost) = (Vec::new(), HashSet::new());
        if !self.sides.kept.has_removals() {
            return Ok(found);
        }
        for change in changes.iter() {
            let ino = change.stat().ino.0;
            if change.kind == TreeChangeKind::Added && self.sides.was_removed(ino).await? {
                let path = self.path_by_name(&change.path);
                if self.strategy_at(&path) != MergeStrategy::Theirs && !self.is_needed_object(&path)
                {
                    lost.insert(change.path.clone());
                }
                found.push((path, ino));
            }
        }
        changes.retain(|it| it.kind != TreeChangeKind::Added || !lost.contains(&it.path));
        Ok(found)
    }
}
