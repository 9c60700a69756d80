//! The `mcp` step, which calls one tool over the Streamable HTTP transport of MCP 2025-11-25. It
//! uses the node's HTTP client, which checks every destination address.

use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_service_api::{HttpAnswer, HttpRequest};
use serde_json::{Value, json};

use super::actions::{Attempt, TEXT_BYTES_MAX};
use super::step::Mcp;
use crate::context::encode;

const VERSION: &str = "2025-11-25";
const SESSION: &str = "mcp-session-id";
const ANSWER_BYTES_MAX: usize = 512 << 10;
const GOODBYE_WITHIN: Duration = Duration::from_secs(2);

impl Attempt<'_> {
    pub(super) async fn mcp(&self, step: &Mcp, timeout: Duration) -> Result<Value> {
        let (url, headers) = (step.url.address(self.scope)?, self.pairs(&step.headers)?);
        let mut post = HttpRequest {
            method: "POST".into(),
            url,
            headers,
            body: Bytes::new(),
            timeout,
            answer_bytes_max: ANSWER_BYTES_MAX,
        };
        post.headers
            .push(("content-type".into(), "application/json".into()));
        post.headers.push((
            "accept".into(),
            "application/json, text/event-stream".into(),
        ));
        let has_session = self.initialize(&mut post).await?;
        let call =
            json!({ "name": step.tool, "arguments": self.scope.fill(&json!(step.arguments))? });
        let call = json!({ "id": 2, "method": "tools/call", "params": call });
        let answer = self.send(with(&post, call)).await;
        if has_session {
            (post.method, post.timeout) = ("DELETE".into(), GOODBYE_WITHIN);
            // Servers are not required to support closing an MCP connection, so errors are ignored.
            drop(self.send(post).await);
        }
        let mut result = result(&answer?, 2)?;
        let texts: Vec<_> = result["content"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|part| part["text"].as_str())
            .collect();
        let (text, truncated) = self.cut(&texts.join("\n"), TEXT_BYTES_MAX);
        match result["isError"] == true {
            true => Err(Error::invalid(format!("the tool failed: {text}"))),
            false => Ok(
                json!({ "text": text, "truncated": truncated, "json": result["structuredContent"].take() }),
            ),
        }
    }

    /// Performs the MCP handshake and adds the headers that later requests need to `post`. Returns
    /// whether they include the `Mcp-Session-Id` header.
    async fn initialize(&self, post: &mut HttpRequest) -> Result<bool> {
        let client = json!({ "name": "nexus", "version": env!("CARGO_PKG_VERSION") });
        let hello = json!({ "protocolVersion": VERSION, "capabilities": {}, "clientInfo": client });
        let hello = json!({ "id": 1, "method": "initialize", "params": hello });
        let greeted = self.send(with(post, hello)).await?;
        let version = result(&greeted, 1)?["protocolVersion"]
            .as_str()
            .unwrap_or(VERSION)
            .to_owned();
        let session = greeted.header(SESSION);
        post.headers.push(("mcp-protocol-version".into(), version));
        post.headers
            .extend(session.map(|session| (SESSION.into(), session.into())));
        let ready = json!({ "method": "notifications/initialized" });
        self.send(with(post, ready)).await?;
        Ok(session.is_some())
    }
}

fn with(post: &HttpRequest, mut message: Value) -> HttpRequest {
    message["jsonrpc"] = json!("2.0");
    HttpRequest {
        body: encode(&message),
        ..post.clone()
    }
}

/// Extracts the result of request `id`. The response is either the whole body or the data of one
/// server-sent event in it.
fn result(answer: &HttpAnswer, id: u64) -> Result<Value> {
    let body = String::from_utf8_lossy(&answer.body).replace("\r\n", "\n");
    let data = |event: &str| {
        event
            .lines()
            .filter_map(|line| line.strip_prefix("data:"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    let messages = std::iter::once(body.clone()).chain(body.split("\n\n").map(data));
    let found = messages
        .filter_map(|message| message.parse::<Value>().ok())
        .find(|message| message["id"] == id && message["method"].is_null());
    let mut message = found.ok_or_else(|| {
        Error::invalid(
            "no MCP response in the first 512 KiB of the reply; check that the URL is an \
             MCP server",
        )
    })?;
    match message["result"].take() {
        result @ Value::Object(_) => Ok(result),
        _ => Err(Error::invalid(format!(
            "the MCP server returned an error: {}",
            message["error"]["message"]
        ))),
    }
}
