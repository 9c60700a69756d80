//! Shows deleted trees as they would be after rebuilding, so that a dry run of an undo writes
//! nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Kind, Result, Revision};
use parking_lot::Mutex;

use super::rebuild::{check_lost, has_left, is_dir, past_inode};
use super::selection::DeletedTree;
use crate::cache::{CachedDentry, CachedInode};
use crate::history::identity::Name;
use crate::keys;
use crate::path::DEPTH_MAX;
use crate::session::Session;
use crate::types::At;
use crate::view::{Overlay, View};

/// The number of names read at a time.
const PAGE: usize = 1_000;

/// An overlay that shows partly purged trees as they were when they were deleted.
#[derive(Default)]
pub(crate) struct RebuildPreview {
    trees: Vec<DeletedTree>,
    /// For each tree, the files that could not be restored, by their paths relative to its root.
    pub(super) lost: Vec<(u64, Vec<String>)>,
    /// The additional names that existing files would get back.
    names: BTreeMap<u64, Vec<Name>>,
    /// Removed files that had hard links, as they would be recreated with the first of their names
    /// in the trees, each with the deletion revision of that tree.
    linked: BTreeMap<u64, (CachedInode, Revision)>,
    /// Directories of the trees that now exist elsewhere.
    left: BTreeSet<u64>,
    /// A cache that maps each directory to the deletion revision of the tree that contains it, if
    /// any.
    known: Mutex<HashMap<u64, Option<Revision>>>,
}

impl RebuildPreview {
    /// Returns the past view in which a directory is shown, if it is in one of the trees.
    pub(super) async fn then<'v>(&self, view: View<'v>, dir: u64) -> Result<Option<View<'v>>> {
        let revision = self.shown_as_of(view, dir).await?;
        Ok(revision.map(|revision| view.as_of(revision)))
    }

    async fn look_for(&self, view: View<'_>, dir: u64) -> Result<Option<Revision>> {
        for tree in &self.trees {
            let then = view.as_of(tree.revision);
            let mut here = dir;
            for _ in 0..DEPTH_MAX {
                if here == tree.top {
                    return Ok(Some(tree.revision));
                }
                let inode = known_inode(then, here).await?;
                let Some(inode) = inode.filter(|inode| inode.record.is_dir()) else {
                    break;
                };
                // A directory that was deleted earlier names its parent until it is purged.
                let name = Box::pin(then.dentry(inode.record.parent, &inode.record.name)).await?;
                if self.left.contains(&here) || name.is_none_or(|(dentry, _)| dentry.ino != here) {
                    break;
                }
                here = inode.record.parent;
            }
        }
        Ok(None)
    }
}

#[async_trait]
impl Overlay for RebuildPreview {
    async fn dentry(&self, view: View<'_>, parent: u64, name: &str) -> Result<CachedDentry> {
        match self.then(view, parent).await? {
            Some(then) => {
                let found = then.dentry(parent, name).await?;
                Ok(found.filter(|(dentry, _)| !self.left.contains(&dentry.ino)))
            }
            None => Ok(None),
        }
    }

    async fn inode(
        &self,
        view: View<'_>,
        ino: u64,
    ) -> Result<Option<(Arc<CachedInode>, Revision)>> {
        if let Some((inode, then)) = self.linked.get(&ino) {
            let (mut record, revision) = (inode.record.clone(), inode.revision);
            record.links = 1 + self.names_of(ino).len() as u32;
            return Ok(Some((Arc::new(CachedInode { record, revision }), *then)));
        }
        for tree in &self.trees {
            let then = view.as_of(tree.revision);
            let Some(inode) = known_inode(then, ino).await? else {
                continue;
            };
            let is_there = match inode.record.is_dir() {
                true => self.then(view, ino).await?,
                false => self.then(view, inode.record.parent).await?,
            };
            if is_there.is_some() {
                return Ok(Some((inode, tree.revision)));
            }
        }
        Ok(None)
    }

    fn names_of(&self, ino: u64) -> &[Name] {
        self.names.get(&ino).map_or(&[], Vec::as_slice)
    }

    async fn shown_as_of(&self, view: View<'_>, dir: u64) -> Result<Option<Revision>> {
        let known = self.known.lock().get(&dir).copied();
        let found = match known {
            Some(known) => known,
            None => self.look_for(view, dir).await?,
        };
        self.known.lock().insert(dir, found);
        Ok(found)
    }
}

/// Returns an inode in a past view, or `None` if it did not exist or has been collected.
async fn known_inode(then: View<'_>, ino: u64) -> Result<Option<Arc<CachedInode>>> {
    match Box::pin(then.inode(ino)).await {
        Err(error) if error.kind() == Kind::NotFound => {
            let at = then.at.unwrap_or_default();
            then.tree.check_not_collected(at).await.map(|()| None)
        }
        found => found,
    }
}

impl Session {
    /// Builds an overlay for those of the trees that an undo would have to rebuild.
    pub(super) async fn preview_rebuild(&self, trees: &[DeletedTree]) -> Result<RebuildPreview> {
        let view = self.zone.view(At::Latest).await?;
        let mut preview = RebuildPreview::default();
        for tree in trees {
            let page = view.scan(keys::purges_of(tree.top), 1).await?;
            let is_whole = match page.entries.first() {
                Some(entry) => entry.value.bytes.is_empty(),
                None => view.get(&keys::inode(tree.top)).await?.is_some(),
            };
            if !is_whole && view.as_of(tree.revision).inode(tree.top).await?.is_some() {
                preview.trees.push(*tree);
                let lost = self.look_through(*tree, &mut preview).await?;
                preview.lost.push((tree.top, lost));
            }
        }
        Ok(preview)
    }

    /// Returns the files of a tree that could not be restored, and adds the names that files
    /// with hard links would get back to `preview`.
    async fn look_through(
        &self,
        tree: DeletedTree,
        preview: &mut RebuildPreview,
    ) -> Result<Vec<String>> {
        let now = View {
            fresh: true,
            ..self.zone.view(At::Latest).await?
        };
        let then = now.as_of(tree.revision);
        let mut lost = Vec::new();
        let mut stack = vec![(tree.top, String::new())];
        while let Some((dir, path)) = stack.pop() {
            let mut pages = then.child_pages(dir, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.caller.check_may_continue()?;
                for child in children {
                    let below = format!("{path}/{}", child.name);
                    let ino = child.dentry.ino;
                    if is_dir(&child) {
                        match has_left(now, dir, &child).await? {
                            true => _ = preview.left.insert(ino),
                            false => stack.push((ino, below)),
                        }
                        continue;
                    }
                    if now.dentry(dir, &child.name).await?.is_some() {
                        continue;
                    }
                    let inode = now.inode(ino).await?;
                    let exists = inode.is_some_and(|inode| inode.record.links > 0);
                    if exists || preview.linked.contains_key(&ino) {
                        preview
                            .names
                            .entry(ino)
                            .or_default()
                            .push((dir, child.name));
                    } else if past_inode(ino, then).await?.is_none() {
                        lost.push(below);
                        check_lost(&lost)?;
                    } else if let Some(inode) = then.inode(ino).await?
                        && inode.record.links > 1
                    {
                        let (mut record, revision) = (inode.record.clone(), inode.revision);
                        (record.parent, record.name) = (dir, child.name);
                        let inode = CachedInode { record, revision };
                        preview.linked.insert(ino, (inode, tree.revision));
                    }
                }
            }
        }
        Ok(lost)
    }
}
