//! Client methods that manage API keys, collect garbage and verify a zone.

use futures::stream::BoxStream;
use nexus_api::{
    CollectGarbage, CreateKey, GcReport, GetKey, Identity, Key, LimitKey, ListKeys, NewKey, Rate,
    RevokeKey, UpdateKey, Verify, VerifyProgress, Whoami, ask,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{KeyUpdate, NewKeyOptions};
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Returns the identity and rights of the client's API key.
    ///
    /// # Errors
    ///
    /// Returns `Unauthenticated` if the key is unknown, revoked or expired.
    pub async fn whoami(&self) -> Result<Identity> {
        self.call(Whoami::default()).await
    }

    /// Creates an API key. Requires admin rights.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` without admin rights, and `InvalidArgument` for invalid options.
    pub async fn create_key(&self, options: NewKeyOptions) -> Result<NewKey> {
        let ask = ask!(CreateKey {
            ..options.{name, kind, id, zone, rights, prefix, expires}
        });
        self.call(ask).await
    }

    /// Lists all API keys, including revoked ones. Requires admin rights.
    #[must_use]
    pub fn keys(&self) -> BoxStream<'static, Result<Key>> {
        all_pages!(self, ListKeys::default(), keys)
    }

    /// Returns the properties of an API key. Requires admin rights.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the key does not exist, and `PermissionDenied` if the caller lacks the
    /// rights.
    pub async fn key(&self, key_id: &str) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(GetKey { key_id })).await
    }

    /// Changes an API key. The change applies from the next call that uses the key. Requires admin
    /// rights.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the key does not exist, `PermissionDenied` without admin rights,
    /// `InvalidArgument` if the key is revoked, and `Conflict` if the zone would lose its last
    /// admin key that does not expire.
    pub async fn update_key(&self, key_id: &str, update: KeyUpdate) -> Result<Key> {
        let ask = ask!(UpdateKey {
            key_id: key_id.to_owned(),
            ..update.{name, rights, expires}
        });
        self.call(ask).await
    }

    /// Sets the rate limit of an API key. `None` selects the node's default. Requires admin rights.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the key does not exist, `PermissionDenied` without admin rights, and
    /// `InvalidArgument` if the key is revoked.
    pub async fn limit_key(&self, key_id: &str, rate: Option<Rate>) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(LimitKey { key_id, rate })).await
    }

    /// Revokes an API key with immediate effect. Requires admin rights, unless the caller delegated
    /// the key.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the key does not exist, and `PermissionDenied` if the caller lacks the
    /// rights.
    pub async fn revoke_key(&self, key_id: &str) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(RevokeKey { key_id })).await
    }

    /// Removes history that retention policies no longer keep, and unreferenced content. A dry run
    /// only counts them. Requires admin rights.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` without admin rights.
    pub async fn gc(&self, dry_run: bool) -> Result<GcReport> {
        self.call(ask!(CollectGarbage { dry_run })).await
    }

    /// Reads all stored data, checks it against its hashes, and streams progress reports. Requires
    /// admin rights.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` without admin rights.
    pub async fn verify(&self) -> Result<BoxStream<'static, Result<VerifyProgress>>> {
        self.stream(Verify::default()).await
    }
}
