//! Queries on delegation and restricted directories, which services use to avoid exposing private
//! data.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Principal;

use crate::session::Session;
use crate::types::At;

#[compile_once]
impl Session {
    /// Returns the principal that delegated its rights to the caller, or `None` if the caller has
    /// its own.
    #[must_use]
    pub fn delegator(&self) -> Option<Principal> {
        self.zone.authorizer.delegator(self.context())
    }

    /// Returns whether any directory on `path` is restricted or denies access to someone.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn is_restricted(&self, path: &str) -> Result<bool> {
        let (_, inodes) = self.locate(path, At::Latest).await?;
        self.zone.authorizer.restricts(&inodes)
    }

    /// Returns whether a file may have other readers than the directory that `path` names: it has
    /// its own roles or share links, or `path` is not its real path. Hard links are not considered.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn has_own_readers(&self, path: &str) -> Result<bool> {
        let (real, inodes) = self.locate(path, At::Latest).await?;
        let above = &inodes[..inodes.len().saturating_sub(1)];
        let directory = &real[..real.rfind('/').unwrap_or_default().max(1)];
        let authorizer = &self.zone.authorizer;
        Ok(real != path
            || authorizer.link_crosses_roles(&inodes, above, false).await?
            || !self.warnings_of_copy(directory, path).await?.is_empty())
    }

    /// Returns whether `directory` may exclude someone who can use `top`. That is so if
    /// `directory`, or a directory between the two, is restricted or denies access to someone.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat), for either path.
    pub async fn is_restricted_within(&self, directory: &str, top: &str) -> Result<bool> {
        let (_, inodes) = self.locate(directory, At::Latest).await?;
        let (_, above) = self.locate(top, At::Latest).await?;
        let shared = inodes.iter().zip(&above).take_while(|(a, b)| a == b);
        self.zone.authorizer.restricts(&inodes[shared.count()..])
    }
}
