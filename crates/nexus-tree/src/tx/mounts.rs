//! Protects mount points from the operations that would remove or duplicate them.

use nexus_api::ZONE_MOUNT;
use nexus_kernel::{Error, Result};
use nexus_service_api::PrincipalKind;

use super::Tx;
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
        if removed.is_empty() || self.view.mounts_in(&removed).await?.is_empty() {
            return Ok(false);
        }
        if self.operation.is_some() {
            return Err(Error::conflict(
                "this would remove a mount of another zone; unmount it first with `nexus zones \
                 unmount`, or limit the request to other paths",
            ));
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
