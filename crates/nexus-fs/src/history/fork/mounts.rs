//! The mount points that a fork inherits. The layer above the filesystem forks and merges what they
//! lead to. A fork from before a split has the directory instead.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use crate::MountPoint;
use crate::forks::is_forked;
use crate::history::handover::{Ancestry, OPEN};
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;

/// The directories that became zones of any kind, each with the mount point that replaced it.
pub(super) struct SplitOff<'a> {
    all: Vec<(u64, u64)>,
    ancestry: Ancestry<'a>,
}

impl<'a> SplitOff<'a> {
    pub(super) fn of(view: View<'a>) -> Self {
        Self {
            all: view.tree.mounts.splits(),
            ancestry: Ancestry::new(view),
        }
    }

    /// Describes only a split that is yet to be made.
    pub(super) fn planned(view: View<'a>, top: u64) -> Self {
        Self {
            all: vec![(top, top)],
            ancestry: Ancestry::new(view),
        }
    }

    /// Returns the directory in which an inode last was, and its mount point.
    pub(super) async fn find(&mut self, ino: u64) -> Result<Option<(u64, u64)>> {
        for (top, point) in &self.all {
            if self.ancestry.was_within(ino, *top, OPEN - 1).await? {
                return Ok(Some((*top, *point)));
            }
        }
        Ok(None)
    }
}

async fn has_run_fork(view: View<'_>, inodes: &[u64]) -> Result<bool> {
    for ino in inodes {
        if view.tree.run_fork_at(*ino).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the mount points at or below a directory, except those that belong to run forks in it.
pub(super) async fn mounts_of(view: View<'_>, top: u64) -> Result<Vec<MountPoint>> {
    let mut points = Vec::new();
    for (path, chain) in view.mounts_in(&[top]).await? {
        let depth = chain.iter().position(|ino| *ino == top).unwrap_or(0);
        let ino = Ino(chain.last().copied().unwrap_or(top));
        if !(is_forked(ino.0) && has_run_fork(view, &chain[depth + 1..]).await?) {
            points.push(MountPoint { path, ino });
        }
    }
    Ok(points)
}

#[compile_once]
impl Session {
    /// Returns the mount points that a fork or merge of a directory concerns, including hidden ones.
    #[doc(hidden)]
    pub async fn mounts_to_fork(&self, path: &str) -> Result<Vec<MountPoint>> {
        let top = self.stat(path, At::Latest).await?.ino;
        mounts_of(self.zone.view(At::Latest).await?, top.0).await
    }

    /// Returns the number that an inode of the origin has in the fork whose root is `fork`.
    #[doc(hidden)]
    pub async fn inode_in_fork(&self, fork: Ino, original: Ino) -> Result<Option<Ino>> {
        let part = self.zone.view(At::Latest).await?.part(fork.0).await?;
        Ok(part.and_then(|part| part.shown(original.0)).map(Ino))
    }

    /// Returns the path of the fork that an inode belongs to, and whether it is a run fork. It checks no
    /// permissions.
    #[doc(hidden)]
    pub async fn fork_of_inode(&self, ino: Ino) -> Result<Option<(String, bool)>> {
        let view = self.zone.view(At::Latest).await?;
        let Some(part) = view.part(ino.0).await? else {
            return Ok(None);
        };
        let place = view.path_of(part.root()).await?;
        Ok(place.map(|(path, _)| (path, part.record.is_run_fork())))
    }

    /// Returns the inode from which an inode of a fork is inherited.
    #[doc(hidden)]
    pub async fn inode_in_origin(&self, ino: Ino) -> Result<Option<Ino>> {
        let part = self.zone.view(At::Latest).await?.part(ino.0).await?;
        Ok(part.map(|part| Ino(part.source_of(ino.0))))
    }

    /// Returns whether the location of a fork lets the caller write below one of its mount points. In a
    /// run fork, only the roles on the originals count.
    #[doc(hidden)]
    pub async fn may_change_fork(&self, point: Ino) -> Result<bool> {
        let (path, chain) = self.caller.place_of(point).await?;
        if has_run_fork(self.zone.view(At::Latest).await?, &chain).await? {
            return Ok(true);
        }
        is_permitted(self.caller.permit(Action::Write, &path, &chain).await)
    }
}
