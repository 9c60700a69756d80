//! Protects mount points from the operations that would remove or duplicate them.

use nexus_api::ZONE_MOUNT;
use nexus_kernel::{Error, Result};
use nexus_service_api::PrincipalKind;

use super::Tx;
use crate::forks::is_forked;
use crate::records::MOUNT;
use crate::resolve::{End, ResolvedPath};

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

    /// Returns whether a mount point belongs to a fork. Refuses to remove it from a fork that stays,
    /// because no merge could apply that.
    async fn goes_with_its_fork(&self, chain: &[u64], removed: &[u64]) -> Result<bool> {
        let point = chain.last().copied().unwrap_or_default();
        let root = self.view.part(point).await?.map(|part| part.root());
        let mut staying = chain.iter().take_while(|ino| !removed.contains(ino));
        if staying.any(|ino| Some(*ino) == root) {
            return Err(Error::conflict(
                "a fork cannot remove a directory that was split off as a zone; remove the files \
                 in it, or the whole fork",
            ));
        }
        Ok(is_forked(point))
    }

    /// Removing a mount point unmounts it, which only an administrator may do, and only on purpose.
    /// Returns whether the transaction removes one.
    pub(super) async fn check_unmounts(&self) -> Result<bool> {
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
        if removed.is_empty() {
            return Ok(false);
        }
        let mounts = self.view.mounts_in(&removed).await?;
        if mounts.is_empty() {
            return Ok(false);
        }
        if self.operation.is_some() {
            return Err(Error::conflict(
                "this would remove a mount of another zone; unmount it first with `nexus zones \
                 unmount` (or remove its fork with `nexus rm -r`), or limit the request to other paths",
            ));
        }
        let mut are_of_forks = true;
        for (_, chain) in &mounts {
            are_of_forks &= self.goes_with_its_fork(chain, &removed).await?;
        }
        if are_of_forks {
            return Ok(true);
        }
        let is_agent = self.caller.context.principal.kind == PrincipalKind::Agent;
        if is_agent || self.caller.administer().await.is_err() {
            return Err(Error::denied(
                "this would remove a mount of another zone, which only an administrator may do; \
                 remove the other entries, or ask for the zone to be unmounted",
            ));
        }
        Ok(true)
    }
}
