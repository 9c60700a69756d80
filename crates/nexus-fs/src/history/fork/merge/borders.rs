//! Finds the changes of a fork that belong in another zone than the target's. They would look like changes
//! to removed files, which a merge may drop.

use nexus_kernel::{Error, Result};

use super::pending::is_silent;
use super::places::name_in_fork;
use super::sides::Sides;
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::history::fork::mounts::SplitOff;
use crate::records::{self, Ended, InodeRecord};
use crate::{keys, path};

/// Where an entry of the fork belongs in the target.
struct Destination {
    path: String,
    /// If its counterpart has left with a split, whether that is the split directory itself.
    left_as_top: Option<bool>,
}

#[nexus_macros::declare_send]
impl Sides<'_> {
    /// Refuses changes to the directories of the target that became zones after the fork was made.
    pub(super) async fn check_not_split_off(&self, changes: &[TreeChange]) -> Result<()> {
        let points = self.view.mounts_in(&[self.top_of_target()]).await?;
        if points.is_empty() {
            return Ok(());
        }
        let borders: Vec<String> = points.into_iter().map(|it| it.0).collect();
        let mut split = SplitOff::of(self.view);
        match self.first_behind(changes, &borders, &mut split).await? {
            Some(path) => Err(Error::conflict(
                "the fork has changes in a directory that became a zone after the fork was made, so \
                 nothing was merged; list the changes with `nexus diff`, and copy them with `nexus cp`",
            )
            .with("path", path)),
            None => Ok(()),
        }
    }

    /// Returns whether the counterpart of an entry of the fork's base has moved to another zone.
    pub(super) async fn has_left_zone(&self, ino: u64) -> Result<bool> {
        let Some(ours) = self.counterpart(ino).await? else {
            return Ok(false);
        };
        let history = keys::inode_history_of(ours);
        let Some(row) = self.session.zone.last_row(history).await? else {
            return Ok(false);
        };
        let last: Ended = records::decode(row.value.bytes)?;
        let last: InodeRecord = records::decode(last.into_known())?;
        Ok(last.moved_to.is_some_and(|it| it.of == ours))
    }
}

impl Sides<'_> {
    /// Returns the path of a change that belongs in one of the target's directories `borders`.
    pub(super) async fn first_behind(
        &self,
        changes: &[TreeChange],
        borders: &[String],
        split: &mut SplitOff<'_>,
    ) -> Result<Option<String>> {
        for change in changes {
            self.session.caller.check_may_continue()?;
            if is_silent(change) {
                continue;
            }
            let only_moves = change.kind == TreeChangeKind::Renamed && !change.is_modified();
            let old_path = change.old_path.as_ref().unwrap_or(&change.path);
            for (is_old, path) in [(true, old_path), (false, &change.path)] {
                let stat = if is_old { &change.old } else { &change.new };
                let Some(stat) = stat else { continue };
                let to = self.destination(path, stat.ino.0, is_old, split).await?;
                let is_inside = borders.iter().any(|it| path::is_within(&to.path, it));
                // A mount point moves in place of its directory, and holds its name against a new entry.
                let is_about_name = (only_moves || change.old.is_none())
                    && to.left_as_top != Some(false)
                    && borders.contains(&to.path);
                if (is_inside || to.left_as_top.is_some()) && !is_about_name {
                    return Ok(Some(change.path.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Follows an old entry, or a new name, up to the nearest entry whose counterpart is in the target.
    async fn destination(
        &self,
        path: &str,
        ino: u64,
        is_old: bool,
        split: &mut SplitOff<'_>,
    ) -> Result<Destination> {
        let fork = if is_old {
            self.before_of(ino)
        } else {
            self.theirs()
        };
        let (mut here, mut rest, mut left_as_top) = (ino, String::new(), None);
        let above = loop {
            if (is_old || here != ino)
                && self.base_with(here).await?.is_some()
                && let Some(ours) = self.counterpart(here).await?
            {
                if let Some((found, _)) = self.view.path_within(ours, self.target.ino).await? {
                    break found;
                }
                if let Some((top, _)) = split.find(ours).await? {
                    left_as_top.get_or_insert(top == ours && here == ino);
                }
            }
            // The path tells which name of a hard link is meant.
            let hint = if here == ino { path } else { "/" };
            match name_in_fork(self, &fork, hint, here).await? {
                Some((parent, name)) if here != self.root() => {
                    (here, rest) = (parent, format!("/{name}{rest}"));
                }
                _ => break self.target.path.clone(),
            }
        };
        let path = [above.trim_end_matches('/'), &rest].concat();
        Ok(Destination { path, left_as_top })
    }
}
