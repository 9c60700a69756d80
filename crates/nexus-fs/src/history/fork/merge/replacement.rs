//! Plans the merge of a file that either side has replaced with a new inode, as editors do when they
//! save. The old inode may live on under another name: a hard link or a backup.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Result, Revision};

use super::apply::{Addition, Destination};
use super::change::{Planner, TargetEntry};
use super::in_place::InPlaceAction;
use super::new_entry::NewEntry;
use super::places::{Location, path_in_target};
use super::plan::MovedEntry;
use super::sides::Sides;
use super::{MergeChangeKind, MergeConflictKind};
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::history::identity::{Identity, Verdict};
use crate::types::{FileKind, Stat};

impl Sides<'_> {
    /// Returns the inode that has replaced `ino` by saves, and whether it is surely the same file.
    async fn saved_as(&self, ino: u64, since: Revision) -> Result<Option<(u64, bool)>> {
        let saves = Identity::new(self.session)
            .successors(ino, [since, self.merged])
            .await?;
        let is_sure = saves.iter().all(|save| save.verdict == Verdict::Same);
        Ok(saves
            .last()
            .filter(|last| last.new != ino)
            .map(|last| (last.new, is_sure)))
    }

    /// Works like `saved_as` for an inode of the fork's base, in whose place an update may have left another.
    async fn saved_in_fork(&self, old: u64) -> Result<Option<(u64, bool)>> {
        match self.kept.stand_in(old) {
            Some(own) => self.saved_as(own, self.epoch.since).await,
            None => self.saved_as(old, self.history.base_of(old)).await,
        }
    }

    /// Returns the other inode that is surely the file `old` of the fork's base now.
    async fn present_inode(&self, old: u64) -> Result<Option<u64>> {
        Ok(match self.saved_in_fork(old).await? {
            Some((new, true)) => Some(new),
            _ => self.kept.stand_in(old),
        })
    }

    /// Splits a change into a removal and an addition if it joins two different files by their name, and an
    /// update has given one of them another inode.
    async fn split_by_stand_ins(&self, changes: Vec<TreeChange>) -> Result<Vec<TreeChange>> {
        let present = changes.iter().filter_map(|it| it.new.as_ref());
        let present: HashSet<u64> = present.map(|it| it.ino.0).collect();
        let mut moved = HashSet::new();
        for change in &changes {
            if let Some(old) = &change.old
                && self.kept.stand_in(old.ino.0).is_some()
                && let Some(new) = self.present_inode(old.ino.0).await?
                && new != change.stat().ino.0
                && present.contains(&new)
            {
                moved.extend([old.ino.0, new]);
            }
        }
        let mut split = Vec::with_capacity(changes.len());
        for mut change in changes {
            if change.kind == TreeChangeKind::Modified
                && let (Some(old), Some(new)) = (&change.old, &change.new)
                && old.ino != new.ino
                && (moved.contains(&old.ino.0) || moved.contains(&new.ino.0))
            {
                (change.content, change.attributes, change.metadata) = (false, false, false);
                let mut removal = change.clone();
                removal.path = removal.old_path.take().unwrap_or(removal.path);
                (removal.kind, removal.new) = (TreeChangeKind::Removed, None);
                (change.kind, change.old, change.old_path) = (TreeChangeKind::Added, None, None);
                split.push(removal);
            }
            split.push(change);
        }
        Ok(split)
    }

    /// Turns the removal and the addition of a file that the fork both moved and saved into one move.
    pub(super) async fn pair_saves(&self, changes: Vec<TreeChange>) -> Result<Vec<TreeChange>> {
        let mut changes = Box::pin(self.split_by_stand_ins(changes)).await?;
        let is_plain =
            |it: &&Stat| it.kind == FileKind::File && it.links == 1 && it.special.is_none();
        let mut removed = HashMap::new();
        for change in changes
            .iter()
            .filter(|it| it.kind == TreeChangeKind::Removed)
        {
            if let Some(old) = change.old.as_ref().filter(is_plain)
                && let Some(new) = self.present_inode(old.ino.0).await?
            {
                removed.insert(new, (change.path.clone(), old.clone()));
            }
        }
        let mut paired = HashSet::new();
        for change in changes
            .iter_mut()
            .filter(|it| it.kind == TreeChangeKind::Added)
        {
            let new = change.new.as_ref().filter(is_plain);
            if let Some((path, old)) = new.and_then(|new| removed.remove(&new.ino.0)) {
                paired.insert(path.clone());
                (change.kind, change.content) = (TreeChangeKind::Renamed, true);
                (change.old_path, change.old) = (Some(path), Some(old));
            }
        }
        changes.retain(|it| it.kind != TreeChangeKind::Removed || !paired.contains(&it.path));
        Ok(changes)
    }
}

