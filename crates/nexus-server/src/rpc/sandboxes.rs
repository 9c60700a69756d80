//! Sandboxes, of the provider `local`.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{PrincipalKind, Rights};
use nexus_kernel::{Error, Result};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::Reply;
use super::call::{Call, Outcome};
use super::value::iso8601;
use crate::auth::{NAME_BYTES_MAX, is_visitor};
use crate::credential;
use nexus_app::sandboxes::{Bearer, Code, NewSandbox, Sandbox, Sandboxes};

const PROVIDER: &str = "local";
const TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
const TIMEOUT_MAX: Duration = Duration::from_secs(60 * 60);
const CODE_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
pub(super) struct Create {
    name: String,
    ttl_minutes: Option<f64>,
    provider: Option<String>,
    /// The directory that is forked.
    template_id: Option<String>,
}

impl Create {
    fn checked(self, call: &Call) -> Result<NewSandbox> {
        if self.provider.is_some_and(|provider| provider != PROVIDER) {
            return Err(Error::unsupported(
                "this node has no sandboxes of other providers; say provider=\"local\"",
            ));
        }
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX {
            return Err(Error::invalid("the name of a sandbox has 1 to 128 bytes"));
        }
        let ttl = time(self.ttl_minutes.unwrap_or(10.0) * 60.0, TTL_MAX)
            .ok_or_else(|| Error::invalid("ttl_minutes is above 0, and 1440 at most"))?;
        let reach = call.context.principal.prefixes().next().map(str::to_owned);
        let typed = self.template_id.or(reach).unwrap_or_else(|| "/".into());
        let names: Vec<_> = typed.split('/').filter(|name| !name.is_empty()).collect();
        let is_plain = |name: &&str| ![".", ".."].contains(name);
        if !typed.starts_with('/') || typed.starts_with("/zone:") || !names.iter().all(is_plain) {
            return Err(Error::invalid(
                "template_id is the directory of this zone that the sandbox gets a fork of, like /project",
            ));
        }
        Ok(NewSandbox {
            name: self.name,
            directory: format!("/{}", names.join("/")),
            ttl,
        })
    }
}

pub(super) async fn create(call: &Call, ask: Create) -> Outcome {
    made(call, &offered(call)?, ask.checked(call)?).await
}

pub(super) async fn get_or_create(call: &Call, ask: Create) -> Outcome {
    let names_directory = ask.template_id.is_some();
    let (sandboxes, new) = (offered(call)?, ask.checked(call)?);
    let own = sandboxes.of(&call.context.principal);
    match own.iter().find(|sandbox| sandbox.asked.name == new.name) {
        Some(sandbox) if names_directory && sandbox.asked.directory != new.directory => {
            let message = "the sandbox of this name has another `template_id`; stop it, or choose another name";
            Err(Error::invalid(message)
                .with("sandbox_id", &sandbox.id)
                .into())
        }
        Some(sandbox) => {
            sandbox.touch(call.shared.app.clock.now());
            Reply::of(&described(call, sandbox))
        }
        None => made(call, &sandboxes, new).await,
    }
}

async fn made(call: &Call, sandboxes: &Arc<Sandboxes>, new: NewSandbox) -> Outcome {
    let made = sandboxes.create(&call.shared, &call.context, bearer(call)?, new);
    let sandbox = made.await?;
    Reply::of(&described(call, &sandbox))
}

#[derive(Deserialize)]
pub(super) struct Run {
    sandbox_id: String,
    language: String,
    code: String,
    timeout: Option<f64>,
}

