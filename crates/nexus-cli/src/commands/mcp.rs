//! `nexus mcp`: an MCP server on standard input and output that relays each message to a node's MCP
//! endpoint over HTTP.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use nexus_client::{Kind, Result, Trust};
use nexus_service_api::{Entropy, SystemEntropy};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinSet};

use crate::app::App;
use crate::format::rfc3339;
use crate::io::io_error;

pub(crate) mod conversation;
mod install;
mod message;
mod relay;

use conversation::Conversation;
use message::Message;
use relay::Relay;

/// The maximum number of concurrent calls. Further calls wait.
const CALLS_MAX: usize = 32;
const NOT_JSON: i64 = -32_700;
const FAILED: i64 = -32_603;

#[derive(Args, Debug)]
#[command(after_help = "\
An agent's program starts this command itself, and communicates with it over standard input and
output. The node and the API key come from the options, the environment or the profile. The changes
of a conversation are recorded under one session name, so `nexus undo --session NAME` reverts them.

Examples:
  nexus mcp install claude /project
  claude mcp add nexus --env NEXUS_URL=http://127.0.0.1:2026 --env NEXUS_API_KEY=sk-... -- nexus mcp")]
pub struct Mcp {
    /// The set of tools to serve
    #[arg(long, value_enum, default_value_t, global = true)]
    profile: Profile,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a key for an agent's program, and add this server to the program's configuration
    Install(install::Install),
}

/// The sets of tools. Each name is also the last segment of its URL on the node.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Profile {
    /// Tools for files, their history and undo
    #[default]
    Files,
    /// The tools of the reference server, `@modelcontextprotocol/server-filesystem`
    Filesystem,
    /// The memory tool, which keeps notes below /memories
    Memory,
}

impl Mcp {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let profile = self.profile.to_possible_value();
        let profile = profile.expect("no profile is hidden");
        if let Some(Action::Install(install)) = self.action {
            return Box::pin(install.run(app, profile.get_name())).await;
        }
        let now = rfc3339(app.now);
        let second = now.split('.').next().unwrap_or_default();
        // Every run and container numbers its processes from 1.
        let session = format!("mcp-{second}-{:012x}", SystemEntropy.id() >> 80);
        app.fetch_key_from_run()?;
        let out = Arc::new(Out::default());
        // An MCP connection is with one member of a cluster. Use the last URL, which carries the
        // zone.
        let node = app.url().rsplit(',').next().unwrap_or_default().trim();
        let url = format!("{}/mcp/{}", node.trim_end_matches('/'), profile.get_name());
        let trust = app.trust().await?;
        // Report a wrong certificate immediately, with advice. An unreachable node may still
        // recover.
        if (url.starts_with("https://") || trust != Trust::System)
            && let Err(error) = app.client().await
            && error.kind() != Kind::Unavailable
        {
            return Err(error);
        }
        let conversation = Conversation {
            context: session.clone(),
            session,
        };
        let relay = Relay::new(app.headers()?, conversation, url, trust, Arc::clone(&out))?;
        let (relay, mut calls) = (Arc::new(relay), Calls::default());
        let mut input = BufReader::new(tokio::io::stdin());
        loop {
            let mut line = Vec::new();
            let read = input.read_until(b'\n', &mut line).await;
            if read.map_err(|error| io_error("could not read standard input", &error))? == 0 {
                break;
            }
            if line.trim_ascii().is_empty() {
                continue;
            }
            let Some(message) = Message::read(Bytes::from(line)) else {
                let problem = refusal(
                    None,
                    NOT_JSON,
                    "each message must be one JSON object on a single line",
                );
                out.print(&problem).await?;
                continue;
            };
            // `initialize` and notifications are relayed in order, because later calls depend on
            // them.
            if message.is_call() {
                calls.start(&relay, &out, message).await?;
            } else {
                pass(&relay, &out, &message).await?;
                calls.cancel(message.cancels());
            }
        }
        calls.end().await;
        relay.end().await
    }
}

/// The calls in progress, indexed by request id.
#[derive(Default)]
struct Calls {
    tasks: JoinSet<Result<()>>,
    by_id: HashMap<String, AbortHandle>,
    /// The calls that last until they are cancelled.
    endless: JoinSet<Result<()>>,
}

impl Calls {
    async fn start(&mut self, relay: &Arc<Relay>, out: &Arc<Out>, message: Message) -> Result<()> {
        while self.endless.try_join_next().is_some() {}
        if message.is_endless() && self.endless.len() >= CALLS_MAX {
            let problem = "too many `subscriptions/listen` calls are open; cancel one, or list several \
                 resources in one call";
            return out.print(&refusal(message.id(), FAILED, problem)).await;
        }
        while self.tasks.len() >= CALLS_MAX {
            self.tasks.join_next().await;
        }
        self.by_id.retain(|_, call| !call.is_finished());
        let (id, is_endless) = (message.id().map(Value::to_string), message.is_endless());
        let (relay, out) = (Arc::clone(relay), Arc::clone(out));
        let call = async move { pass(&relay, &out, &message).await };
        let call = match is_endless {
            true => self.endless.spawn(call),
            false => self.tasks.spawn(call),
        };
        self.by_id.extend(id.map(|id| (id, call)));
        Ok(())
    }

    /// Aborts a call that the client has cancelled, which also stops the node's work on it.
    fn cancel(&mut self, id: Option<&Value>) {
        if let Some(call) = id.and_then(|id| self.by_id.remove(&id.to_string())) {
            call.abort();
        }
    }

    async fn end(mut self) {
        while self.tasks.join_next().await.is_some() {}
        self.endless.shutdown().await;
    }
}

/// Relays a message and prints the node's response, or a JSON-RPC error if relaying fails.
async fn pass(relay: &Arc<Relay>, out: &Out, message: &Message) -> Result<()> {
    match (relay.send(message).await, message.id()) {
        (Err(error), Some(id)) => {
            out.print(&refusal(Some(id), FAILED, &error.to_string()))
                .await
        }
        _ => Ok(()),
    }
}

/// Builds a JSON-RPC error. MCP does not allow a null id, so an error that belongs to no request
/// has no `id` field.
fn refusal(id: Option<&Value>, code: i64, message: &str) -> Value {
    let mut refusal = json!({ "jsonrpc": "2.0", "error": { "code": code, "message": message } });
    if let Some(id) = id {
        refusal["id"] = id.clone();
    }
    refusal
}

/// Standard output, from which the client reads one message per line.
struct Out(Mutex<tokio::io::Stdout>);

impl Default for Out {
    fn default() -> Self {
        Self(Mutex::new(tokio::io::stdout()))
    }
}

impl Out {
    async fn print(&self, message: &Value) -> Result<()> {
        let line = format!("{message}\n");
        let mut out = self.0.lock().await;
        let written = async {
            out.write_all(line.as_bytes()).await?;
            out.flush().await
        };
        written
            .await
            .map_err(|error| io_error("could not write to standard output", &error))
    }
}
