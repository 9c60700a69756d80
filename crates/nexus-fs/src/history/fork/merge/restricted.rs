//! Keeps a merge from taking changes out of the restricted directory in which the fork made them.
//!
//! Roles belong to inodes, so a directory that is created again, by the merge or by anyone else, has none.
//! Such a change is a conflict that the fork cannot win, and that only the directory's readers may see.

use nexus_kernel::Result;

use super::MergeConflictKind;
use super::change::Planner;
use super::places::path_in_target;
use super::plan::Restricted;
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::history::fork::mounts::SplitOff;
use crate::types::Stat;

impl Planner<'_, '_> {
    /// Takes out the changes in restricted directories that the target no longer has.
    pub(super) async fn take_restricted(
        &mut self,
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<Restricted>> {
        let mut found = Vec::new();
        for change in std::mem::take(changes) {
            self.tx.caller.check_may_continue()?;
            match self.without_restriction(&change).await? {
                Some(restricted) => found.push(restricted),
                None => changes.push(change),
            }
        }
        Ok(found)
    }

    async fn without_restriction(&mut self, change: &TreeChange) -> Result<Option<Restricted>> {
        let Some(new) = &change.new else {
            return Ok(None);
        };
        let around = self.originals.around(self.sides, &change.path, new).await?;
        let Some(innermost) = around.iter().position(|it| it.1) else {
            return Ok(None);
        };
        // A change follows its file or its directory to wherever the target has moved that.
        let mut followed: Vec<u64> = around[..=innermost].iter().map(|it| it.0).collect();
        if let Some(old) = &change.old
            && change.kind == TreeChangeKind::Modified
            && old.links == 1
        {
            followed.extend(self.sides.counterpart(old.ino.0).await?);
        }
        for ino in followed {
            if path_in_target(self.tx, self.sides, ino).await?.is_some() {
                return Ok(None);
            }
        }
        // A directory that has become a zone took its roles along, and its mount point moves in its place.
        let mut split = SplitOff::of(self.sides.view);
        if split.find(around[innermost].0).await?.is_some() {
            return Ok(None);
        }
        Ok(Some(self.restricted(&change.path, new, &around)))
    }

    /// Reports a conflict, and returns `true`, if the path that an entry has in the fork does not lead
    /// through its restricted directories in the target.
    pub(super) async fn misses_restriction(&mut self, path: &str, new: &Stat) -> Result<bool> {
        let around = self.originals.around(self.sides, path, new).await?;
        let target = self.path_by_name(path);
        let chain = self.tx.resolve(&target, false).await?.chain.to_vec();
        if around.iter().all(|it| !it.1 || chain.contains(&it.0)) {
            return Ok(false);
        }
        let restricted = self.restricted(path, new, &around);
        self.refuse_restricted(restricted);
        Ok(true)
    }

    fn restricted(&self, path: &str, new: &Stat, around: &[(u64, bool)]) -> Restricted {
        let mut chain = self.sides.target.chain.clone();
        chain.extend(around.iter().rev().map(|it| it.0));
        Restricted {
            cause: new.ino.0,
            path: self.path_by_name(path),
            chain,
        }
    }

    pub(super) fn refuse_restricted(&mut self, restricted: Restricted) {
        let path = restricted.path.clone();
        self.conflict_for_target(MergeConflictKind::Removed, path, restricted.cause);
        self.plan.restricted.push(restricted);
    }
}
