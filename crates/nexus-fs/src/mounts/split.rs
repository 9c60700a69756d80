//! Moves a directory into another zone while it is in use, and leaves a mount point in its place.
//!
//! A subzone gets the history too. The directory is copied while it keeps changing. Then the zone's
//! commits are paused, the differences are copied, and one commit replaces the directory.
//!
//! Inodes keep their numbers, by which FUSE mounts find them again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{Durability, Error, Op, Outcome, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use tokio::sync::OwnedRwLockWriteGuard;

use crate::files::handles::WritesPaused;
use crate::history::handover::{Ancestry, Handover};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::mounts::mount_points::{check_plain, link_mount_point};
use crate::records::InodeRecord;
use crate::session::Session;
use crate::steps::{CustomStep, Step, not_a_directory};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino};

mod copying;
mod history;

use copying::Copied;
use history::{History, Rename};

/// The number of empty commits that are in flight while the new zone's revision is raised.
const EMPTY_COMMITS_AT_ONCE: usize = 256;

/// A directory that is being moved to the root of another zone.
#[derive(nexus_macros::SendSync)]
pub struct Split {
    from: Session,
    to: Session,
    top: u64,
    /// Returns the name that an owner or author has in the new zone.
    rename: Arc<Rename>,
    /// `None` if only the present state moves.
    history: Option<History>,
    /// What each path of the new zone was copied from.
    copied: BTreeMap<String, Copied>,
    /// The path of the old zone in its tree, with which absolute links begin.
    zone_path: String,
    /// The symbolic links that lead out of the directory.
    outward_links: Vec<String>,
    /// The files that were open for writing during the pause.
    open_files: Vec<String>,
    /// The inodes of the new zone with lower numbers came from the old zone.
    first_new_ino: u64,
}

/// A [`Split`] whose copy is complete. No file of the old zone changes while it exists.
pub struct PausedSplit<'a> {
    split: &'a mut Split,
    _pause: OwnedRwLockWriteGuard<()>,
    _writes: WritesPaused,
    _unopened: Vec<crate::callbacks::Removal>,
    /// The last revision of the old zone that has the directory.
    pub revision: Revision,
}

#[compile_once]
impl Session {
    /// Checks that a directory can become a zone, and returns its inode.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for the root, `WrongType` for a file, `Unsupported` in a fork or an
    /// attached store, and the errors of [`stat`](Self::stat).
    pub async fn check_split(&self, path: &str) -> Result<Ino> {
        let tx = Tx::begin(&self.caller, 0);
        let place = tx.resolve(path, true).await?;
        tx.permit(Action::Delete, &place).await?;
        let ino = Ino(place.found()?.ino);
        if place.kind() != Some(FileKind::Directory) {
            return Err(not_a_directory(&place.path));
        }
        if ino == Ino::ROOT {
            return Err(Error::invalid(
                "the root directory is a zone already; name a directory below it",
            ));
        }
        check_plain(&tx, &place.path, &place.chain)?;
        self.check_has_no_tasks(ino.0).await?;
        Ok(ino)
    }
}

#[compile_once]
impl Split {
    /// Prepares to move the directory `top` of `from` to the empty zone `to`.
    pub fn new(
        from: Session,
        top: Ino,
        to: Session,
        rename: impl Fn(&str) -> String + Send + Sync + 'static,
    ) -> Self {
        Self {
            from,
            to,
            top: top.0,
            rename: Arc::new(rename),
            history: None,
            copied: BTreeMap::new(),
            zone_path: String::new(),
            outward_links: Vec::new(),
            open_files: Vec::new(),
            first_new_ino: 0,
        }
    }

    /// Tells where the old zone is in its tree, if it is a subzone.
    pub fn set_zone_path(&mut self, path: String) {
        self.zone_path = path;
    }

