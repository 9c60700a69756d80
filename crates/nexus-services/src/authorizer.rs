//! The authorizer that decides requests by an API key's rights and path prefixes.

use async_trait::async_trait;
use nexus_api::proposal_paths;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Action, Authorizer, Context, Principal, PrincipalKind, Rights, Target};

use crate::prefix::{self, Place, place_for};

#[cfg(test)]
mod tests;

/// An authorizer that uses only the principal's zone, rights and path prefixes.
///
/// * The system principal may do anything.
/// * A credential of another zone may do nothing.
/// * At and below the prefix, the rights decide: read-only allows stat and read, and read-write
///   also allows changes.
/// * The ancestors of the prefix may be stat-ed, so that listings lead to the prefix. Everything
///   else outside the prefix is refused.
/// * A key that proposes changes nothing outside its proposal, whatever rights its principal is given.
/// * Administration requires admin rights without a prefix, because it affects the whole zone.
///
/// A prefix is a path, so a file that is moved out of it becomes inaccessible, and a file that is
/// moved into it becomes accessible. If a key has several prefixes, the most permissive one for the
/// path applies.
#[derive(Clone, Debug)]
pub struct KeyAuthorizer {
    zone: String,
}

impl KeyAuthorizer {
    /// Creates the authorizer for the named zone.
    #[must_use]
    pub fn new(zone: impl Into<String>) -> Self {
        Self { zone: zone.into() }
    }

    pub(crate) fn judge(&self, who: &Context, action: Action, path: &str) -> Result<()> {
        let who = &*who.principal;
        self.decide(who, action, path)
            .map_err(|why| self.refusal(why, who, action, path))
    }

    pub(crate) fn reaches_all_below(&self, who: &Context, path: &str) -> bool {
        place_for(&who.principal, path) == Place::Within
            && self.decide(&who.principal, Action::Stat, path).is_ok()
    }

    fn decide(&self, who: &Principal, action: Action, path: &str) -> Result<(), Refusal> {
        if who.kind == PrincipalKind::System {
            return Ok(());
        }
        if who.zone != self.zone {
            return Err(Refusal::Zone);
        }
        if who
            .proposal()
            .is_some_and(|id| !may_propose(id, action, path))
        {
            return Err(Refusal::Proposes);
        }
        if who.rights < needed(action) {
            return Err(Refusal::Rights);
        }
        if who.prefix.is_none() {
            return Ok(());
        }
        match (action, place_for(who, path)) {
            (Action::Administer, _) => Err(Refusal::Confined),
            (_, Place::Within) | (Action::Stat, Place::Above) => Ok(()),
            (_, Place::Above | Place::Outside) => Err(Refusal::Prefix),
        }
    }

    fn refusal(&self, why: Refusal, who: &Principal, action: Action, path: &str) -> Error {
        let error = match why {
            Refusal::Zone => {
                Error::denied("this key belongs to another zone; use a key for this zone")
                    .with("zone", &self.zone)
                    .with("key's zone", &who.zone)
            }
            Refusal::Rights => Error::denied(
                "this key lacks the rights for this request; ask an administrator for a \
                 key with the rights needed",
            )
            .with("rights", who.rights.as_str())
            .with("needed", needed(action).as_str()),
            Refusal::Proposes => Error::denied(
                "this key can only propose changes to files, and this request cannot be part of \
                 a proposal; ask a person to do it",
            )
            .with("rights", "propose"),
            Refusal::Confined => Error::denied(
                "a key that is limited to a prefix cannot administer the zone; use an \
                 admin key without a prefix",
            ),
            Refusal::Prefix => Error::denied(
                "the path is outside this key's prefix; use a path under the prefix, or \
                 ask an administrator for a key with a wider prefix",
            ),
        };
        let error = error
            .with("action", action.as_str())
            .with("path", path.escape_debug());
        match prefix::shown(who) {
            Some(prefix) => error.with("prefix", prefix),
            None => error,
        }
    }
}

#[async_trait]
impl Authorizer for KeyAuthorizer {
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()> {
        self.judge(who, action, target.path)
    }

    async fn visible(&self, who: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        let seen = |target: &Target<'_>| {
            self.decide(&who.principal, Action::Stat, target.path)
                .is_ok()
        };
        Ok(targets.iter().map(seen).collect())
    }

    async fn sees_all_below(&self, who: &Context, target: Target<'_>) -> bool {
        self.reaches_all_below(who, target.path)
    }

    /// Always returns `false`, because keys do not confer ownership.
    async fn may_override(
        &self,
        _: &Context,
        _: &nexus_service_api::Place,
        _: &str,
    ) -> Result<bool> {
        Ok(false)
    }
}

/// Fails unless the caller may administer the zone.
pub(crate) async fn administer(authorizer: &dyn Authorizer, who: &Context) -> Result<()> {
    let zone = Target {
        path: "/",
        inodes: &[],
    };
    authorizer.authorize(who, Action::Administer, zone).await
}

/// The reason why a request is refused.
#[derive(Clone, Copy)]
enum Refusal {
    Zone,
    Rights,
    Proposes,
    Confined,
    Prefix,
}

/// Returns whether an action leaves everything as it is but the contents of a proposal.
fn may_propose(id: &str, action: Action, path: &str) -> bool {
    let is_inside = proposal_paths::id_of(path) == Some(id);
    match action {
        Action::Stat | Action::Read => true,
        Action::Write => is_inside,
        Action::Create | Action::Delete => is_inside && proposal_paths::ordinary(path) != "/",
        Action::Administer => false,
    }
}

/// Returns the lowest rights that allow an action.
const fn needed(action: Action) -> Rights {
    match action {
        Action::Stat | Action::Read => Rights::ReadOnly,
        Action::Write | Action::Create | Action::Delete => Rights::ReadWrite,
        Action::Administer => Rights::Admin,
    }
}
