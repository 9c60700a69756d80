//! Merges the attributes, custom metadata and tags of a file when a fork is merged.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::Result;

use super::change::{Planner, TargetEntry};
use super::in_place::InPlaceAction;
use super::{MergeChangeKind, MergeConflictKind};
use crate::records::InodeRecord;
use crate::types::SetAttributes;

impl Planner<'_, '_> {
    pub(super) fn merge_attributes(
        &mut self,
        old: u64,
        before: &InodeRecord,
        theirs: &InodeRecord,
        ours: &TargetEntry,
    ) {
        let all = |record: &InodeRecord| [record.mode, record.uid, record.gid];
        let three = all(before)
            .into_iter()
            .zip(all(theirs))
            .zip(all(&ours.record));
        let changes = three.map(|((before, theirs), ours)| {
            let changed = theirs != before && theirs != ours;
            (changed.then_some(theirs), changed && ours != before)
        });
        let changes: Vec<(Option<u32>, bool)> = changes.collect();
        if changes.iter().all(|(set, _)| set.is_none()) {
            return;
        }
        let conflicts = changes.iter().any(|(_, conflicts)| *conflicts)
            || self.sides.has_kept(old, MergeConflictKind::Attributes);
        if conflicts && !self.conflict(MergeConflictKind::Attributes, ours.path.clone()) {
            return;
        }
        let set = SetAttributes {
            mode: changes[0].0,
            uid: changes[1].0,
            gid: changes[2].0,
            ..SetAttributes::default()
        };
        self.plan
            .note(MergeChangeKind::Attributes, ours.path.clone());
        self.plan
            .does(ours.path.clone(), InPlaceAction::SetAttributes(set));
    }

    /// Merges each custom metadata value and each tag separately.
    pub(super) async fn merge_metadata(
        &mut self,
        old: Option<u64>,
        new: u64,
        ours: &TargetEntry,
    ) -> Result<()> {
        let before = match old {
            Some(old) => self.sides.before_of(old).metadata_of(old).await?,
            // Both sides created the file.
            None => BTreeMap::new(),
        };
        let theirs = self.sides.theirs().metadata_of(new).await?;
        if before == theirs {
            return Ok(());
        }
        let own = self.tx.view().metadata_of(ours.ino).await?;
        let keys: BTreeSet<&String> = before.keys().chain(theirs.keys()).collect();
        let mut set = Vec::new();
        let mut conflicts =
            old.is_some_and(|it| self.sides.has_kept(it, MergeConflictKind::Metadata));
        for key in keys {
            let (before, theirs, own) = (before.get(key), theirs.get(key), own.get(key));
            if theirs == before || theirs == own {
                continue;
            }
            conflicts |= own != before;
            set.push((key.clone(), theirs.cloned()));
        }
        if set.is_empty()
            || conflicts && !self.conflict(MergeConflictKind::Metadata, ours.path.clone())
        {
            return Ok(());
        }
        self.plan.note(MergeChangeKind::Metadata, ours.path.clone());
        self.plan
            .does(ours.path.clone(), InPlaceAction::SetMetadata(set));
        Ok(())
    }
}