    /// Makes the history move too, unless the zones hash their contents differently.
    /// Call this first, and [`PausedSplit::complete_history`] last.
    #[doc(hidden)]
    pub async fn include_history(&mut self) {
        let (old, new) = (Arc::clone(&self.from.zone), Arc::clone(&self.to.zone));
        if old.content.algorithm() == new.content.algorithm() {
            self.history = Some(History::new(old, self.top, new, Arc::clone(&self.rename)).await);
        }
    }

    /// Returns the revision after which the history has moved, if it has.
    #[doc(hidden)]
    #[must_use]
    pub fn history_from(&self) -> Option<u64> {
        self.history.as_ref().map(|it| it.from)
    }

    /// Copies what has changed since the last call. It also raises the new zone's revision to that
    /// of the old zone, so that a revision from before the split is never mistaken for a later one.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the directory contains a mount, a fork, an attached store or a file with a
    /// hard link elsewhere, and any error from the stores.
    pub async fn copy(&mut self) -> Result<Revision> {
        copying::copy_changes(self).await?;
        let (revision, tree) = (self.from.zone.revision().await?, &self.to.zone.tree);
        let empty_commit = |_| {
            let nothing = vec![Op::Delete(keys::setting(""))];
            tree.commit_rows(Vec::new(), nothing, Durability::Relaxed)
        };
        let missing = revision.0.saturating_sub(tree.revision().await?.0);
        let commits = stream::iter(0..missing).map(empty_commit).boxed();
        let commits = commits.buffer_unordered(EMPTY_COMMITS_AT_ONCE);
        commits.try_for_each(|_| std::future::ready(Ok(()))).await?;
        if let Some(history) = &mut self.history {
            history.copy(revision).await?;
        }
        self.to.sync().await?;
        Ok(revision)
    }

    /// Pauses the old zone's commits, and completes the copy.
    ///
    /// # Errors
    ///
    /// `Conflict` if a lock is held in the directory, because it would be lost.
    /// Otherwise as [`copy`](Self::copy).
    pub async fn pause(&mut self) -> Result<PausedSplit<'_>> {
        let zone = Arc::clone(&self.from.zone);
        // A split that a lock refuses should not commit half of its holder's writes.
        self.check_unlocked().await?;
        let writes = self.from.pause_writes(self.top).await?;
        let pause = zone.tree.mounts.pause_commits().await;
        let revision = self.copy().await?;
        self.from.check_has_no_tasks(self.top).await?;
        self.check_unlocked().await?;
        let mut unopened = Vec::new();
        self.open_files.clear();
        for (path, copied) in &self.copied {
            match zone.tree.hooks.begin_removal(copied.ino) {
                Some(guard) => unopened.push(guard),
                None if zone.handles.has_unflushed_writes(copied.ino) => {
                    return Err(Error::conflict(
                        "a file with unflushed writes has just moved into the directory; split again",
                    )
                    .with("file", path.trim_start_matches('/')));
                }
                None if zone.handles.is_being_written(copied.ino) => {
                    self.open_files.push(path.clone());
                }
                None => {}
            }
        }
        Ok(PausedSplit {
            split: self,
            _pause: pause,
            _writes: writes,
            _unopened: unopened,
            revision,
        })
    }

    async fn check_unlocked(&self) -> Result<()> {
        let Some(inside) = self.from.find_locked(self.top).await? else {
            return Ok(());
        };
        Err(Error::conflict(
            "a lock is held in the directory, and cannot move to another zone; release it or \
             stop the program that holds it, and split again",
        )
        .with("file", format!(".{inside}")))
    }

    /// Returns the number of files, directories and links below the directory.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.copied.len().saturating_sub(1)
    }

    /// Returns the paths, in the new zone, of the symbolic links that lead out of the directory.
    #[must_use]
    pub fn outward_links(&self) -> &[String] {
        &self.outward_links
    }

    /// Returns the paths, in the new zone, of the files that were open for writing.
    #[doc(hidden)]
    #[must_use]
    pub fn open_files(&self) -> &[String] {
        &self.open_files
    }
}

