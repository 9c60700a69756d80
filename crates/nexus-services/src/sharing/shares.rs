//! [`Shares`], the sharing service of a zone, with its dependencies and common helpers.

use std::sync::{Arc, OnceLock};

use nexus_api::Grant;
use nexus_api::personal::Placement;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Files, Object};
use nexus_service_api::{Clock, Context, KeyService, Places, PrincipalKind, Rights, Service};
use serde::{Deserialize, Serialize};

use super::effective_access::EffectiveAccess;
use super::grant_ancestors::GrantAncestors;
use super::names::{SubjectResolver, unescaped};
use super::personal::Personal;
use super::relation_store::RelationStore;
use crate::authorizer::{KeyAuthorizer, administer};
use crate::profile::Profile;
use crate::register::{Register, Registered};

/// The roles, groups and relationships of a zone.
/// [`SharingAuthorizer::open`](super::SharingAuthorizer::open) creates it.
///
/// # Cancel safety
///
/// A change that has started runs to completion even if its future is dropped.
#[derive(nexus_macros::SendSync)]
pub struct Shares {
    pub(super) relation_store: Arc<RelationStore>,
    /// `None` if personal directories are not private.
    pub(super) personal: Option<Personal>,
    pub(super) surroundings: Register<Surroundings>,
    pub(super) places: Arc<dyn Places>,
    pub(super) keys: Arc<dyn KeyService>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) by_key: KeyAuthorizer,
    pub(super) ancestors: GrantAncestors,
    /// The groups of an external directory, which exist even without members.
    pub(crate) provisioned: Register<Profile>,
    pub(crate) links: OnceLock<LinksTo>,
}

/// The tree around a subzone. `nexus-knowledge` reads this row too.
#[doc(hidden)]
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct Surroundings {
    /// Where the subzone is.
    pub placement: Placement,
    /// The memory directories in or around it that are registered in the zones above.
    pub registered: Vec<String>,
}

impl Registered for Surroundings {
    const SERVICE: Service = Service {
        name: "placement",
        secret: false,
    };
    const NOUN: &'static str = "placement";
    const BYTES_MAX: usize = 512 << 10;
}

/// Finds the public links that expose a path, as viewer grants.
pub(crate) type LinksTo = Box<dyn Fn(&str) -> Vec<Grant> + Send + Sync>;

#[compile_once]
impl Shares {
    /// Returns `PermissionDenied` unless the caller may administer the zone.
    pub async fn administer(&self, who: &Context) -> Result<()> {
        who.principal.check_in_force(|| self.clock.now())?;
        administer(&self.by_key, who).await
    }

    pub(super) fn links_to(&self, path: &str) -> Vec<Grant> {
        self.links.get().map_or_else(Vec::new, |links| links(path))
    }

    /// Calls `ask` with a consistent view of the caller's effective access.
    pub(super) fn with_access<T>(
        &self,
        who: &Context,
        ask: impl FnOnce(&EffectiveAccess<'_>) -> T,
    ) -> Result<T> {
        let index = self.relation_store.index()?;
        Ok(ask(&self.effective_access_in(&index, who)))
    }

    /// Like `with_access`, but returns `None` in a zone without relationships, where keys alone
    /// decide for everybody but guests.
    pub(super) fn with_access_if_any<T>(
        &self,
        who: &Context,
        ask: impl FnOnce(&EffectiveAccess<'_>) -> T,
    ) -> Result<Option<T>> {
        let index = self.relation_store.index()?;
        let applies = !index.engine().is_empty() || who.principal.guest().is_some();
        Ok(applies.then(|| ask(&self.effective_access_in(&index, who))))
    }

    fn effective_access_in<'a>(&self, index: &'a Files, who: &Context) -> EffectiveAccess<'a> {
        let delegation = self.keys.delegation(&who.principal);
        EffectiveAccess::new(index, &who.principal, delegation.as_ref(), self.clock.now())
    }

    /// Returns the maximum rights that a subject's account allows, or `None` if the subject is
    /// disabled, deleted or suspended.
    pub(super) fn rights_max(&self, subject: &Object) -> Option<Rights> {
        let mut kinds = [PrincipalKind::User, PrincipalKind::Agent].into_iter();
        let kind = kinds.find(|kind| kind.as_str() == subject.kind);
        kind.map_or(Some(Rights::Admin), |kind| {
            self.keys.rights_max(kind, &unescaped(&subject.id))
        })
    }

    pub(super) async fn known(&self) -> Result<SubjectResolver<'_>> {
        let keys = self
            .keys
            .list(&Context::system(), usize::MAX, None)
            .await?
            .keys;
        Ok(SubjectResolver {
            keys,
            people: &*self.keys,
            relation_store: &self.relation_store,
            provisioned: &self.provisioned,
        })
    }
}
