//! Describes the conflicts in which an update keeps the fork's side, so that later merges
//! [find them](super::super::kept).

use std::collections::{BTreeMap, HashMap};

use nexus_kernel::Result;

use super::super::MergeConflictKind;
use super::super::kept::STAND_IN;
use super::super::sides::Sides;
use super::Merged;
use super::rebase::Rebase;
use crate::forks::epochs::ConflictRecord;
use crate::resolve::resolve;

pub(super) async fn to_keep(
    sides: &Sides<'_>,
    merged: &Merged,
    rebase: &Rebase<'_, '_>,
) -> Result<Vec<ConflictRecord>> {
    let old_of = old_inodes(merged);
    let (origin, mut kept, mut removed) = (sides.origin(), BTreeMap::new(), rebase.restored());
    for (number, conflict) in merged.conflicts.iter().enumerate() {
        let cause = merged.causes.of_conflicts.get(&number).copied();
        if conflict.kind == MergeConflictKind::Removed {
            removed.extend(cause);
            continue;
        }
        let place = Box::pin(resolve(&origin, &conflict.path, false)).await?;
        let mut record = ConflictRecord {
            ino: rebase.shown(place.found()?.ino)?,
            kind: conflict.kind.code(),
            ..ConflictRecord::default()
        };
        let old = cause.and_then(|cause| old_of.get(&cause).copied());
        if let Some(old) = old.filter(|_| conflict.kind.concerns_content()) {
            (record.base, record.base_ino) = ancestor(sides, old).await?;
        }
        kept.insert((record.ino, record.kind), record);
    }
    for ino in removed {
        let Some(inode) = sides.theirs().inode(ino).await? else {
            continue;
        };
        let record = ConflictRecord {
            ino: rebase.next_number(ino),
            kind: MergeConflictKind::Removed.code(),
            parent: rebase.next_number(inode.record.parent),
            name: inode.record.name.clone(),
            ..ConflictRecord::default()
        };
        kept.insert((record.ino, record.kind), record);
    }
    Ok(kept.into_values().collect())
}

/// Describes the files of the fork that take the place of an inode from which no save in the fork leads to them.
pub(super) fn stand_ins(
    sides: &Sides<'_>,
    merged: &Merged,
    rebase: &Rebase<'_, '_>,
) -> Vec<ConflictRecord> {
    let old_of = old_inodes(merged);
    let mut files = rebase.replaced_files();
    files.retain(|(ino, own)| old_of.get(own) != Some(ino) || sides.kept.stand_in(*ino).is_some());
    let records = files.into_iter().map(|(ino, own)| ConflictRecord {
        ino,
        kind: STAND_IN,
        base_ino: own,
        ..ConflictRecord::default()
    });
    records.collect()
}

/// Returns the inode that each changed entry had in the base.
fn old_inodes(merged: &Merged) -> HashMap<u64, u64> {
    let changes = merged.changes.iter();
    changes
        .filter_map(|it| Some((it.stat().ino.0, it.old.as_ref()?.ino.0)))
        .collect()
}

/// Returns a revision and an inode that have the last content which both sides had, or zeros. An inherited
/// content is followed to its row, so that one pin preserves it.
async fn ancestor(sides: &Sides<'_>, mut ino: u64) -> Result<(u64, u64)> {
    if let Some(kept) = sides.kept_content(ino) {
        return Ok((kept.base, kept.base_ino));
    }
    let mut view = sides.before_of(ino);
    let Some(inode) = view.inode(ino).await? else {
        return Ok((0, 0));
    };
    while let Some(part) = view.part(ino).await? {
        let origin = view.as_of(view.epoch(&part).await?.base);
        let source = origin.inode(part.source_of(ino)).await?;
        if source.is_none_or(|it| it.record.etag != inode.record.etag) {
            break;
        }
        (view, ino) = (origin, part.source_of(ino));
    }
    Ok((view.at.unwrap_or(sides.merged).0, ino))
}