impl PausedSplit<'_> {
    /// Copies the snapshots of the old zone, whose name is `zone`, and the rest of the history.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a file was erased after it had been copied, and any error from the stores.
    #[doc(hidden)]
    pub async fn complete_history(&mut self, zone: &str) -> Result<()> {
        match &mut self.split.history {
            Some(history) => history.finish(zone).await,
            None => Ok(()),
        }
    }

    /// Returns `None` unless the new zone has states of an inode, and otherwise whether it was deleted
    /// in the directory.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    #[doc(hidden)]
    pub async fn was_deleted(&self, ino: u64) -> Result<Option<bool>> {
        if !self.split.history.as_ref().is_some_and(|it| it.has(ino)) {
            return Ok(None);
        }
        let view = self.split.from.view(At::Latest).await?;
        let is_inside = Ancestry::new(view)
            .was_within(ino, self.split.top, self.revision.0)
            .await?;
        Ok(Some(is_inside && view.path_of(ino).await?.is_none()))
    }

    /// Maps those inodes of the old zone that `wanted` accepts to their copies.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn copies_of(
        &self,
        wanted: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result<HashMap<u64, u64>> {
        let mut copies = HashMap::new();
        for (path, copied) in &self.split.copied {
            if wanted(copied.ino) {
                let copy = self.split.to.lstat(path, At::Latest).await?;
                copies.insert(copied.ino, copy.ino.0);
            }
        }
        Ok(copies)
    }

    /// Replaces the directory with a mount point that has a
    /// [reserved](crate::Zone::reserve_inode) number, and ends the pause.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn replace(self, ino: Ino) -> Result<()> {
        self.replace_with(ino, None, None).await
    }

    /// Works like [`replace`](Self::replace), and the commit also removes a setting and is logged as an
    /// `operation`.
    ///
    /// # Errors
    ///
    /// `Conflict` if a lease was granted during the pause, and any error from the stores.
    #[doc(hidden)]
    pub async fn replace_with(
        self,
        ino: Ino,
        setting: Option<String>,
        operation: Option<&'static str>,
    ) -> Result<()> {
        let split = self.split;
        split.check_unlocked().await?;
        let step = Step::Custom(Box::new(Replace {
            top: split.top,
            point: ino.0,
            first_new_ino: split.first_new_ino,
            history_from: split.history_from(),
            setting,
            operation,
        }));
        let replaced = split.from.caller.run(step, Durability::Sync).await;
        if !matches!(&replaced, Err(error) if error.outcome() == Outcome::NotApplied) {
            for copied in split.copied.values() {
                split.from.zone.handles.mark_moved(copied.ino);
            }
        }
        replaced.map(drop)
    }
}

struct Replace {
    top: u64,
    point: u64,
    history_from: Option<u64>,
    first_new_ino: u64,
    setting: Option<String>,
    operation: Option<&'static str>,
}

#[async_trait]
impl CustomStep for Replace {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        tx.ignores_pause();
        if let Some(name) = self.operation {
            tx.as_operation(name, Vec::new());
        }
        let (path, _) = tx.caller.place_of(Ino(self.top)).await?;
        let directory = tx.inode_mut(self.top).await?.clone();
        tx.note(ChangeKind::DirDelete, &path, self.top, directory.parent);
        tx.detach(self.top);
        let record = InodeRecord {
            changed: tx.now.0,
            ..directory
        };
        // FUSE mounts recognise a split by this size.
        link_mount_point(tx, &path, self.point, record).await?.size = self.first_new_ino;
        if let Some(from) = self.history_from {
            tx.also(Handover::record(self.top, from));
        }
        if let Some(name) = &self.setting {
            tx.also(Op::Delete(keys::setting(name)));
        }
        Ok(Some(self.point))
    }
}
