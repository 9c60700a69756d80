//! Keeps an update from showing restricted entries in a run fork. The roles on a path in such a fork are those
//! on the originals of its inodes, so what arrives must stay below the inodes that restrict it.

use nexus_kernel::{Error, Result};

use super::super::originals::restricts;
use super::super::sides::Sides;
use crate::tx::Tx;
use crate::types::Ino;

/// Refuses a merge that takes an entry out of a restricted directory, if the origin may have added to it.
pub(super) async fn check_moves(trial: &Tx<'_>, sides: &Sides<'_>) -> Result<()> {
    if !sides.part.record.is_run_fork() {
        return Ok(());
    }
    let origin = sides.origin();
    for ino in trial.changed_inodes() {
        let Some([Some(before), Some(after)]) = trial.inode_states(ino) else {
            continue;
        };
        if before.parent == after.parent {
            continue;
        }
        let stored = origin.inode(ino).await?;
        if !before.is_dir() && stored.is_some_and(|it| it.revision <= sides.epoch.base) {
            continue;
        }
        let Some((_, mut left)) = origin.path_of(before.parent).await? else {
            continue;
        };
        let mut above = Some(after.parent);
        while let Some(here) = above {
            left.retain(|it| *it != here);
            above = match trial.loaded_inode(here) {
                _ if here == Ino::ROOT.0 => None,
                Some(record) => Some(record.parent),
                None => origin.inode(here).await?.map(|it| it.record.parent),
            };
        }
        if restricts(sides, left).await? {
            return Err(Error::conflict(
                "nothing was updated, because the fork has moved an entry out of a restricted directory; \
                 merge that change, or move the entry back",
            ));
        }
    }
    Ok(())
}
