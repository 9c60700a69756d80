//! The rule that no agent approves work from its own chain of delegation.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{PrincipalKind, guest};

use crate::history::versions::VERSIONS_LIMIT_MAX;
use crate::session::Session;
use crate::types::At;

/// Returns the kind and id of the actor at which a chain begins, or `None` if that actor is itself
/// delegated. Homes are left out, because one actor can enter a zone under several guest names.
fn origin(actor: &str) -> Option<(&str, &str)> {
    let (kind, mut id) = actor.split_once(':').unwrap_or_default();
    while let Some((_, at_home)) = guest::split(id) {
        id = at_home;
    }
    (kind != "agent" || !id.contains('~')).then_some((kind, id))
}

#[compile_once]
impl Session {
    /// Checks that the caller may approve the work of `author`, a recorded actor such as
    /// `agent:fixer~KEY`. A person may. An agent may only if its chain of delegation and the author's
    /// are known to begin at different actors. This checks no permissions.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub fn check_may_approve(&self, author: &str) -> Result<()> {
        let caller = &self.context().principal;
        if caller.kind != PrincipalKind::Agent {
            return Ok(());
        }
        let own = self.delegator().map_or(caller.actor(), |it| it.actor());
        let theirs = self.zone.agent(author).and_then(|it| it.delegator);
        let message = match (origin(&own), origin(theirs.as_deref().unwrap_or(author))) {
            (Some(own), Some(theirs)) if own != theirs => return Ok(()),
            (Some(_), Some(_)) => {
                "an agent cannot approve work from its own chain of delegation; ask someone else \
                 to approve it"
            }
            _ => {
                "this zone cannot trace a delegated key, so the work may come from this agent's \
                 own chain of delegation; ask a person to approve it"
            }
        };
        Err(Error::denied(message).with("author", author))
    }

    /// Returns a `Session` that may change what an agent changes only by approving. Use it for the
    /// approval's commit, once every author has been checked.
    #[doc(hidden)]
    #[must_use]
    pub fn approving(&self) -> Self {
        let mut session = self.clone();
        let principal = &mut session.caller.context.principal;
        *principal = Arc::new(principal.as_ref().clone().approving());
        session
    }

    /// Applies [`check_may_approve`](Self::check_may_approve) to the creator of a file and to the
    /// authors of its retained versions.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, and the errors of [`versions`](Self::versions).
    pub async fn check_may_approve_file(&self, path: &str) -> Result<()> {
        if self.context().principal.kind != PrincipalKind::Agent {
            return Ok(());
        }
        self.check_may_approve(&self.stat(path, At::Latest).await?.owner)?;
        let versions = self.versions(path, VERSIONS_LIMIT_MAX, None).await?;
        if versions.len() == VERSIONS_LIMIT_MAX {
            return Err(Error::denied(
                "the file has too many versions to tell who wrote it; ask a person to approve it",
            ));
        }
        versions
            .iter()
            .try_for_each(|it| self.check_may_approve(&it.author))
    }
}
