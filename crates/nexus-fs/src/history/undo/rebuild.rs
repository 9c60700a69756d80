//! Rebuilds the purged parts of a deleted tree, so that the delete can be undone.
//!
//! A recursive delete is one commit, and the rows below the directory are removed afterwards
//! ([`purge`](crate::cleanup::purge)). Before such a delete is undone, the rows purged so far are written
//! back below the still detached directory, in bounded commits that no caller can see. If the undo
//! then fails or the node stops, the tree is still queued and is purged again. Files whose state
//! retention has since collected are not restored, and are reported.

use nexus_tree::Compiled;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Guard, Kind, Op, Result, Revision};
use nexus_service_api::Action;

use super::busy;
use super::places::{DirectoryLocation, DirectoryPaths};
use super::selection::{DeletedTree, Touched};
use super::visibility::permit_one;
use crate::cleanup::purge::{BEGUN, PART};
use crate::cleanup::retention::collected;
use crate::history::identity::before;
use crate::keys;
use crate::parts::Parts;
use crate::path;
use crate::records::{InodeRecord, kind_of, unreadable};
use crate::session::Session;
use crate::shared::Shared;
use crate::steps::ATTEMPTS_MAX;
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::{Child, View};

/// The number of names restored in one commit.
const STEP: usize = 256;
/// The maximum number of files that can be reported as not restorable.
const LOST_MAX: usize = 10_000;

/// Prevents a tree from being purged until this value is dropped.
pub(super) struct PurgeHold {
    zone: Arc<Shared>,
    pub(super) top: u64,
    /// The files that could not be restored, by their paths relative to the tree's root.
    pub(super) lost: Vec<String>,
}

impl PurgeHold {
    fn new(zone: &Arc<Shared>, top: u64) -> Self {
        zone.held_trees.hold(top);
        let zone = Arc::clone(zone);
        let lost = Vec::new();
        Self { zone, top, lost }
    }
}

impl PurgeHold {
    /// Returns the full paths of the files that could not be restored, each paired with the tree's
    /// root.
    pub(super) fn lost_paths(&self, touched: &Touched) -> Vec<(u64, String)> {
        touched.below(self.top, self.lost.clone())
    }
}

impl Drop for PurgeHold {
    fn drop(&mut self) {
        self.zone.held_trees.release_hold(self.top);
        self.zone.detached.notify_one();
    }
}

impl Session {
    /// Rebuilds deleted trees while they are still detached. They are not purged again while the
    /// returned values are alive.
    pub(super) async fn rebuild_deleted(
        &self,
        trees: impl Iterator<Item = &DeletedTree>,
    ) -> Result<Vec<PurgeHold>> {
        let mut held = Vec::new();
        for tree in trees {
            let mut tree_held = PurgeHold::new(&self.zone, tree.top);
            tree_held.lost = self.rebuild_tree(*tree).await?;
            held.push(tree_held);
        }
        Ok(held)
    }

