//! The identity of a caller, and the other information that accompanies each request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_kernel::{Error, Result, Timestamp};

use crate::{Fence, Guest};

use nexus_api::personal::{Home, Placement};
pub use nexus_api::{PrincipalKind, Rights};

/// Everything a request carries besides its arguments. Cheap to clone.
#[derive(Clone, Debug, nexus_macros::SendSync)]
pub struct Context {
    /// The caller, as identified by its credential.
    pub principal: Arc<Principal>,
    /// The actor on whose behalf the principal acts, if its credential allows that, in the form
    /// that [`parse_actor`] accepts. It is only recorded: permissions depend on the principal
    /// alone.
    ///
    /// [`parse_actor`]: crate::parse_actor
    pub on_behalf_of: Option<Arc<str>>,
    /// The name of the session, which groups related operations in the log.
    pub session: Option<Arc<str>>,
    /// The name that the calling program reports. For a mount, it identifies the calling process.
    pub program: Option<Arc<str>>,
    /// The id of this request in logs and operation records.
    pub request_id: Option<Arc<str>>,
    /// The time after which the response is no longer useful. Long operations stop then.
    pub deadline: Option<Timestamp>,
    /// Leases that must be held for any change to be committed, up to
    /// [`FENCES_MAX`](crate::FENCES_MAX).
    pub fences: Vec<Fence>,
}

impl Context {
    /// Creates a context that has only a principal.
    #[must_use]
    pub fn new(principal: Arc<Principal>) -> Self {
        Self {
            principal,
            on_behalf_of: None,
            session: None,
            program: None,
            request_id: None,
            deadline: None,
            fences: Vec::new(),
        }
    }

    /// Creates a context with unrestricted access, for the node itself or a program that embeds it.
    #[must_use]
    pub fn system() -> Self {
        Self::new(Arc::new(Principal::system()))
    }

    /// Checks that the deadline has not passed.
    ///
    /// # Errors
    ///
    /// `Unavailable` if `now` is at or after the deadline.
    pub fn check_deadline(&self, now: Timestamp) -> Result<()> {
        match self.deadline {
            Some(deadline) if now >= deadline => Err(Error::unavailable(
                "the request's deadline passed before it finished; make the request \
                 smaller or allow more time",
            )),
            _ => Ok(()),
        }
    }
}

/// A user, an agent or the system, and what its credential grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The type of caller.
    pub kind: PrincipalKind,
    /// The caller's name, which is unique within its kind and zone.
    pub id: String,
    /// The public id of the caller's API key. It is `None` for the system.
    pub key_id: Option<String>,
    /// The zone the credential is bound to.
    pub zone: String,
    /// The caller's rights in that zone.
    pub rights: Rights,
    /// If set, the absolute path to which the caller is confined. The string can hold several
    /// paths; see [`prefixes`](Self::prefixes).
    pub prefix: Option<String>,
    /// When the credential expires.
    pub expires: Option<Timestamp>,
    /// Whether the credential has been revoked.
    pub revocation: Revocation,
}

/// A shared flag that marks a principal's credential as no longer valid, because it was revoked or
/// was changed so that the principal is out of date. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct Revocation {
    is_revoked: Arc<AtomicBool>,
    /// The terms of a guest's visit, which end with the mount. They are kept here because
    /// [`Principal`] is a released struct, and cannot gain a field.
    guest: Option<Arc<Guest>>,
    pub(crate) home: Option<Arc<(Placement, Home)>>,
    delegation: Option<Arc<crate::Delegation>>,
    is_from_other_site: bool,
    pub(crate) proposal: Option<Arc<str>>,
    pub(crate) entered_proposal: Option<Arc<str>>,
    is_approving: bool,
}

impl Revocation {
    /// Invalidates the credential permanently.
    pub fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Release);
    }

    /// Returns whether a clone of this flag exists, as it does while a request uses the credential.
    #[doc(hidden)]
    #[must_use]
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.is_revoked) > 1
    }

    /// Returns whether both flags belong to the same credential.
    #[doc(hidden)]
    #[must_use]
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.is_revoked, &other.is_revoked)
    }

    /// Returns whether the credential has been invalidated.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        let guest = self.guest.as_ref();
        self.is_revoked.load(Ordering::Acquire)
            || guest.is_some_and(|guest| guest.mount.is_revoked() || guest.key.is_revoked())
    }
}

