//! Rules for following symbolic links when the caller acts on paths that other users control.
//!
//! Any user can create a link to any path. If a workflow followed it with the workflow's rights,
//! the link's creator would in effect gain those rights.

use nexus_kernel::{Error, Result};

use super::Caller;
use crate::resolve::{End, ResolvedPath, resolve};
use crate::types::{At, FileKind, Stat};

#[nexus_macros::declare_send]
impl Caller {
    /// Rejects a path that passes through a link, unless the link is the last component and points
    /// to a file in the same directory with the same owner and roles. The operation uses the same
    /// resolution that is checked here, so a link cannot be swapped in afterwards.
    pub(super) async fn check_links(&self, place: &ResolvedPath<'_>) -> Result<()> {
        let Some(link) = place.links.first() else {
            return Ok(());
        };
        if let ([_], Some((from, above)), Some((to, beside))) = (
            &place.links[..],
            link.chain.split_last(),
            place.chain.split_last(),
        ) && link.path == link.on
            && above == beside
            && place.kind() == Some(FileKind::File)
            && self.have_one_owner(*from, *to).await?
            && !self.crosses_roles(&link.chain, place).await?
        {
            return Ok(());
        }
        Err(Error::denied(
            "automation follows a symbolic link only to a file in the same directory with the same owner and roles; use the real path",
        )
        .with("link", &link.path))
    }

    /// Removes the target from the attributes of a link that the caller must not follow. On a
    /// mount, the kernel follows links itself, using the targets that it reads here.
    pub async fn without_unsafe_target(&self, path: &str, mut stat: Stat) -> Result<Stat> {
        if let Some(target) = stat.target.as_ref().filter(|_| self.distrusts_links)
            && !Box::pin(self.may_read_link(path, stat.ino.0, target)).await?
        {
            stat.target = None;
        }
        Ok(stat)
    }

    /// Returns true if the caller created the link, or if the link is relative, has the same owner
    /// as its target, and crosses no restriction. A matching owner alone is not enough, because a
    /// file's creator may no longer have a role on it.
    async fn may_read_link(&self, path: &str, ino: u64, target: &str) -> Result<bool> {
        let view = self.tree.view(At::Latest).await?;
        let link = view.inode(ino).await?;
        if link.is_some_and(|link| link.record.owner == self.actor()) {
            return Ok(true);
        }
        // The kernel resolves `..` after another link differently from `resolve`.
        let mut names = target.split('/').skip_while(|name| *name == "..");
        if target.starts_with('/') || names.any(|name| name == "..") {
            return Ok(false);
        }
        let place = resolve(&view, path, true).await?;
        let End::Found(found) = place.end else {
            return Ok(false);
        };
        let link = resolve(&view, path, false).await?;
        Ok(self.have_one_owner(ino, found.ino).await?
            && !self.crosses_roles(&link.chain, &place).await?)
    }

    async fn crosses_roles(&self, link: &[u64], target: &ResolvedPath<'_>) -> Result<bool> {
        let is_directory = target.kind() == Some(FileKind::Directory);
        let authorizer = &self.tree.authorizer;
        authorizer
            .link_crosses_roles(link, &target.chain, is_directory)
            .await
    }

    async fn have_one_owner(&self, one: u64, other: u64) -> Result<bool> {
        let view = self.tree.view(At::Latest).await?;
        let both = view.inode(one).await?.zip(view.inode(other).await?);
        Ok(both.is_some_and(|(one, other)| one.record.owner == other.record.owner))
    }
}
