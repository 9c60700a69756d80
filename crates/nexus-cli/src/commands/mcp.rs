//! `mcp`: the tools of a node for programs that start their servers and talk to them over standard input
//! and output.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use nexus_client::{Kind, Result, Trust};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinSet};

use crate::app::App;
use crate::format::rfc3339;
use crate::io::io_error;

mod message;
mod relay;

use message::Message;
use relay::Relay;

/// Calls that are under way at once; more wait.
const CALLS_MAX: usize = 32;
/// The node remembers under this header's value which files the client has read.
const CONVERSATION: &str = "x-nexus-conversation";
const NOT_JSON: i64 = -32_700;
const FAILED: i64 = -32_603;

#[derive(Args, Debug)]
#[command(after_help = "\
For programs of agents, which start it themselves. It takes the node and the key from the options or the
environment, and gives all that the program does one run name, for `nexus undo --session NAME`.

  claude mcp add nexus --env NEXUS_API_KEY=sk-... -- nexus mcp")]
pub struct Mcp {
    /// Give the program other tools: those of the reference filesystem server, or the memory tool
    #[arg(long, value_enum, default_value_t)]
    profile: Profile,
}

/// Sets of tools, called as in the address where the node has them.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Profile {
    /// Files, their history and undo
    #[default]
    Files,
    /// As `@modelcontextprotocol/server-filesystem` has them
    Filesystem,
    /// Notes below /memories
    Memory,
}

impl Mcp {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let now = rfc3339(app.now);
        let second = now.split('.').next().unwrap_or_default();
        let run = format!("mcp-{second}-{}", std::process::id());
        let out = Arc::new(Out::default());
        let profile = self.profile.to_possible_value();
        let profile = profile.expect("none is hidden");
        // A session is with one member of a cluster. The last has the zone after it.
        let node = app.url().rsplit(',').next().unwrap_or_default().trim();
        let url = format!("{}/mcp/{}", node.trim_end_matches('/'), profile.get_name());
        let trust = app.trust().await?;
        // A wrong certificate is said at once, with what to do; a node that is away may come back.
        if (url.starts_with("https://") || trust != Trust::System)
            && let Err(error) = app.client().await
            && error.kind() != Kind::Unavailable
        {
            return Err(error);
        }
        // This process is the session, whichever protocol version its client speaks. The run's name cannot
        // identify it, because several processes may be given the same one.
        let conversation = format!("{}-{}", app.now.0, std::process::id());
        let mut headers = app.headers(&run)?;
        headers.insert(CONVERSATION, conversation.parse().expect("it is ASCII"));
        let relay = Relay::new(headers, url, trust, Arc::clone(&out))?;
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
                let problem = refusal(None, NOT_JSON, "a message is one line of JSON, an object");
                out.print(&problem).await?;
                continue;
            };
            // What a session begins with comes before what stands on it.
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

/// The calls under way, each by its id.
#[derive(Default)]
struct Calls {
    tasks: JoinSet<Result<()>>,
    by_id: HashMap<String, AbortHandle>,
    /// Those that last until they are cancelled.
    endless: JoinSet<Result<()>>,
}

impl Calls {
    async fn start(&mut self, relay: &Arc<Relay>, out: &Arc<Out>, message: Message) -> Result<()> {
        while self.endless.try_join_next().is_some() {}
        if message.is_endless() && self.endless.len() >= CALLS_MAX {
            let problem = "too many calls listen already; cancel one, or name more resources in it";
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

    /// Ends a call that nobody waits for, and with it the node's work for it.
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

/// Passes a message on and prints what the node answers, or that it does not.
async fn pass(relay: &Arc<Relay>, out: &Out, message: &Message) -> Result<()> {
    match (relay.send(message).await, message.id()) {
        (Err(error), Some(id)) => {
            out.print(&refusal(Some(id), FAILED, &error.to_string()))
                .await
        }
        _ => Ok(()),
    }
}

/// An id is a string or a number in this protocol, never null: what answers no request has none.
fn refusal(id: Option<&Value>, code: i64, message: &str) -> Value {
    let mut refusal = json!({ "jsonrpc": "2.0", "error": { "code": code, "message": message } });
    if let Some(id) = id {
        refusal["id"] = id.clone();
    }
    refusal
}

/// Standard output, where the program reads one message a line.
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