impl Run {
    fn checked(self) -> Result<Code> {
        let interpreter: &[&str] = match &*self.language {
            "python" => &["python3", "-u", "-"],
            "javascript" | "js" => &["node", "-"],
            // Read whole, or its commands would take the rest of it for their input.
            "bash" | "sh" => &["bash", "-c", r#"eval "$(cat)""#],
            _ => {
                let message = "the language is python, javascript or bash";
                return Err(Error::unsupported(message));
            }
        };
        if self.code.len() > CODE_BYTES_MAX {
            return Err(Error::limit("code has up to 1 MiB; put more into files"));
        }
        let timeout = time(self.timeout.unwrap_or(300.0), TIMEOUT_MAX)
            .ok_or_else(|| Error::invalid("timeout is above 0, and 3600 seconds at most"))?;
        Ok(Code {
            interpreter,
            text: self.code,
            timeout,
        })
    }
}

pub(super) async fn run(call: &Call, ask: Run) -> Outcome {
    let sandbox = found(call, &ask.sandbox_id)?;
    let running = offered(call)?.run(&call.shared, sandbox, bearer(call)?, ask.checked()?);
    let ran = running.await?;
    Reply::of(&json!({
        "stdout": ran.stdout,
        "stderr": ran.stderr,
        "exit_code": ran.status,
        "execution_time": ran.took.as_secs_f64(),
        "timed_out": ran.timed_out,
        "truncated": ran.truncated,
    }))
}

#[derive(Deserialize)]
pub(super) struct Named {
    sandbox_id: String,
}

pub(super) async fn status(call: &Call, ask: Named) -> Outcome {
    let sandbox = found(call, &ask.sandbox_id)?;
    Reply::of(&described(call, &sandbox))
}

pub(super) async fn pause(call: &Call, ask: Named) -> Outcome {
    let sandbox = found(call, &ask.sandbox_id)?;
    sandbox.set_paused(Some(call.shared.app.clock.now()));
    Reply::of(&described(call, &sandbox))
}

pub(super) async fn resume(call: &Call, ask: Named) -> Outcome {
    let sandbox = found(call, &ask.sandbox_id)?;
    sandbox.set_paused(None);
    sandbox.touch(call.shared.app.clock.now());
    Reply::of(&described(call, &sandbox))
}

pub(super) async fn stop(call: &Call, ask: Named) -> Outcome {
    let sandbox = found(call, &ask.sandbox_id)?;
    sandbox.stop().await;
    Reply::of(&described(call, &sandbox))
}

/// Each narrows what the caller has.
#[derive(Deserialize)]
pub(super) struct List {
    user_id: Option<String>,
    agent_id: Option<String>,
    status: Option<String>,
}

pub(super) async fn list(call: &Call, ask: List) -> Outcome {
    let wanted = [
        ("user_id", ask.user_id),
        ("agent_id", ask.agent_id),
        ("status", ask.status),
    ];
    let own = offered(call)?.of(&call.context.principal);
    let mut all: Vec<_> = own.iter().map(|one| described(call, one)).collect();
    for (field, value) in wanted {
        all.retain(|one| value.as_ref().is_none_or(|value| one[field] == *value));
    }
    Reply::of(&json!({ "sandboxes": all }))
}

pub(super) async fn connect(_: &Call, _: IgnoredAny) -> Outcome {
    let message = "sandboxes of other providers cannot be connected, and a local one has its files from the start; elsewhere use `nexus mount`";
    Err(Error::unsupported(message).into())
}

/// Those of the node, if this caller may have some.
fn offered(call: &Call) -> Result<Arc<Sandboxes>> {
    let (shared, who) = (&call.shared, &call.context.principal);
    let root = shared.root().unwrap_or_else(|| shared.zone.clone());
    let sandboxes = root.services.sandboxes.clone().ok_or_else(|| {
            Error::unsupported("sandboxes are off, as they run code on the node's machine; its setting `sandboxes.for` switches them on")
        })?;
    // Who administers one zone has no say over the machine.
    let is_of_root = shared.root().is_none() || is_visitor(who);
    if who.rights < sandboxes.least || sandboxes.least == Rights::Admin && !is_of_root {
        return Err(Error::denied(
            "this key may not have sandboxes; the node's setting `sandboxes.for` says who may",
        ));
    }
    Ok(sandboxes)
}

fn found(call: &Call, id: &str) -> Result<Arc<Sandbox>> {
    offered(call)?.find(&call.context.principal, id)
}

fn bearer(call: &Call) -> Result<Bearer> {
    let key = credential::bearer(&call.headers).map(|key| Bearer(key.to_owned()));
    key.ok_or_else(|| {
        Error::denied("a sandbox takes a key, not a cookie; send `Authorization: Bearer sk-...`")
    })
}

fn time(seconds: f64, most: Duration) -> Option<Duration> {
    let time = Duration::try_from_secs_f64(seconds).ok();
    time.filter(|time| !time.is_zero() && *time <= most)
}

fn described(call: &Call, sandbox: &Sandbox) -> Value {
    let (state, owner, ttl) = (sandbox.state(), &sandbox.owner, sandbox.asked.ttl);
    let status = match (sandbox.is_ending(), &state.fork, state.paused) {
        (true, _, _) => "stopped",
        (_, None, _) => "creating",
        (_, _, Some(_)) => "paused",
        _ => "active",
    };
    let is_agent = owner.kind == PrincipalKind::Agent;
    json!({
        "sandbox_id": sandbox.id,
        "name": sandbox.asked.name,
        "provider": PROVIDER,
        "template_id": sandbox.asked.directory,
        "fork": state.fork,
        "status": status,
        "user_id": owner.id,
        "agent_id": is_agent.then_some(&owner.id),
        "tenant_id": owner.zone,
        "created_at": iso8601(sandbox.created),
        "last_active_at": iso8601(state.last_active),
        "paused_at": state.paused.map(iso8601),
        "expires_at": iso8601(state.last_active.plus_nanos(ttl.as_nanos() as i64)),
        "ttl_minutes": ttl.as_secs_f64() / 60.0,
        "uptime_seconds": (call.shared.app.clock.now().0 - sandbox.created.0) as f64 / 1e9,
    })
}
