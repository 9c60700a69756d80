//! Finds the agents to which an agent has delegated. The log names only the start of a chain of
//! delegations, and only the zone that has the keys knows the rest.

use std::collections::HashMap;
use std::iter::successors;

use nexus_api::{PrincipalKind, Rights, Undo};
use nexus_service_api::{KeyInfo, KeyService, Principal};

/// Adds the direct and indirect sub-agents of the undo's actor, including those whose keys have ended.
/// The id of a delegated agent ends with that of its key, so no other agent has the same one.
pub fn add_sub_agents(keys: &dyn KeyService, undo: &mut Undo) {
    let Some(agent) = undo
        .actor
        .as_deref()
        .and_then(|it| it.strip_prefix("agent:"))
    else {
        return;
    };
    let delegated = keys.delegations(&Principal::system());
    let by_id: HashMap<&str, &KeyInfo> = delegated
        .iter()
        .map(|key| (key.key_id.as_str(), key))
        .collect();
    let parent = |key: &KeyInfo| by_id.get(key.delegated_by.as_deref()?).copied();
    let is_agent = |kind: PrincipalKind, id: &str| kind == PrincipalKind::Agent && id == agent;
    for key in &delegated {
        let actor = format!("agent:{}", key.id);
        let Some(chain) = keys.delegation(&principal_named(&actor, &key.zone)) else {
            continue;
        };
        let mut between = successors(parent(key), |key| parent(key)).take(delegated.len());
        if is_agent(chain.from.kind, &chain.from.id) || between.any(|it| is_agent(it.kind, &it.id))
        {
            undo.sub_agents.push(actor);
        }
    }
    undo.sub_agents.sort();
    undo.sub_agents.dedup();
}

/// Returns an ordinary principal for `kind:id`, to look up what that user or agent can reach. Nothing
/// may be changed in its name.
pub(crate) fn principal_named(actor: &str, zone: &str) -> Principal {
    let (kind, id) = actor.split_once(':').unwrap_or(("user", actor));
    Principal {
        kind: match kind {
            "agent" => PrincipalKind::Agent,
            _ => PrincipalKind::User,
        },
        id: id.to_owned(),
        key_id: id.rsplit_once('~').map(|(_, key)| key.to_owned()),
        zone: zone.to_owned(),
        rights: Rights::ReadWrite,
        ..Principal::system()
    }
}
