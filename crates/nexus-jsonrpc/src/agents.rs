//! The JSON-RPC methods that register, list and delete agents.

use nexus_api::{Agent, Delegate, ListAgents, RegisterAgent, RemoveAgent, Rights, ask};
use nexus_kernel::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, NoParameters, Outcome, Reply, if_found};
use crate::keys::in_days;
use crate::value::iso8601;

/// The lifetime of the key generated for a newly registered agent. The key never outlives the
/// user's key.
const KEY_DAYS: f64 = 90.0;

#[derive(Deserialize)]
pub(crate) struct Register {
    agent_id: String,
    name: Option<String>,
    description: Option<String>,
    generate_api_key: Option<bool>,
}

pub(crate) async fn register(call: &Call, request: Register) -> Outcome {
    let new = ask!(RegisterAgent {
        name: request.agent_id,
        title: request.name,
        description: request.description
    });
    let agent = call.run(new).await?;
    let mut reply = described(&agent);
    if request.generate_api_key == Some(true) {
        let until = in_days(call, KEY_DAYS)?;
        let all = ask!(Delegate {
            agent: agent.name,
            rights: Rights::ReadWrite,
            path: "/".into(),
            until
        });
        reply["api_key"] = call.run(all).await?.secret.into();
    }
    Reply::of(&reply)
}

pub(crate) async fn list(call: &Call, _: NoParameters) -> Outcome {
    let agents = call.run(ListAgents::default()).await?;
    Reply::of(&agents.iter().map(described).collect::<Vec<_>>())
}

#[derive(Deserialize)]
pub(crate) struct Named {
    agent_id: String,
}

pub(crate) async fn get(call: &Call, request: Named) -> Outcome {
    Reply::of(&find(call, &request.agent_id).await?.as_ref().map(described))
}

/// Returns the agent with this name, if it is visible to the caller.
pub(crate) async fn find(call: &Call, name: &str) -> Result<Option<Agent>> {
    let agents = call.run(ListAgents::default()).await?;
    Ok(agents.into_iter().find(|agent| agent.name == name))
}

pub(crate) async fn delete(call: &Call, request: Named) -> Outcome {
    let removed = call
        .run(ask!(RemoveAgent {
            name: request.agent_id
        }))
        .await;
    Reply::of(&if_found(removed)?.is_some())
}

fn described(agent: &Agent) -> Value {
    json!({
        "agent_id": agent.name,
        "user_id": agent.owner,
        "name": agent.title,
        "description": agent.description,
        "state": agent.state,
        "created_at": iso8601(agent.created),
    })
}
