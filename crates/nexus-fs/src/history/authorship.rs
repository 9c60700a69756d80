//! Tells an agent's work from everybody else's, so that an agent cannot destroy what others wrote.

use std::sync::Arc;

use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::{Context, Principal, PrincipalKind};

use crate::keys;
use crate::records::{self, InodeRecord, LogRecord};
use crate::session::Session;
use crate::shared::Shared;
use crate::types::At;

/// An agent. Keys that the same delegator gave to the same name belong to one agent.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Agent {
    name: String,
    pub delegator: Option<String>,
}

/// Returns the actor that wrote the content of a state.
pub(crate) fn author(state: &InodeRecord) -> &str {
    match state.author.is_empty() {
        true => &state.owner,
        false => &state.author,
    }
}

impl Shared {
    /// Returns the agent that a recorded actor names, or `None` for a user or the system.
    pub(crate) fn agent(&self, actor: &str) -> Option<Agent> {
        let id = actor.strip_prefix("agent:")?;
        let delegated = id.rsplit_once('~').and_then(|(name, key)| {
            let holder = Context::new(Arc::new(Principal {
                kind: PrincipalKind::Agent,
                id: id.to_owned(),
                key_id: Some(key.to_owned()),
                ..Principal::system()
            }));
            Some((name, self.authorizer.delegator(&holder)?.actor()))
        });
        let (name, delegator) = delegated.unzip();
        Some(Agent {
            name: name.unwrap_or(id).to_owned(),
            delegator,
        })
    }

    /// Returns the actor of a commit, unless retention has removed its log record.
    pub(crate) async fn committer(&self, revision: Revision) -> Result<Option<String>> {
        let view = self.view(At::Latest).await?;
        let row = view.get(&keys::log(revision)).await?;
        row.map(|row| Ok(records::decode::<LogRecord>(row.bytes)?.actor))
            .transpose()
    }
}

impl Session {
    /// Returns whether the caller is an agent, and `actor` is somebody else.
    pub(crate) fn is_agent_other_than(&self, actor: &str) -> bool {
        let caller = self.zone.agent(&self.caller.actor());
        caller.is_some() && caller != self.zone.agent(actor)
    }

    /// Refuses an agent, whatever its rights. `action` completes "an agent cannot".
    pub(crate) fn refuse_agent(&self, action: &str) -> Result<()> {
        match self.context().principal.kind {
            PrincipalKind::Agent => Err(Error::denied(format!(
                "an agent cannot {action}, because the work of others could be lost for good; ask \
                 a person to do it"
            ))),
            _ => Ok(()),
        }
    }
}