impl PartialEq for Revocation {
    fn eq(&self, other: &Self) -> bool {
        self.is_revoked() == other.is_revoked() && self.guest == other.guest
    }
}

impl Eq for Revocation {}

impl Principal {
    /// Returns the principal of the node itself.
    #[must_use]
    pub fn system() -> Self {
        Self {
            kind: PrincipalKind::System,
            id: "system".into(),
            key_id: None,
            zone: "root".into(),
            rights: Rights::Admin,
            prefix: None,
            expires: None,
            revocation: Revocation::default(),
        }
    }

    /// Returns the same principal as a guest, whose credential lasts as long as both the mount and
    /// the key in `guest`.
    #[must_use]
    pub fn visiting(self, guest: Guest) -> Self {
        let revocation = Revocation {
            guest: Some(Arc::new(guest)),
            ..Revocation::default()
        };
        Self { revocation, ..self }
    }

    /// Records the delegation behind a key that only another site of the zone knows.
    #[doc(hidden)]
    #[must_use]
    pub fn delegated_elsewhere(mut self, delegation: crate::Delegation) -> Self {
        self.revocation.delegation = Some(Arc::new(delegation));
        self
    }

    /// Returns the delegation of a key that was [delegated elsewhere](Self::delegated_elsewhere).
    #[doc(hidden)]
    #[must_use]
    pub fn delegation_elsewhere(&self) -> Option<&crate::Delegation> {
        self.revocation.delegation.as_deref()
    }

    /// Marks a principal that another site of the zone has described, and that this node has not
    /// authenticated.
    #[doc(hidden)]
    #[must_use]
    pub fn vouched_for_by_other_site(mut self) -> Self {
        self.revocation.is_from_other_site = true;
        self
    }

    /// Returns whether the principal is [only described](Self::vouched_for_by_other_site).
    #[doc(hidden)]
    #[must_use]
    pub const fn is_from_other_site(&self) -> bool {
        self.revocation.is_from_other_site
    }

    /// Marks the principal for one change, which installs work that it was found fit to approve.
    #[doc(hidden)]
    #[must_use]
    pub fn approving(mut self) -> Self {
        self.revocation.is_approving = true;
        self
    }

    /// Returns whether the principal is [approving](Self::approving).
    #[doc(hidden)]
    #[must_use]
    pub const fn is_approving(&self) -> bool {
        self.revocation.is_approving
    }

    /// Returns the terms of the visit, if the principal came from another zone through a mount.
    #[must_use]
    pub fn guest(&self) -> Option<&Guest> {
        self.revocation.guest.as_deref()
    }

    /// Returns the paths to which the principal is confined. There are none if it can access the
    /// whole zone.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        crate::split_prefixes(self.prefix.as_deref())
    }

    /// Returns the principal's name as it appears in records: `kind:id`.
    #[must_use]
    pub fn actor(&self) -> String {
        format!("{}:{}", self.kind.as_str(), self.id)
    }

    /// Checks that the credential has not been revoked or expired since authentication, so that
    /// operations in progress stop when it is. `now` is called only if the credential has an expiry
    /// time.
    ///
    /// # Errors
    ///
    /// `Unauthenticated` if the credential is no longer valid.
    pub fn check_in_force(&self, now: impl FnOnce() -> Timestamp) -> Result<()> {
        let expired = || self.expires.is_some_and(|end| end <= now());
        if self.revocation.is_revoked() || expired() {
            if self.guest().is_some_and(|guest| guest.mount.is_revoked()) {
                return Err(crate::guest::mount_ended());
            }
            return Err(Error::unauthenticated(
                "the key was revoked, changed or has expired; ask an administrator for a new one",
            ));
        }
        Ok(())
    }
}
