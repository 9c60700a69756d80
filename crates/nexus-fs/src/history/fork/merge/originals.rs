//! Finds the originals of a fork's directories, and whether they are restricted.

use std::collections::HashMap;

use nexus_kernel::Result;

use super::places::name_in_fork;
use super::sides::Sides;
use crate::history::diff_tree::TreeChange;
use crate::types::Stat;

/// Returns whether a run fork applies a restriction of one of these inodes, or of their originals.
pub(super) async fn restricts(sides: &Sides<'_>, mut inodes: Vec<u64>) -> Result<bool> {
    let (view, mut next) = (sides.view, 0);
    if !sides.part.record.is_run_fork() || !view.tree.authorizer.guards_run_forks() {
        return Ok(false);
    }
    while let Some(ino) = inodes.get(next).copied() {
        let part = view.part(ino).await?;
        inodes.extend(part.map(|part| part.source_of(ino)));
        next += 1;
    }
    view.tree.authorizer.restricts(&inodes)
}

/// Finds what the directories of a fork stand for in the target.
#[derive(Default)]
pub(super) struct Originals {
    /// The inode of the base that each inode of the fork has replaced.
    replaced: HashMap<u64, u64>,
    /// The counterpart of each directory, and whether it is restricted.
    known: HashMap<u64, (u64, bool)>,
}

impl Originals {
    pub(super) fn of(changes: &[TreeChange]) -> Self {
        let pairs = changes
            .iter()
            .filter_map(|it| Some((it.new.as_ref()?.ino.0, it.old.as_ref()?.ino.0)));
        Self {
            replaced: pairs.collect(),
            known: HashMap::new(),
        }
    }

    /// Returns the counterparts of the directories around an entry, innermost first, and whether each is
    /// restricted. A directory without a counterpart stands for itself.
    pub(super) async fn around(
        &mut self,
        sides: &Sides<'_>,
        path: &str,
        new: &Stat,
    ) -> Result<Vec<(u64, bool)>> {
        let (fork, mut found) = (sides.theirs(), Vec::new());
        let mut next = Some(new.ino.0);
        if !new.is_dir() {
            let name = name_in_fork(sides, &fork, path, new.ino.0).await?;
            next = name.map(|it| it.0);
        }
        while let Some(here) = next.filter(|it| *it != sides.root()) {
            let known = match self.known.get(&here).copied() {
                Some(known) => known,
                None => self.look_up(sides, here).await?,
            };
            found.push(known);
            next = fork.inode(here).await?.map(|it| it.record.parent);
        }
        Ok(found)
    }

    async fn look_up(&mut self, sides: &Sides<'_>, ino: u64) -> Result<(u64, bool)> {
        let old = self.replaced.get(&ino).copied().unwrap_or(ino);
        let ours = sides.counterpart(old).await?;
        let is_restricted = sides.view.tree.authorizer.restricts(ours.as_slice())?
            || restricts(sides, vec![old]).await?;
        let found = (ours.unwrap_or(ino), is_restricted);
        self.known.insert(ino, found);
        Ok(found)
    }
}
