//! Describes the conflicts in which an update keeps the fork's side, so that later merges
//! [find them](super::super::kept).

use std::collections::{BTreeMap, HashMap};

use nexus_kernel::Result;

use super::super::MergeConflictKind;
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
    let changes = merged.changes.iter();
    let old_of: HashMap<u64, u64> = changes
        .filter_map(|it| Some((it.stat().ino.0, it.old.as_ref()?.ino.0)))
        .collect();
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
