//! Agents.

use nexus_api::{Agent, Delegate, RegisterAgent, Rights, ask};
use nexus_kernel::Kind;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Reply;
use super::call::{Call, NoParameters, Outcome};
use super::keys::in_days;
use super::value::iso8601;

/// How long the key lasts that an agent is registered with; no longer than its user's.
const KEY_DAYS: f64 = 90.0;

#[derive(Deserialize)]
pub(super) struct Register {
    agent_id: String,
    name: Option<String>,
    description: Option<String>,
    generate_api_key: Option<bool>,
}

pub(super) async fn register(call: &Call, ask: Register) -> Outcome {
    let new = ask!(RegisterAgent {
        name: ask.agent_id,
        title: ask.name,
        description: ask.description
    });
    let agent = call
        .shared
        .services
        .people()?
        .register_agent(&call.context, new)
        .await?;
    let mut reply = described(&agent);
    if ask.generate_api_key == Some(true) {
        let until = in_days(call, KEY_DAYS)?;
        let all = ask!(Delegate {
            agent: agent.name,
            rights: Rights::ReadWrite,
            path: "/".into(),
            until
        });
        reply["api_key"] = call
            .shared
            .app
            .keys
            .delegate(&call.context, all)
            .await?
            .secret
            .into();
    }
    Reply::of(&reply)
}

pub(super) async fn list(call: &Call, _: NoParameters) -> Outcome {
    let agents = call
        .shared
        .services
        .people()?
        .agents(&call.context.principal);
    Reply::of(&agents.iter().map(described).collect::<Vec<_>>())
}

#[derive(Deserialize)]
pub(super) struct Named {
    agent_id: String,
}

pub(super) async fn get(call: &Call, ask: Named) -> Outcome {
    let agent = call
        .shared
        .services
        .people()?
        .agent(&call.context.principal, &ask.agent_id);
    Reply::of(&agent.as_ref().map(described))
}

pub(super) async fn delete(call: &Call, ask: Named) -> Outcome {
    match call
        .shared
        .services
        .people()?
        .remove_agent(&call.context, &ask.agent_id)
        .await
    {
        Err(error) if error.kind() == Kind::NotFound => Reply::of(&false),
        removed => Reply::of(&removed.map(|_| true)?),
    }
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
