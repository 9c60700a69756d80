//! Resolves paths for a caller, so that the failure of an attached store reveals no hidden path.

use nexus_api::UNREACHABLE;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Action;

use super::Caller;
use crate::cache::CachedDentry;
use crate::resolve::{Names, ResolvedPath, resolve};
use crate::types::At;
use crate::view::View;

impl Caller {
    /// Works like [`resolve`], but reports the failure of an attached store only if the caller may see
    /// the path. Otherwise it returns the path as it was last listed, for the usual check to refuse.
    #[nexus_macros::declare_send]
    pub async fn resolve<'p>(
        &self,
        names: &impl Names,
        path: &'p str,
        follow: bool,
    ) -> Result<ResolvedPath<'p>> {
        match resolve(names, path, follow).await {
            Err(error) if error.fact(UNREACHABLE).or(error.fact("store")).is_some() => {
                self.resolve_if_hidden(path, follow, error).await
            }
            place => place,
        }
    }

    fn resolve_if_hidden<'a, 'p: 'a>(
        &'a self,
        path: &'p str,
        follow: bool,
        failure: Error,
    ) -> crate::Compiled<'a, ResolvedPath<'p>> {
        Box::pin(async move {
            let names = LastListed(self.tree.view(At::Latest).await?);
            let place = resolve(&names, path, follow).await?;
            match self.permit_at(Action::Stat, &place).await {
                Err(refusal)
                    if matches!(refusal.kind(), Kind::NotFound | Kind::PermissionDenied) =>
                {
                    Ok(place)
                }
                _ => Err(failure),
            }
        })
    }
}

/// The names that the zone has, without consulting an attached store.
struct LastListed<'v>(View<'v>);

impl Names for LastListed<'_> {
    async fn dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        self.0.stored_dentry(parent, name).await
    }

    async fn link_target(&self, ino: u64) -> Result<Option<String>> {
        Names::link_target(&self.0, ino).await
    }
}
