//! Warnings for steps that can make files readable by more people.

use nexus_service_api::Target;

use crate::resolve::{End, ResolvedPath};
use crate::tx::Tx;
use crate::types::FileKind;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Adds the warnings for a copy or a fork, which takes the roles of its new location.
    pub async fn warn_of_copy(&mut self, from: &ResolvedPath<'_>, to: &ResolvedPath<'_>) {
        self.warn(from, &to.path, &to.chain).await;
    }

    /// Adds the warnings for a move or a hard link, where the inode keeps the roles that were
    /// granted on it.
    pub(super) async fn warn_of_new_name(
        &mut self,
        from: &ResolvedPath<'_>,
        to: &ResolvedPath<'_>,
    ) {
        let mut inodes = to.chain.clone();
        if matches!(to.end, End::Found(_)) {
            inodes.pop();
        }
        inodes.extend(from.chain.last().copied());
        // Programs in a mount save by renaming within a directory, where the same roles apply.
        if to.asked.is_some() && inodes == from.chain {
            return;
        }
        self.warn(from, &to.path, &inodes).await;
    }

    async fn warn(&mut self, from: &ResolvedPath<'_>, path: &str, inodes: &[u64]) {
        let is_directory = from.kind() == Some(FileKind::Directory);
        let from = Target {
            path: &from.path,
            inodes: &from.chain,
        };
        let authorizer = &self.caller.tree.authorizer;
        let warnings = authorizer.warn_of_new_readers(from, Target { path, inodes }, is_directory);
        let warnings = warnings.await;
        self.warnings.extend(warnings);
    }
}
