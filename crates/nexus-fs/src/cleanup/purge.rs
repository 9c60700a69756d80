//! Purges the trees that a recursive delete has detached.
//!
//! A recursive delete is one commit, which removes the root of the tree from the namespace and adds
//! the tree to the purge queue. The rows below the root are removed afterwards in bounded batches.
//! Each batch is a separate commit that keeps history like any other delete. The queue is in the
//! metastore, so stopping between batches loses nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Guard, Op, Result};
use nexus_service_api::Context;
use nexus_service_api::helpers::Backoff;
use tokio::time::timeout;

use crate::history::fork::{is_forked, part_of, release_fork};
use crate::keys;
use crate::mounts::attached::without_write_through;
use crate::parts::Parts;
use crate::records::kind_of;
use crate::session::Session;
use crate::shared::Shared;
use crate::steps::{ATTEMPTS_MAX, clear_metadata, unlink};
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::{Child, View, next_key};

/// The number of names removed in one commit.
const STEP: usize = 256;
/// The value of a tree's queue entry once purging has removed part of the tree.
pub(crate) const BEGUN: Bytes = Bytes::from_static(b"begun");

/// The value of a tree's queue entry after an undo has rebuilt all that history still has, but some
/// of the tree was already collected.
pub(crate) const PART: Bytes = Bytes::from_static(b"part");

/// The delay before a failed purge is retried. It doubles each time, up to the maximum.
const RETRY_AFTER: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// Purges the queue whenever it is not empty, for as long as the zone is served.
pub(crate) async fn run(zone: Arc<Shared>) {
    let session = Session::new(&zone, Context::system());
    let mut backoff = Backoff::new(RETRY_AFTER, RETRY_AFTER_MAX);
    loop {
        // The tree is out of the namespace, so files that an attached store has under the same
        // names are not part of it.
        match without_write_through(Box::pin(session.purge_all_queued())).await {
            Ok(()) => {
                backoff.reset();
                session.zone.detached.notified().await;
            }
            Err(error) => {
                tracing::warn!(
                    ?error,
                    "failed to purge a deleted tree; it stays queued and will be retried"
                );
                // Retry the whole queue after the delay, or sooner if another tree is queued.
                _ = timeout(backoff.failed(), session.zone.detached.notified()).await;
            }
        }
    }
}

