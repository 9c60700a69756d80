//! Keeps an update from showing restricted entries in a fork. An ordinary fork needs restrictions of its own. The
//! roles on a path in a run fork are those on the originals of its inodes, so what arrives must stay below the
//! inodes that restrict it.

use nexus_kernel::{Error, Result};

use super::super::new_readers;
use super::super::originals::restricts;
use super::super::sides::Sides;
use crate::tx::Tx;
use crate::types::Ino;

/// Refuses an update if more people could read a restricted directory of the origin in the fork.
pub(super) async fn check_readers(tx: &Tx<'_>, sides: &Sides<'_>) -> Result<()> {
    let Some(origin) = tx.view().path_of(sides.target.ino).await? else {
        return Ok(());
    };
    let found = new_readers::of_restricted(tx, sides, origin, &sides.fork_path, |_| true).await?;
    found.first().map_or(Ok(()), |first| {
        let error = Error::conflict(
            "nothing was updated, because this directory is restricted in the origin, and more people could \
             read it in the fork; restrict it there too, or restrict the whole fork",
        );
        Err(error.with("path", &first.path))
    })
}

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
