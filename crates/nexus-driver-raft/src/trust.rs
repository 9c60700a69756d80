//! Decides which peers count as members.
//!
//! Each member has a key of its own, and the root zone's membership lists the public keys. Removing a
//! member therefore revokes its key. Older versions know only a certificate authority whose key every
//! member holds, so its signature is enough until all members have registered a key.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use tokio::sync::watch;

use crate::credentials::{is_signed, name_of};
use crate::error::removed;
use crate::wire::{Member, Membership};

/// The newest membership that this process knows of. Clones share it.
#[derive(Clone)]
pub(crate) struct Trust(watch::Sender<Membership>);

impl Trust {
    /// Trusts only these keys, or with none, every certificate that the authority has signed.
    pub(crate) fn of_keys(keys: Vec<Bytes>) -> Self {
        Self::of(Membership {
            members: vec![Member {
                keys,
                ..Member::default()
            }],
            ..Membership::default()
        })
    }

    pub(crate) fn of(membership: Membership) -> Self {
        Self(watch::Sender::new(membership))
    }

    /// Adopts a membership unless a newer one is known.
    pub(crate) fn learn(&self, membership: Membership) {
        self.0.send_if_modified(|known| {
            let is_news = membership.index >= known.index && membership != *known;
            if is_news {
                *known = membership;
            }
            is_news
        });
    }

    /// Adds a member that a known member has admitted. Anything else is ignored.
    pub(crate) fn introduce(&self, new: Member) {
        self.0.send_if_modified(|known| {
            let is_admitted = known.get(new.id).is_none()
                && !known.removed.contains(&new.id)
                && known
                    .keys()
                    .is_some_and(|keys| is_signed(&keys, &new.admission_text(), &new.admission));
            known.members.extend(is_admitted.then_some(new));
            is_admitted
        });
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.0.borrow().members.clone()
    }

    /// Returns the keys of all members, or `None` while a member has none.
    pub(crate) fn keys(&self) -> Option<BTreeSet<Bytes>> {
        self.0.borrow().keys()
    }

    /// Checks the certificate with which a peer has completed a TLS handshake, and returns its key.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for a removed member. `Unavailable` for an unknown key, which may belong to
    /// a member that this process has not heard of yet.
    pub(crate) fn check(&self, certificate: &CertificateDer<'_>) -> Result<Bytes> {
        let unknown = || {
            Error::unavailable(
                "the certificate's key belongs to no known member; an invitation or a copy of a data \
                 folder from before a key rotation is no longer valid",
            )
        };
        let parsed = ParsedCertificate::try_from(certificate).map_err(|_| unknown())?;
        let is_named = |id: &&u64| {
            let name = ServerName::try_from(name_of(Some(**id)));
            name.is_ok_and(|name| rustls::client::verify_server_name(&parsed, &name).is_ok())
        };
        if let Some(id) = self.0.borrow().removed.iter().find(is_named) {
            return Err(removed(*id));
        }
        let key = Bytes::copy_from_slice(&parsed.subject_public_key_info());
        let is_listed = |key: &Bytes| self.keys().is_none_or(|keys| keys.contains(key));
        Some(key).filter(is_listed).ok_or_else(unknown)
    }

    pub(crate) fn member(&self, id: u64) -> Option<Member> {
        self.0.borrow().get(id).cloned()
    }

    /// Returns whether a member has registered this key. The authority's signature is never enough.
    pub(crate) fn lists(&self, key: &Bytes) -> bool {
        self.0
            .borrow()
            .members
            .iter()
            .any(|it| it.keys.contains(key))
    }

    pub(crate) async fn until_revoked(self, key: Bytes) {
        let mut changes = self.0.subscribe();
        while self.lists(&key) && changes.changed().await.is_ok() {}
    }

    /// Waits until the certificate is trusted, or until it is not.
    pub(crate) async fn until(&self, certificate: &CertificateDer<'_>, is_trusted: bool) {
        let mut changes = self.0.subscribe();
        while self.check(certificate).is_ok() != is_trusted && changes.changed().await.is_ok() {}
    }
}