    /// Rebuilds one tree, and returns the paths that could not be restored.
    fn rebuild_tree<'a>(&'a self, tree: DeletedTree) -> Compiled<'a, Vec<String>> {
        Box::pin(async move {
            let mut lost = Vec::new();
            let then = View {
                tree: &self.zone,
                at: Some(tree.revision),
                fresh: true,
                overlay: None,
                baseline: None,
            };
            if then.inode(tree.top).await?.is_none() {
                // The directory was empty and was removed immediately.
                return Ok(lost);
            }
            let Some(queued) = self.requeue(tree, then).await? else {
                return Ok(lost);
            };
            let mut stack = vec![(tree.top, String::new())];
            while let Some((dir, path)) = stack.pop() {
                let mut pages = then.child_pages(dir, STEP);
                while let Some(children) = pages.next_page().await? {
                    self.caller.check_may_continue()?;
                    let below = |name: &str| format!("{path}/{name}");
                    let missing = self.put_back(dir, &children, then, &queued).await?;
                    lost.extend(missing.iter().map(|name| below(name)));
                    check_lost(&lost)?;
                    for child in children.iter().filter(|child| is_dir(child)) {
                        if !has_left(View { at: None, ..then }, dir, child).await? {
                            stack.push((child.dentry.ino, below(&child.name)));
                        }
                    }
                }
            }
            let whole = if lost.is_empty() { Bytes::new() } else { PART };
            self.relaxed(
                |tx| tx.also(Op::Put(queued.clone(), whole.clone())),
                &queued,
            )
            .await?;
            Ok(lost)
        })
    }

    /// Replaces a tree's queue entry, which stops a purge in progress. Returns the key of the new
    /// entry, or `None` if the tree is intact.
    async fn requeue(&self, tree: DeletedTree, then: View<'_>) -> Result<Option<Bytes>> {
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt.max(1));
            tx.preload([tree.top], []).await?;
            let page = tx.view().scan(keys::purges_of(tree.top), 1).await?;
            let gone = tx.stored_inode(tree.top).is_none();
            match page.entries.into_iter().next() {
                Some(entry) if entry.value.bytes.is_empty() => return Ok(None),
                Some(entry) => {
                    tx.add_guard(Guard::Present(entry.key.clone()));
                    tx.also(Op::Delete(entry.key));
                }
                // The directory is already back in the tree.
                None if !gone => return Ok(None),
                None => {}
            }
            self.permit_return(tree).await?;
            if gone && !put_back_inode(&mut tx, tree.top, None, then).await? {
                return Err(collected(tree.revision));
            }
            let entry = keys::purge_entry(tree.top);
            tx.also(Op::PutStamped(entry.clone(), BEGUN));
            if let Some(committed) = tx.commit(Durability::Relaxed).await? {
                let stamp = committed.revision.0.to_be_bytes();
                return Ok(Some([&entry[..], &stamp].concat().into()));
            }
        }
        Err(busy())
    }

    /// Checks that the caller may create the directory at its old path before anything is rebuilt.
    async fn permit_return(&self, tree: DeletedTree) -> Result<()> {
        let at = |at| View {
            tree: &self.zone,
            at,
            fresh: true,
            overlay: None,
            baseline: None,
        };
        let then = at(Some(before(tree.revision)));
        let Some(inode) = then.inode(tree.top).await? else {
            return Ok(());
        };
        let mut place = DirectoryLocation::Gone;
        for view in [at(None), then] {
            if place.found().is_none() {
                place = DirectoryPaths::now(view)
                    .directory(inode.record.parent)
                    .await?;
            }
        }
        let Some((parent, above)) = place.found() else {
            return Ok(());
        };
        let path = path::join(parent, &inode.record.name);
        permit_one(self, Action::Create, tree.top, (&path, above)).await
    }

    /// Restores entries of a directory, in batches as large as one commit allows. Returns the names
    /// that could not be restored.
    async fn put_back(
        &self,
        dir: u64,
        children: &[Child],
        then: View<'_>,
        queued: &Bytes,
    ) -> Result<Vec<String>> {
        let mut lost = Vec::new();
        let mut rest = Parts::new(children);
        while let Some(children) = rest.next() {
            match self.put_some_back(dir, children, then, queued).await {
                Err(error) => rest.smaller(error)?,
                Ok(missing) => {
                    lost.extend(missing);
                    rest.done();
                }
            }
        }
        Ok(lost)
    }

    async fn put_some_back(
        &self,
        dir: u64,
        children: &[Child],
        then: View<'_>,
        queued: &Bytes,
    ) -> Result<Vec<String>> {
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt.max(1));
            tx.add_guard(Guard::Present(queued.clone()));
            let names = children.iter().map(|child| (dir, child.name.clone()));
            let inos = children.iter().map(|child| child.dentry.ino);
            tx.preload(inos, names).await?;
            let mut lost = Vec::new();
            for child in children {
                let name = (dir, child.name.clone());
                // A directory has only one name, so one that exists elsewhere stays there.
                let is_elsewhere = is_dir(child) && tx.stored_inode(child.dentry.ino).is_some();
                if is_elsewhere || tx.stored_name(&name).is_some() {
                    continue;
                }
                if put_back_inode(&mut tx, child.dentry.ino, Some(&name), then).await? {
                    tx.set_name(dir, &child.name, Some(child.dentry)).await?;
                } else {
                    lost.push(child.name.clone());
                }
            }
            if tx.commit(Durability::Relaxed).await?.is_some() {
                return Ok(lost);
            }
        }
        Err(busy())
    }

    async fn relaxed(&self, change: impl Fn(&mut Tx<'_>), queued: &Bytes) -> Result<()> {
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt.max(1));
            tx.add_guard(Guard::Present(queued.clone()));
            change(&mut tx);
            if tx.commit(Durability::Relaxed).await?.is_some() {
                return Ok(());
            }
        }
        Err(busy())
    }
}

