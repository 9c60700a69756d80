//! SCIM tokens, with which an external directory manages users and groups.
//!
//! A token is stored as a key, so it is listed, limited and revoked like one. Its secret is hashed
//! differently, so no version of Nexus accepts it as an API key.

use nexus_api::CreateScimToken;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, CreatedKey, NewKey, Principal, PrincipalKind, Rights};

use super::People;
use super::record::Record;
use super::secret::Secret;
use crate::task::run_to_completion;

fn token_hash(key_hash: blake3::Hash) -> blake3::Hash {
    blake3::derive_key("nexus scim token", key_hash.as_bytes()).into()
}

fn make_token(record: &mut Record) {
    record.info.id = format!("scim-{}", record.info.key_id);
    (record.hash, record.is_for_scim) = (token_hash(record.hash), true);
}

#[compile_once]
impl People {
    /// Creates a SCIM token. Returns `PermissionDenied` unless a person who administers the zone calls it.
    pub async fn create_scim_token(
        &self,
        who: &Context,
        request: CreateScimToken,
    ) -> Result<CreatedKey> {
        self.keys.permit_person(who, "create a SCIM token").await?;
        let new = NewKey {
            name: "SCIM token".into(),
            kind: PrincipalKind::Agent,
            id: "scim".into(),
            zone: self.parts().zone.clone(),
            rights: Rights::ReadOnly,
            prefix: None,
            expires: request.expires,
        };
        let (keys, who) = (self.keys.clone(), who.clone());
        run_to_completion(async move {
            let changing = keys.store.changing(&who).await?;
            keys.store.make_with(&changing, new, make_token).await
        })
        .await
    }

    /// Returns the principal of a valid SCIM token, or `Unauthenticated`.
    pub fn authenticate_scim(&self, token: &str) -> Result<Principal> {
        let table = self.keys.store.table.load();
        let key = Secret::parse(token).and_then(|secret| {
            table
                .get(secret.key_id())
                .filter(|key| key.record.hash == token_hash(secret.hash()))
        });
        key.and_then(|key| self.keys.store.bearer(&table, key)).ok_or_else(|| {
            Error::unauthenticated(
                "the SCIM token is missing, invalid, expired or revoked; create one with `nexus \
                 users scim-token`, and send it as `Authorization: Bearer`",
            )
        })
    }

    /// Checks that the caller's credential is a SCIM token that is still valid.
    pub(super) fn check_scim_token(&self, who: &Principal) -> Result<()> {
        let table = self.keys.store.table.load();
        let key = who
            .key_id
            .as_ref()
            .and_then(|id| table.get(id))
            .filter(|key| key.record.is_for_scim);
        match key.and_then(|key| self.keys.store.bearer(&table, key)) {
            Some(token) if token.id == who.id => Ok(()),
            _ => Err(Error::denied(
                "this needs a SCIM token; create one with `nexus users scim-token`",
            )),
        }
    }
}
