//! Turns the deletion of a tree into deletions of its entries, where the tree cannot simply be
//! [attached again](super::rebuild): only a part is wanted or missing, or its place is taken.
//!
//! The entries lose their rows when the tree is purged. Those commits then count as selected, and each
//! entry returns like a file that was deleted by itself.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::collect::Collector;
use super::limits::Extent;
use super::rows::past_namings;
use super::selection::{Act, Touch};
use crate::history::fork::is_forked;
use crate::types::At;
use crate::view::{Child, View};
use crate::{keys, path};

/// The number of names read at a time.
const PAGE: usize = 1_000;

/// How an entry of a deleted tree got its name.
#[derive(PartialEq)]
enum Origin {
    /// It was in its directory when a selected operation created that or brought it back.
    WithDirectory,
    Selected,
    Foreign,
}

/// What the selected operations put in the tree.
struct Made {
    /// The inodes whose first selected change wrote them, each with its revision. For a directory, that
    /// change created it or brought it back.
    by: HashMap<u64, Revision>,
    /// Every changed inode, and its directory.
    touched: HashSet<u64>,
}

impl Made {
    fn of(touches: &[Touch]) -> Self {
        let mut touched = HashSet::new();
        let first = touches
            .iter()
            .filter(|it| touched.insert(it.ino) && it.act == Act::Write);
        let by = first.map(|it| (it.ino, it.revision)).collect();
        touched.extend(touches.iter().map(|it| it.parent));
        Self { by, touched }
    }
}

impl Collector<'_> {
    pub(super) async fn split_trees(&mut self) -> Result<()> {
        let now = self.session.view(At::Latest).await?;
        let touches = self.selection.touches.iter().enumerate();
        let trees = Vec::from_iter(
            touches
                .filter(|(_, it)| it.act == Act::DeleteTree)
                .map(|(at, _)| at),
        );
        if trees.is_empty() && self.around.is_empty() {
            return Ok(());
        }
        let made = Made::of(&self.selection.touches);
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
            let is_made = made.by.contains_key(&top.ino);
            let splits = match self.extent {
                Extent::Job => true,
                // A directory of ours does not return, but what others had put in it does.
                Extent::Commit(parents) => {
                    is_made || parents.contains(&top.ino) || now.path_of(top.ino).await?.is_some()
                }
            };
            if splits {
                self.split(now, &top, is_made.then_some(&made)).await?;
                self.selection.touches[at] = top;
            }
        }
        for top in std::mem::take(&mut self.around) {
            self.selection.partial.insert(top.revision);
            if has_contents(now, &top).await? {
                self.split(now, &top, None).await?;
            }
        }
        Ok(())
    }

    /// Selects the deletion of a tree's entries. If the tree is ours, `made` is given, and only the
    /// foreign entries are selected.
    async fn split(&mut self, now: View<'_>, top: &Touch, made: Option<&Made>) -> Result<()> {
        let (scope, then) = (&self.request.scope, now.as_of(top.revision));
        let is_touched = |ino: &u64| made.is_some_and(|it| it.touched.contains(ino));
        self.selection
            .brought
            .extend(Some(top.ino).filter(is_touched));
        self.session.await_purge(top.ino).await?;
        self.note_purge(now, keys::inode_history_after(top.ino, top.revision))
            .await?;
        let mut stack = vec![(top.ino, top.path.to_string(), None)];
        while let Some((directory, above, came_with)) = stack.pop() {
            let appeared = came_with.or_else(|| made?.by.get(&directory).copied());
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
                    let origin = match made {
                        Some(_) => {
                            self.origin(now, top, (directory, &name), dentry.ino, appeared)
                                .await?
                        }
                        None => Origin::Foreign,
                    };
                    if origin == Origin::WithDirectory && is_touched(&dentry.ino) {
                        self.selection.brought.insert(dentry.ino);
                    }
                    let history = keys::dentry_history_after(directory, &name, top.revision);
                    if root.is_some()
                        && self.note_purge(now, history).await?
                        && origin == Origin::Foreign
                    {
                        self.push(Touch::new(
                            top.revision,
                            dentry.ino,
                            (directory, &path),
                            Act::Delete,
                        ))?;
                    }
                    if dentry.is_dir() && (root.is_some() || scope.lies_below(&path)) {
                        let came_with = appeared.filter(|_| origin == Origin::WithDirectory);
                        stack.push((dentry.ino, path, came_with));
                    }
                }
            }
        }
        Ok(())
    }

    /// Finds the origin of a purged entry, whose directory may have `appeared` by a selected operation.
    /// The last write to the name does not show it, because an undo writes a name again to bring it back.
    async fn origin(
        &self,
        now: View<'_>,
        top: &Touch,
        (directory, name): (u64, &str),
        ino: u64,
        appeared: Option<Revision>,
    ) -> Result<Origin> {
        let operations = &self.selection.operations;
        let first = operations.first().copied().unwrap_or(top.revision);
        let history = keys::dentry_history_after(directory, name, first);
        let mut states = past_namings(now, history, ino).await?;
        states.retain(|it| it.since <= top.revision);
        let was_there = |at| states.iter().any(|it| it.since <= at && it.end > Some(at));
        Ok(if appeared.is_some_and(was_there) {
            Origin::WithDirectory
        } else if states.iter().any(|it| operations.contains(&it.since)) {
            Origin::Selected
        } else {
            Origin::Foreign
        })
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
