//! An MCP session over streamable HTTP.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::client::{Client, JSON, text};

const ACCEPT: &str = "Accept: application/json, text/event-stream";

/// Dropping a session abandons it, as an agent that crashes does.
pub(crate) struct Session<'a> {
    client: &'a mut Client,
    header: String,
    calls: u32,
}

impl<'a> Session<'a> {
    pub(crate) fn open(client: &'a mut Client) -> Result<Self> {
        let hello = json!({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": {
            "protocolVersion": "2025-11-25",
            "capabilities": {},
            "clientInfo": {"name": "tenants", "version": "1"},
        }});
        let response = client.send(
            "POST",
            "/mcp",
            &[JSON, ACCEPT],
            hello.to_string().as_bytes(),
        )?;
        let id = response
            .header("mcp-session-id")
            .context("the MCP session has no id")?;
        let mut session = Self {
            client,
            header: format!("Mcp-Session-Id: {id}"),
            calls: 0,
        };
        session.send(json!({"jsonrpc": "2.0", "method": "notifications/initialized"}))?;
        Ok(session)
    }

    fn send(&mut self, message: Value) -> Result<String> {
        let (headers, body) = ([JSON, ACCEPT, &self.header], message.to_string());
        let response = self
            .client
            .send("POST", "/mcp", &headers, body.as_bytes())?;
        Ok(String::from_utf8(response.body)?)
    }

    /// Calls a tool and returns the text of its result.
    pub(crate) fn call(&mut self, tool: &str, arguments: Value) -> Result<String> {
        self.calls += 1;
        let params = json!({"name": tool, "arguments": arguments});
        let call =
            json!({"jsonrpc": "2.0", "id": self.calls, "method": "tools/call", "params": params});
        let events = self.send(call)?;
        let last = events
            .lines()
            .rev()
            .find_map(|it| it.strip_prefix("data: "));
        let response: Value = serde_json::from_str(last.unwrap_or(&events))?;
        ensure!(
            response["result"]["isError"] != true,
            "the tool {tool} failed: {response}"
        );
        Ok(text(&response, "/result/content/0/text")?.to_owned())
    }

    pub(crate) fn close(self) -> Result<()> {
        self.client
            .send("DELETE", "/mcp", &[&self.header], b"")
            .map(drop)
    }
}
