//! Merges the attributes, custom metadata and tags of a file when a fork is merged.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::Result;

use super::change::{Planner, TargetEntry};
use super::descriptions;
use super::in_place::InPlaceAction;
use super::{MergeChangeKind, MergeConflictKind};
use crate::records::InodeRecord;
use crate::types::SetAttributes;
use crate::types::objects::DESCRIPTION_KEY;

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
            if own != before
                && key == DESCRIPTION_KEY
                && let Some(merged) = self.merge_description([before, theirs, own], ours)?
            {
                if own != Some(&merged) {
                    set.push((key.clone(), Some(merged)));
                }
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

    /// Returns the S3 description for the content that was just planned, or `None` for a conflict.
    fn merge_description(
        &self,
        sides: [Option<&Bytes>; 3],
        ours: &TargetEntry,
    ) -> Result<Option<Bytes>> {
        let conflicts = self.plan.conflicts.iter().rev();
        let mut conflicts = conflicts.take_while(|it| it.path == ours.path);
        let changes = self.plan.changes.iter().rev();
        let mut changes = changes.take_while(|it| it.path == ours.path);
        // If one side's content wins a conflict, its description must win too.
        if conflicts.any(|it| it.kind.concerns_content())
            && !changes
                .any(|it| matches!(it.kind, MergeChangeKind::Merged | MergeChangeKind::Marked))
        {
            return Ok(None);
        }
        let mut etag = ours.record.content_etag()?;
        let planned = self.plan.in_place_changes.iter().rev();
        for change in planned.take_while(|it| it.path == ours.path) {
            if let InPlaceAction::Write { content, .. } = &change.act {
                etag = Some(content.etag);
                break;
            }
        }
        let hash = etag.map(|it| it.to_string()).unwrap_or_default();
        Ok(descriptions::merge(sides, &hash))
    }
}
