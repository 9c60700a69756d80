//! What the service stands on.

use std::sync::{Arc, OnceLock};

use nexus_api::Grant;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Files, Object};
use nexus_service_api::{Clock, Context, KeyService, Places, PrincipalKind, Rights};

use super::ledger::Ledger;
use super::names::{Known, unescaped};
use super::personal::Personal;
use super::standing::Standing;
use super::ways::Ways;
use crate::authorizer::{KeyAuthorizer, administer};

/// The roles, groups and relationships of a zone; [`SharingAuthorizer::open`](super::SharingAuthorizer::open)
/// makes it.
///
/// # Cancel safety
///
/// A change that has begun goes on to its end when its future is dropped.
#[derive(nexus_macros::SendSync)]
pub struct Shares {
    pub(super) ledger: Arc<Ledger>,
    /// None where personal directories are open.
    pub(super) personal: Option<Personal>,
    pub(super) places: Arc<dyn Places>,
    pub(super) keys: Arc<dyn KeyService>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) by_key: KeyAuthorizer,
    pub(super) ways: Ways,
    pub(crate) links: OnceLock<LinksTo>,
}

/// Finds the public links that show a path, as roles.
pub(crate) type LinksTo = Box<dyn Fn(&str) -> Vec<Grant> + Send + Sync>;

#[compile_once]
impl Shares {
    /// Answers `PermissionDenied` to who may not administer the zone.
    pub async fn administer(&self, who: &Context) -> Result<()> {
        who.principal.check_in_force(|| self.clock.now())?;
        administer(&self.by_key, who).await
    }

    pub(super) fn links_to(&self, path: &str) -> Vec<Grant> {
        self.links.get().map_or_else(Vec::new, |links| links(path))
    }

    /// Asks about a caller's roles, as they are at one moment.
    pub(super) fn standing<T>(
        &self,
        who: &Context,
        ask: impl FnOnce(&Standing<'_>) -> T,
    ) -> Result<T> {
        let index = self.ledger.index()?;
        Ok(ask(&self.standing_in(&index, who)))
    }

    /// The same; none in a zone without relationships, where keys alone decide.
    pub(super) fn standing_if_any<T>(
        &self,
        who: &Context,
        ask: impl FnOnce(&Standing<'_>) -> T,
    ) -> Result<Option<T>> {
        let index = self.ledger.index()?;
        Ok((!index.engine().is_empty()).then(|| ask(&self.standing_in(&index, who))))
    }

    fn standing_in<'a>(&self, index: &'a Files, who: &Context) -> Standing<'a> {
        let delegation = self.keys.delegation(&who.principal);
        Standing::new(index, &who.principal, delegation.as_ref(), self.clock.now())
    }

    /// The most that their account lets a subject do; none if they are kept out.
    pub(super) fn rights_max(&self, subject: &Object) -> Option<Rights> {
        let mut kinds = [PrincipalKind::User, PrincipalKind::Agent].into_iter();
        let kind = kinds.find(|kind| kind.as_str() == subject.kind);
        kind.map_or(Some(Rights::Admin), |kind| {
            self.keys.rights_max(kind, &unescaped(&subject.id))
        })
    }

    pub(super) async fn known(&self) -> Result<Known<'_>> {
        let keys = self
            .keys
            .list(&Context::system(), usize::MAX, None)
            .await?
            .keys;
        Ok(Known {
            keys,
            people: &*self.keys,
            ledger: &self.ledger,
        })
    }
}
