//! What services ask the authorizer in order to keep private things private.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Principal;

use crate::session::Session;
use crate::types::At;

#[compile_once]
impl Session {
    /// Who delegated their rights to the caller; none for a caller with rights of its own.
    #[must_use]
    pub fn delegator(&self) -> Option<Principal> {
        self.zone.authorizer.delegator(self.context())
    }

    /// Whether a directory on `path` is restricted or denies somebody.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn is_restricted(&self, path: &str) -> Result<bool> {
        let (_, inodes) = self.locate(path, At::Latest).await?;
        self.zone.authorizer.restricts(&inodes)
    }

    /// Whether `directory` keeps out somebody who may use `top`: it is restricted or denies somebody, or a directory
    /// between the two does.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat) of either.
    pub async fn is_restricted_within(&self, directory: &str, top: &str) -> Result<bool> {
        let (_, inodes) = self.locate(directory, At::Latest).await?;
        let (_, above) = self.locate(top, At::Latest).await?;
        let shared = inodes.iter().zip(&above).take_while(|(a, b)| a == b);
        self.zone.authorizer.restricts(&inodes[shared.count()..])
    }
}
