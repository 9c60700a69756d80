//! Removes directories that S3 does not show.

use nexus_kernel::Result;
use nexus_service_api::Action;

use super::bucket::{Bucket, inode_of};
use super::description::IMPLIED_KEY;
use crate::forks::part_of;
use crate::path;
use crate::records::MOUNT;
use crate::resolve::ResolvedPath;
use crate::steps::Step;
use crate::tx::Tx;
use crate::types::RemoveOptions;
use crate::types::objects::ListObjects;

/// The number of empty directories that one commit removes from a bucket.
pub(super) const DIRECTORIES_MAX: usize = 200;

#[nexus_macros::declare_send]
impl Bucket {
    /// Removes the directory at `key` if it holds only empty directories, and no versions.
    pub(super) async fn make_way(&self, tx: &mut Tx<'_>, key: &str) -> Result<()> {
        let (mut found, mut next) = (vec![self.path_of(key)?], 0);
        while let Some(path) = found.get(next).cloned() {
            let place = self.locate(&*tx, &path).await?;
            if !self.is_dispensable(tx, &place).await? {
                return Ok(());
            }
            let (children, _) = tx
                .children(place.found()?.ino, None, DIRECTORIES_MAX)
                .await?;
            found.extend(children.iter().map(|it| path::join(&path, &it.name)));
            if found.len() > DIRECTORIES_MAX {
                return Ok(());
            }
            next += 1;
        }
        if self.keeps_directories {
            // Versions that a suspension hides count too, because they show again later.
            let versioned = Self {
                shows_versions: true,
                ..self.clone()
            };
            let first = ListObjects {
                prefix: format!("{key}/"),
                versions: true,
                limit: 1,
                ..ListObjects::default()
            };
            if !versioned.list(first).await?.entries.is_empty() {
                return Ok(());
            }
        }
        while let Some(path) = found.pop() {
            // A file may have arrived meanwhile, which the next attempt finds.
            remove(tx, &path, true).await.inspect_err(|_| tx.tear())?;
        }
        Ok(())
    }

    /// Returns whether `place` is a directory that the caller may remove, that has no metadata, roles
    /// or quota, and that is not the top of a mount, fork or attached store.
    pub(super) async fn is_dispensable(
        &self,
        tx: &mut Tx<'_>,
        place: &ResolvedPath<'_>,
    ) -> Result<bool> {
        let (Some(ino), Some((parent, _))) = (inode_of("/", place), Tx::name_of(place)) else {
            return Ok(false);
        };
        let tree = tx.tree();
        Ok(place.found()?.kind != MOUNT
            && part_of(parent) == part_of(ino)
            && tree
                .external()
                .is_none_or(|it| it.holds(parent) == it.holds(ino))
            && tree.quotas_of(ino).is_empty()
            && tx.permit(Action::Delete, place).await.is_ok()
            && tx.inode(ino).await?.is_some()
            && tx
                .metadata_keys(ino)
                .await?
                .iter()
                .all(|it| it == IMPLIED_KEY)
            && !self.has_roles(&place.chain).await?)
    }

    /// A link from a directory to its parent would cross exactly the roles of that directory.
    async fn has_roles(&self, chain: &[u64]) -> Result<bool> {
        let (authorizer, parent) = (&self.files.zone.authorizer, &chain[..chain.len() - 1]);
        authorizer.link_crosses_roles(chain, parent, false).await
    }
}

pub(super) async fn remove(tx: &mut Tx<'_>, path: &str, only_directory: bool) -> Result<()> {
    let step = Step::Remove {
        path: path.to_owned(),
        options: RemoveOptions::default(),
        only_directory,
    };
    Box::pin(step.apply(tx)).await.map(drop)
}
