//! Keys and care.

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
    /// Who the key says the caller is.
    ///
    /// # Errors
    ///
    /// `Unauthenticated` for a key that is unknown, revoked or expired.
    pub async fn whoami(&self) -> Result<Identity> {
        self.call(Whoami::default()).await
    }

    /// Makes a key. Needs a key with admin rights.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, `InvalidArgument`.
    pub async fn create_key(&self, options: NewKeyOptions) -> Result<NewKey> {
        let ask = ask!(CreateKey {
            ..options.{name, kind, id, zone, rights, prefix, expires}
        });
        self.call(ask).await
    }

    /// Every key, revoked ones included. Needs a key with admin rights.
    #[must_use]
    pub fn keys(&self) -> BoxStream<'static, Result<Key>> {
        all_pages!(self, ListKeys::default(), keys)
    }

    /// What is known of one key. Needs a key with admin rights.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn key(&self, key_id: &str) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(GetKey { key_id })).await
    }

    /// Changes a key, with effect on the next call that comes with it. Needs a key with admin
    /// rights.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`, `InvalidArgument` for a key that was revoked, `Conflict`
    /// for the last admin key that does not expire.
    pub async fn update_key(&self, key_id: &str, update: KeyUpdate) -> Result<Key> {
        let ask = ask!(UpdateKey {
            key_id: key_id.to_owned(),
            ..update.{name, rights, expires}
        });
        self.call(ask).await
    }

    /// Sets how often a key may ask; `None` for as often as the node lets every key. Needs a key
    /// with admin rights.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`, `InvalidArgument` for a key that was revoked.
    pub async fn limit_key(&self, key_id: &str, rate: Option<Rate>) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(LimitKey { key_id, rate })).await
    }

    /// Ends a key at once. Needs a key with admin rights.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn revoke_key(&self, key_id: &str) -> Result<Key> {
        let key_id = key_id.to_owned();
        self.call(ask!(RevokeKey { key_id })).await
    }

    /// Removes what retention lets go of history, and content that nothing refers to any more, or
    /// just counts it. Needs a key with
    /// admin rights.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub async fn gc(&self, dry_run: bool) -> Result<GcReport> {
        self.call(ask!(CollectGarbage { dry_run })).await
    }

    /// Reads everything back and compares it with its hashes, reporting as it goes. Needs a key
    /// with admin rights.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub async fn verify(&self) -> Result<BoxStream<'static, Result<VerifyProgress>>> {
        self.stream(Verify::default()).await
    }
}
