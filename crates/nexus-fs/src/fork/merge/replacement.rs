//! Plans the merge of a file that the fork has replaced with a new one, as editors do when they
//! save, while the old file lives on under another name: a hard link or a backup.

use nexus_kernel::Result;

use super::MergeChangeKind;
use super::apply::{Addition, Destination};
use super::change::{Planner, TargetEntry};
use super::in_place::InPlaceAction;
use super::new_entry::NewEntry;
use super::places::Location;
use crate::types::{FileKind, Stat};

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

    /// If a new file takes the name of one that moves to a backup name, creates it with the changes
    /// that the target has made to the old file. Returns whether it did so.
    pub(super) async fn replace_backed_up(
        &mut self,
        path: &str,
        new: &Stat,
        at: &Location,
    ) -> Result<bool> {
        let backed_up = at
            .occupant()
            .and_then(|path| self.plan.backed_up.remove(&path));
        let Some((old, ours)) = backed_up else {
            return Ok(false);
        };
        if [old.kind, new.kind, ours.record.file_kind()] != [FileKind::File; 3]
            || !self.is_changed(&old, &ours).await?
            || !self.plan.taken.take(at)
        {
            return Ok(false);
        }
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
