//! Protects mount points from the operations that would remove, duplicate or expose them.

use nexus_api::ZONE_MOUNT;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Action, PrincipalKind, Target};

use super::Tx;
use crate::forks::is_forked;
use crate::log::{RESTORE, UNDO};
use crate::mounts::Authors;
use crate::path::{self, DEPTH_MAX};
use crate::records::{InodeRecord, MOUNT};
use crate::resolve::{End, ResolvedPath};
use crate::types::Ino;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Refuses to copy or fork a directory that has a mount below it. The result would either lack
    /// the mounted files, or lead to the originals.
    pub async fn check_holds_no_mount(&self, source: &ResolvedPath<'_>) -> Result<()> {
        let End::Found(dentry) = source.end else {
            return Ok(());
        };
        if !dentry.is_dir() || self.view.mounts_in(&[dentry.ino]).await?.is_empty() {
            return Ok(());
        }
        Err(Error::unsupported(
            "the directory contains a mount of another zone, so it cannot be copied or forked \
             as a whole; use the directories beside the mount, or the mounted one",
        )
        .with("path", &source.path)
        .with(ZONE_MOUNT, true))
    }

    /// Lets the transaction commit although commits are [paused](crate::mounts::MountPoints::pause_commits).
    pub fn ignores_pause(&mut self) {
        self.ignores_pause = true;
    }

    /// Refuses to remove a mount point from a fork that stays, because no merge could apply that.
    async fn check_goes_with_its_fork(&self, chain: &[u64], removed: &[u64]) -> Result<()> {
        let point = chain.last().copied().unwrap_or_default();
        let root = self.view.part(point).await?.map(|part| part.root());
        let mut staying = chain.iter().take_while(|ino| !removed.contains(ino));
        if staying.any(|ino| Some(*ino) == root) {
            return Err(Error::conflict(
                "a fork cannot remove a directory that was split off as a zone; remove the files \
                 in it, or the whole fork",
            ));
        }
        Ok(())
    }

    /// Checks the mount points that the transaction moves or removes. Returns whether it removes one.
    pub(super) async fn check_mounts(&self) -> Result<bool> {
        let unmounts = self.check_unmounts().await?;
        if self.moves_directory && self.tree().mounts.has_subzones() {
            self.check_moved_subzones().await?;
        }
        Ok(unmounts)
    }

    /// Returns whether the transaction removes a mount point, and checks that it may.
    async fn check_unmounts(&self) -> Result<bool> {
        let changed = || self.dentries.values().filter(|slot| slot.is_changed());
        // A directory that is only renamed may still end up in a tree that is removed.
        let stays = |ino| {
            !self.detaches && changed().any(|slot| slot.now.is_some_and(|now| now.ino == ino))
        };
        let unlinked = changed().filter_map(|slot| Some(slot.base?.0));
        let removed = unlinked.filter(|old| old.kind == MOUNT || old.is_dir() && self.detaches);
        let removed: Vec<u64> = removed
            .map(|old| old.ino)
            .filter(|ino| !stays(*ino))
            .collect();
        // An update deletes the rows of names that the fork inherits from then on.
        if removed.is_empty() || self.forked.updated.is_some() {
            return Ok(false);
        }
        let mut unmounts = false;
        for (_, chain) in &self.view.mounts_in(&removed).await? {
            let point = chain.last().copied().unwrap_or_default();
            if self.future_path_of(point).await?.is_some() {
                continue;
            }
            unmounts = true;
            if let Some((operation, _)) = &self.operation {
                self.check_operation_may_remove(operation, point).await?;
            }
            self.check_goes_with_its_fork(chain, &removed).await?;
            self.permit_removal_of(point).await?;
        }
        Ok(unmounts)
    }

    /// Refuses to move a subzone to where it has more readers. Elsewhere, earlier states keep the roles of their
    /// former place, but a subzone knows only the roles of its present one.
    async fn check_moved_subzones(&self) -> Result<()> {
        // An undo has reported a conflict, which the caller has forced.
        if matches!(self.operation, Some((UNDO, _))) {
            return Ok(());
        }
        let moves = self
            .changes
            .iter()
            .filter(|it| it.old_path.is_some() && it.old_parent != it.parent);
        let moved: Vec<u64> = moves.map(|it| it.ino).collect();
        if moved.is_empty() {
            return Ok(());
        }
        for from in self.view.subzones_in(&moved).await? {
            let point = from.1.last().copied().unwrap_or_default();
            if let Some(to) = self.future_path_of(point).await?
                && let [old, new] = [&from, &to].map(|(path, inodes)| Target { path, inodes })
                && let readers = self.tree().authorizer.new_readers(old, new).await?
                && !readers.is_empty()
            {
                return Err(Error::unsupported(
                    "this would move a subzone to where more people can read it, and show them its deleted files \
                     and earlier versions too; share it with them first, or copy its files",
                )
                .with("path", &from.0)
                .with("readers", readers.join(", ")));
            }
        }
        Ok(())
    }

    /// Returns the path and the chain that a directory has after the commit, or `None` if it has left the tree.
    async fn future_path_of(&self, directory: u64) -> Result<Option<(String, Vec<u64>)>> {
        let (mut ino, mut names, mut chain) = (directory, Vec::new(), vec![directory]);
        while ino != Ino::ROOT.0 {
            let found = self.future_name_of(ino).await?;
            let Some((parent, name)) = found.filter(|_| names.len() <= DEPTH_MAX) else {
                return Ok(None);
            };
            ino = parent;
            names.push(name);
            chain.push(ino);
        }
        chain.reverse();
        let path = names
            .iter()
            .rfold("/".to_owned(), |above, name| path::join(&above, name));
        Ok(Some((path, chain)))
    }

    /// Returns the parent and the name that a directory has after the commit, or `None` if it is unlinked.
    async fn future_name_of(&self, directory: u64) -> Result<Option<(u64, String)>> {
        let name_in = |record: &InodeRecord| (record.parent, record.name.clone());
        let name = match self.loaded_inode(directory) {
            Some(record) => Some(name_in(record)),
            None => self
                .view
                .inode(directory)
                .await?
                .map(|it| name_in(&it.record)),
        };
        Ok(name.filter(|name| {
            let slot = self.dentries.get(name);
            slot.is_none_or(|slot| slot.now.is_some_and(|now| now.ino == directory))
        }))
    }

    /// Returns whether the subzones that are removed as empty directories still have no files.
    pub(super) async fn subzones_are_empty(&self) -> Result<bool> {
        let mounts = &self.tree().mounts;
        for point in &self.empty {
            if mounts.is_subzone(*point) && !mounts.files()?.is_empty(*point).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Keeps an undo, a merge or the like from removing files that it has not examined.
    async fn check_operation_may_remove(&self, operation: &str, point: u64) -> Result<()> {
        let (mounts, nobody) = (&self.tree().mounts, Authors::default());
        let is_allowed = if is_forked(point) {
            // An undo has looked for the work of others when it was planned.
            operation == UNDO || !mounts.files()?.has_work(point, &nobody).await?
        } else if mounts.is_subzone(point) {
            operation == RESTORE || mounts.files()?.is_empty(point).await?
        } else {
            return Err(Error::conflict(
                "this would remove a mount of another zone; unmount it first with `nexus zones \
                 unmount`, or limit the request to other paths",
            ));
        };
        if is_allowed {
            return Ok(());
        }
        Err(Error::conflict(
            "this would remove a directory that has files in another zone; remove it first with \
             `nexus rm -r`, or limit the request to other paths",
        ))
    }

    /// Checks that the caller could remove all files of this zone, as one directory.
    pub async fn permit_removal_of_zone(&self) -> Result<()> {
        let (caller, root) = (self.caller, [Ino::ROOT.0]);
        // The zone above decides about the name.
        caller.permit(Action::Write, "/", &root).await?;
        caller.permit_below(Action::Delete, "/", &root).await?;
        for (_, chain) in self.view.mounts_in(&root).await? {
            self.permit_removal_of(chain.last().copied().unwrap_or_default())
                .await?;
        }
        if let Some(interceptor) = caller.interceptor(false) {
            let mut intent = caller.intent("delete", "/", 0);
            intent.is_of_a_tree = true;
            interceptor.before(intent).await?;
        }
        Ok(())
    }

    /// A subzone decides for itself. Any other zone is unmounted, which takes an administrator.
    async fn permit_removal_of(&self, point: u64) -> Result<()> {
        let mounts = &self.tree().mounts;
        if is_forked(point) {
            return Ok(());
        }
        if mounts.is_subzone(point) {
            return mounts
                .files()?
                .permit_removal(&self.caller.context, point)
                .await;
        }
        let is_agent = self.caller.context.principal.kind == PrincipalKind::Agent;
        if is_agent || self.caller.administer().await.is_err() {
            return Err(Error::denied(
                "this would remove a mount of another zone, which only an administrator may do; \
                 remove the other entries, or ask for the zone to be unmounted",
            ));
        }
        Ok(())
    }
}