impl Session {
    /// Waits until a directory is purged, if it is in a deleted tree.
    pub(crate) async fn await_purge(&self, directory: u64) -> Result<()> {
        const POLL: Duration = Duration::from_millis(5);
        const STALL_MAX: Duration = Duration::from_secs(60);
        let view = self.zone.view(crate::At::Latest).await?;
        let Some(top) = view.detached_top(directory).await? else {
            return Ok(());
        };
        let (mut progress, mut stalled) = (None, Duration::ZERO);
        while let Some(queued) = self.zone.first_row(keys::purges_of(top)).await? {
            self.caller.check_may_continue()?;
            stalled = match progress.replace(queued.value.revision) == Some(queued.value.revision) {
                true => stalled + POLL,
                false => Duration::ZERO,
            };
            if stalled > STALL_MAX {
                return Err(Error::unavailable(
                    "the node has not finished deleting this directory; try again later",
                ));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Tries to purge every queued tree, and returns the first error.
    async fn purge_all_queued(&self) -> Result<()> {
        let view = self.zone.view(crate::At::Latest).await?;
        let mut range = keys::purge_queue();
        let mut outcome = Ok(());
        loop {
            let page = view.scan(range.clone(), 1).await?;
            let Some(entry) = page.entries.into_iter().next() else {
                return outcome;
            };
            range.start = next_key(&entry.key);
            let cleared = self.purge_queued(entry.key).await;
            outcome = outcome.and(cleared);
        }
    }

    async fn purge_queued(&self, queued: Bytes) -> Result<()> {
        let top = keys::purged(&queued);
        match self.purge_tree(top, &queued).await? {
            Purged::Yes => self.commit_purge(&queued, || Work::Done { top }).await,
            Purged::Cancelled => Ok(Purged::Cancelled),
        }
        .map(drop)
    }

    /// Removes everything below a detached directory, deepest first. Entries that a fork only
    /// inherits have no rows to remove.
    async fn purge_tree(&self, top: u64, queued: &Bytes) -> Result<Purged> {
        let mut stack = vec![Level::new(top, String::new(), top)];
        while let Some(level) = stack.last_mut() {
            if self.zone.held_trees.contain(top) {
                // The tree stays queued until the hold on it is released.
                return Ok(Purged::Cancelled);
            }
            if level.is_read {
                let level = stack.pop().expect("the stack is not empty");
                if self.purge_directory(&level, top, queued).await? == Purged::Cancelled {
                    return Ok(Purged::Cancelled);
                }
                continue;
            }
            let dir = level.dir;
            let view = self.zone.view(crate::At::Latest).await?;
            let (children, last) = view.children(dir, level.after.as_deref(), STEP).await?;
            let is_dir =
                |child: &Child| kind_of(child.dentry.kind).ok() == Some(FileKind::Directory);
            let (dirs, files): (Vec<_>, Vec<_>) = children.into_iter().partition(is_dir);
            // Removed entries do not reappear in the listing, but entries that a fork inherits do.
            level.is_read = last.is_none() && (dirs.is_empty() || is_forked(dir));
            level.after = last.filter(|_| is_forked(dir));
            let files = self.to_remove(&view, dir, files).await?;
            if self.purge_files(dir, &files, queued).await? == Purged::Cancelled {
                return Ok(Purged::Cancelled);
            }
            let below = dirs.into_iter();
            stack.extend(below.map(|child| Level::new(dir, child.name, child.dentry.ino)));
        }
        Ok(Purged::Yes)
    }

    /// Removes files in batches that are as large as one commit allows.
    async fn purge_files(&self, dir: u64, files: &[Child], queued: &Bytes) -> Result<Purged> {
        let mut rest = Parts::new(files);
        while let Some(files) = rest.next() {
            let work = || Work::Files {
                dir,
                files: files.to_vec(),
            };
            match self.commit_purge(queued, work).await {
                Err(error) => rest.smaller(error)?,
                Ok(Purged::Cancelled) => return Ok(Purged::Cancelled),
                Ok(Purged::Yes) => rest.done(),
            }
        }
        Ok(Purged::Yes)
    }

    /// Returns the files that need an explicit removal: those that have their own rows, other hard
    /// links or open handles.
    async fn to_remove(&self, view: &View<'_>, dir: u64, files: Vec<Child>) -> Result<Vec<Child>> {
        if !is_forked(dir) {
            return Ok(files);
        }
        let inos: Vec<u64> = files.iter().map(|child| child.dentry.ino).collect();
        let inodes = view.inodes(&inos).await?;
        let mut kept = Vec::new();
        for (child, inode) in files.into_iter().zip(inodes) {
            let ino = child.dentry.ino;
            let Some(inode) = inode else { continue };
            let only_shown = view.is_shown(ino, inode.revision).await?;
            if !only_shown || inode.record.links > 1 || self.zone.handles.is_open(ino) {
                kept.push(child);
            }
        }
        Ok(kept)
    }

    /// Removes a directory whose contents have been purged.
    async fn purge_directory(&self, level: &Level, top: u64, queued: &Bytes) -> Result<Purged> {
        let Level {
            parent, dir, name, ..
        } = level;
        if *dir != top && self.has_rows(*parent, *dir).await? {
            let work = || Work::Directory {
                parent: *parent,
                name: name.clone(),
                dir: *dir,
            };
            if self.commit_purge(queued, work).await? == Purged::Cancelled {
                return Ok(Purged::Cancelled);
            }
        }
        Ok(Purged::Yes)
    }

    /// Returns whether a directory or its name has rows of its own, as opposed to being only
    /// inherited by a fork.
    async fn has_rows(&self, parent: u64, dir: u64) -> Result<bool> {
        if !is_forked(parent) || part_of(parent) != part_of(dir) {
            return Ok(true);
        }
        let view = self.zone.view(crate::At::Latest).await?;
        let Some(inode) = view.inode(dir).await? else {
            return Ok(false);
        };
        Ok(!view.is_shown(dir, inode.revision).await?)
    }

    /// Commits one batch of the purge, provided that the tree is still queued.
    async fn commit_purge(&self, queued: &Bytes, work: impl Fn() -> Work) -> Result<Purged> {
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt);
            if tx.view().get(queued).await?.is_none() {
                return Ok(Purged::Cancelled);
            }
            tx.add_guard(Guard::Present(queued.clone()));
            clear(&mut tx, work(), queued).await?;
            if tx.commit(Durability::Relaxed).await?.is_some() {
                return Ok(Purged::Yes);
            }
        }
        Err(Error::conflict(
            "files of a deleted tree kept being changed by other writers; the purge will \
             be retried later",
        ))
    }
}

/// A directory that is being purged.
struct Level {
    parent: u64,
    name: String,
    dir: u64,
    /// The name after which the next page starts.
    after: Option<String>,
    /// Whether all entries have been examined.
    is_read: bool,
}

impl Level {
    fn new(parent: u64, name: String, dir: u64) -> Self {
        Self {
            parent,
            name,
            dir,
            after: None,
            is_read: false,
        }
    }
}

enum Work {
    Files { dir: u64, files: Vec<Child> },
    Directory { parent: u64, name: String, dir: u64 },
    Done { top: u64 },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purged {
    Yes,
    /// The delete is being undone.
    Cancelled,
}

async fn clear(tx: &mut Tx<'_>, work: Work, queued: &Bytes) -> Result<()> {
    tx.also(match work {
        Work::Done { .. } => Op::Delete(queued.clone()),
        _ => Op::Put(queued.clone(), BEGUN),
    });
    match work {
        Work::Files { dir, files } => {
            for Child { name, .. } in files {
                if let Some(dentry) = tx.name(dir, &name).await? {
                    unlink(tx, dir, &name, dentry).await?;
                }
            }
        }
        Work::Directory { parent, name, dir } => {
            must_be_clear(tx, dir);
            tx.set_name(parent, &name, None).await?;
            clear_metadata(tx, dir).await?;
            tx.remove_inode(dir).await?;
            if is_forked(dir) && part_of(parent) != part_of(dir) {
                let name = keys::border(part_of(dir), parent, &name);
                release_fork(tx, part_of(dir), &name).await?;
            }
        }
        Work::Done { top } => {
            must_be_clear(tx, top);
            clear_metadata(tx, top).await?;
            tx.remove_inode(top).await?;
            if is_forked(top) {
                release_fork(tx, part_of(top), queued).await?;
            }
        }
    }
    Ok(())
}

/// Guards the commit on the directory being empty. This is skipped in a fork, where a detached
/// directory keeps its inherited entries but they are unreachable.
fn must_be_clear(tx: &mut Tx<'_>, dir: u64) {
    if !is_forked(dir) {
        tx.must_be_empty(dir);
    }
}