impl Planner<'_, '_> {
    /// Gives one name of a hard-linked file a new inode, so that its other names are unaffected.
    pub(super) async fn replace_link(
        &mut self,
        change: (&str, &Stat, &Stat),
        ours: &TargetEntry,
    ) -> Result<()> {
        let made = self.merged_copy(change, ours).await?;
        self.plan
            .does(ours.path.clone(), InPlaceAction::Replace(Box::new(made)));
        Ok(())
    }

    /// Returns the file that the target has saved in place of `ino`, which is now at `backup` if it
    /// still exists. If either could be the file, the fork's change is a conflict.
    pub(super) async fn saved_in_target(
        &mut self,
        ino: u64,
        backup: Option<&str>,
    ) -> Result<Option<(String, u64)>> {
        let Some((new, is_sure)) = self.sides.saved_as(ino, self.sides.epoch.base).await? else {
            return Ok(None);
        };
        let Some(path) = path_in_target(self.tx, self.sides, new).await? else {
            return Ok(None);
        };
        let is_same = !self.sides.is_counterpart(&path, new).await?
            && (is_sure
                || backup.is_some() && self.conflict(MergeConflictKind::Content, path.clone()));
        self.plan
            .backups
            .extend(backup.filter(|_| is_same).map(str::to_owned));
        Ok(is_same.then_some((path, new)))
    }

    /// If a new file takes the name of one that becomes its backup, creates it with the changes
    /// that the target has made to the old file. Returns whether it did so.
    pub(super) async fn replace_backed_up(
        &mut self,
        path: &str,
        new: &Stat,
        at: &Location,
    ) -> Result<bool> {
        let moved = at.occupant().and_then(|path| self.plan.moved.remove(&path));
        let Some(MovedEntry { old, ours, to }) = moved else {
            return Ok(false);
        };
        if ours.record.file_kind() != FileKind::File
            || ours.record.special != 0
            || new.special.is_some()
            || !self.is_changed(&old, &ours).await?
        {
            return Ok(false);
        }
        let saved = self.sides.saved_in_fork(old.ino.0).await?;
        let Some((_, is_sure)) = saved.filter(|(ino, _)| *ino == new.ino.0) else {
            return Ok(false);
        };
        if !is_sure && self.conflict(MergeConflictKind::Content, at.path())
            || !self.plan.taken.take(at)
        {
            return Ok(false);
        }
        self.plan.backups.insert(to);
        self.plan.concerns(ours.ino);
        let made = self.merged_copy((path, &old, new), &ours).await?;
        let at = Destination::Location(at.clone());
        self.plan.additions.push(Addition { at, made });
        Ok(true)
    }

    /// Returns a copy of the target's file into which the fork's changes are merged.
    async fn merged_copy(
        &mut self,
        change: (&str, &Stat, &Stat),
        ours: &TargetEntry,
    ) -> Result<NewEntry> {
        let mut copy = NewEntry::of(self.tx.view(), &ours.path, ours.ino, &ours.record).await?;
        copy.origin = change.2.ino.0;
        let (planned, noted) = (self.plan.in_place_changes.len(), self.plan.changes.len());
        self.merge_in_place(change, ours).await?;
        for change in self.plan.in_place_changes.drain(planned..) {
            change.apply_to(&mut copy);
        }
        if self.plan.changes.len() == noted {
            self.plan.note(MergeChangeKind::Added, ours.path.clone());
        }
        Ok(copy)
    }
}
