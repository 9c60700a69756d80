//! Turns the deletion of a tree into deletions of its entries, where the tree cannot simply be
//! [attached again](super::rebuild): only a part is wanted or missing, or its place is taken.
//!
//! The entries lose their rows when the tree is purged. Those commits then count as selected, and each
//! entry returns like a file that was deleted by itself.

use std::collections::HashSet;

use nexus_kernel::{Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::collect::Collector;
use super::limits::Extent;
use super::selection::{Act, Touch};
use crate::history::fork::is_forked;
use crate::types::At;
use crate::view::{Child, View};
use crate::{keys, path};

/// The number of names read at a time.
const PAGE: usize = 1_000;

impl Collector<'_> {
    pub(super) async fn split_trees(&mut self) -> Result<()> {
        let now = self.session.view(At::Latest).await?;
        let touches = self.selection.touches.iter().enumerate();
        let trees = Vec::from_iter(
            touches
                .filter(|(_, it)| it.act == Act::DeleteTree)
                .map(|(at, _)| at),
        );
        let tops =
            HashSet::<u64>::from_iter(trees.iter().map(|at| self.selection.touches[*at].ino));
        let (mut known, mut made) = (HashSet::new(), HashSet::new());
        for touch in self
            .selection
            .touches
            .iter()
            .filter(|it| tops.contains(&it.ino))
        {
            made.extend((known.insert(touch.ino) && touch.act == Act::Write).then_some(touch.ino));
        }
        for at in trees {
            let Touch {
                revision,
                ino,
                parent,
                path,
                ..
            } = &self.selection.touches[at];
            let top = Touch::new(*revision, *ino, (*parent, path), Act::Delete);
            if self.request.scope.root_of(&top.path).is_none() || !has_contents(now, &top).await? {
                continue;
            }
            let is_made = made.contains(&top.ino);
            let splits = match self.extent {
                Extent::Job => true,
                // A directory of ours does not return, but what others had put in it does.
                Extent::Commit(parents) => {
                    is_made || parents.contains(&top.ino) || now.path_of(top.ino).await?.is_some()
                }
            };
            if splits {
                self.split(now, &top, is_made).await?;
                self.selection.touches[at] = top;
            }
        }
        for top in std::mem::take(&mut self.around) {
            self.selection.partial.insert(top.revision);
            if has_contents(now, &top).await? {
                self.split(now, &top, false).await?;
            }
        }
        Ok(())
    }

    async fn split(&mut self, now: View<'_>, top: &Touch, only_foreign: bool) -> Result<()> {
        let (scope, then) = (&self.request.scope, now.as_of(top.revision));
        self.session.await_purge(top.ino).await?;
        self.note_purge(now, keys::inode_history_after(top.ino, top.revision))
            .await?;
        let mut stack = vec![(top.ino, top.path.to_string())];
        while let Some((directory, above)) = stack.pop() {
            let mut pages = then.child_pages(directory, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.session.caller.check_may_continue()?;
                for Child { name, dentry } in children {
                    let path = path::join(&above, &name);
                    let root = scope.root_of(&path);
                    if root.is_some() && !self.may_see(&path, dentry.ino, top.revision).await? {
                        self.hiding.extend(root);
                        self.selection.partial.insert(top.revision);
                        continue;
                    }
                    let since = match only_foreign {
                        true => then.dentry(directory, &name).await?.map(|(_, since)| since),
                        false => None,
                    };
                    let history = keys::dentry_history_after(directory, &name, top.revision);
                    if root.is_some()
                        && self.note_purge(now, history).await?
                        && since.is_none_or(|since| !self.selection.operations.contains(&since))
                    {
                        self.push(Touch::new(
                            top.revision,
                            dentry.ino,
                            (directory, &path),
                            Act::Delete,
                        ))?;
                    }
                    if dentry.is_dir() && (root.is_some() || scope.lies_below(&path)) {
                        stack.push((dentry.ino, path));
                    }
                }
            }
        }
        Ok(())
    }

    /// Selects the commit that ended the first state in a row's history, if that was a purge.
    async fn note_purge(&mut self, now: View<'_>, history: nexus_kernel::KeyRange) -> Result<bool> {
        let Some(row) = now.tree.first_row(history).await? else {
            return Ok(false);
        };
        let (end, purges) = (
            Revision(keys::last_number(&row.key)),
            &mut self.selection.purges,
        );
        Ok(
            purges.contains(&end)
                || now.get(&keys::log(end)).await?.is_none() && purges.insert(end),
        )
    }

    async fn may_see(&self, path: &str, ino: u64, when: Revision) -> Result<bool> {
        let caller = &self.session.caller;
        Ok(self.sees_all
            || is_permitted(
                caller
                    .permit_on_record(Action::Stat, (path, ino), when)
                    .await,
            )?)
    }
}

/// Returns whether a deleted directory had entries with rows of their own. An empty one is removed at
/// once, and those that a fork inherits are never purged.
async fn has_contents(now: View<'_>, top: &Touch) -> Result<bool> {
    Ok(!is_forked(top.ino) && now.as_of(top.revision).inode(top.ino).await?.is_some())
}