/// Gives an inode one of its names back, and recreates the inode if it has no name left. Returns
/// `false` if its state has been collected.
async fn put_back_inode(
    tx: &mut Tx<'_>,
    ino: u64,
    name: Option<&(u64, String)>,
    then: View<'_>,
) -> Result<bool> {
    let alive = tx.loaded_inode(ino).cloned();
    if let Some(alive) = alive.as_ref().filter(|record| record.links > 0) {
        if let Some((parent, name)) = name {
            tx.inode_mut(ino).await?.links = alive.links + 1;
            tx.set_other_name(ino, *parent, name, true);
        }
        return Ok(true);
    }
    let Some(past) = past_inode(ino, then).await? else {
        return Ok(false);
    };
    let mut record = past.record;
    if record.version > 0 {
        let open = alive.as_ref().map_or(0, |record| record.version);
        let ended = tx.view().last_version(ino).await?;
        record.renumber(record.version.max(ended).max(open) + 1);
    }
    if let Some(end) = past.end {
        // Guard the history row, so that the content is not collected before the commit.
        tx.add_guard(Guard::Present(keys::ended_inode(ino, end)));
    }
    if alive.is_some() {
        // The file is open, and is no longer an orphan.
        tx.also(Op::Delete(keys::orphan(ino)));
    }
    record.links = 1;
    if let Some((parent, name)) = name {
        (record.parent, record.name) = (*parent, name.clone());
    }
    tx.create_inode(ino, record);
    for (key, value) in past.metadata {
        tx.set_metadata(ino, &key, Some(value)).await?;
    }
    Ok(true)
}

/// The state of an inode at a point in history, and the revision at which that state ended.
pub(super) struct PastInode {
    record: InodeRecord,
    end: Option<Revision>,
    metadata: Vec<(String, Bytes)>,
}

/// Returns the state of an inode in a past view, or `None` if retention has collected it.
pub(super) async fn past_inode(ino: u64, then: View<'_>) -> Result<Option<PastInode>> {
    let read = async {
        let inode = then.inode(ino).await?;
        let inode = inode.ok_or_else(|| unreadable("inode of a deleted name"))?;
        Ok(PastInode {
            record: inode.record.clone(),
            end: then.end_of_state(ino, inode.revision).await?,
            metadata: then.metadata_of(ino).await?.into_iter().collect(),
        })
    };
    let read: Result<PastInode> = read.await;
    match read {
        Ok(past) => Ok(Some(past)),
        Err(error) if error.kind() == Kind::NotFound => {
            let at = then.at.unwrap_or_default();
            then.tree.check_not_collected(at).await.map(|()| None)
        }
        Err(error) => Err(error),
    }
}

/// Returns whether an earlier undo has restored a directory of a deleted tree at another location.
pub(super) async fn has_left(now: View<'_>, parent: u64, child: &Child) -> Result<bool> {
    let name = now.dentry(parent, &child.name).await?;
    let is_here = name.is_some_and(|(dentry, _)| dentry.ino == child.dentry.ino);
    Ok(!is_here && now.get(&keys::inode(child.dentry.ino)).await?.is_some())
}

pub(super) fn check_lost(lost: &[String]) -> Result<()> {
    if lost.len() <= LOST_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "retention has removed more than 10000 files of a deleted directory from history; \
         restore the remaining files path by path",
    ))
}

pub(super) fn is_dir(child: &Child) -> bool {
    kind_of(child.dentry.kind).ok() == Some(FileKind::Directory)
}
