//! Starts an MCP server that a context manifest names, and calls one of its tools.

use std::process::Stdio;
use std::time::Duration;

use nexus_client::{Error, Result};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

const WITHIN: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 4 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Tool {
    /// The program and its arguments.
    command: Vec<String>,
    pub tool: String,
    #[serde(default)]
    arguments: Map<String, Value>,
}

impl Tool {
    /// Calls the tool and returns the text of its result.
    pub(super) async fn call(&self) -> Result<String> {
        let called = tokio::time::timeout(WITHIN, self.exchange())
            .await
            .unwrap_or_else(|_| Err("the server did not respond within 60 seconds".to_owned()));
        called.map_err(|why| {
            Error::unavailable("a tool that the manifest names has failed")
                .with("tool", &self.tool)
                .with("cause", why.escape_debug())
        })
    }

    async fn exchange(&self) -> Result<String, String> {
        let (program, arguments) = self.command.split_first().ok_or("`command` is empty")?;
        let server = Command::new(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut server = server.map_err(|why| format!("{program}: {why}"))?;
        let (mut input, output) = server
            .stdin
            .take()
            .zip(server.stdout.take())
            .expect("both are pipes");
        let mut lines = BufReader::new(output.take(OUTPUT_BYTES_MAX)).lines();
        let client = json!({"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "nexus", "version": env!("CARGO_PKG_VERSION")}});
        let messages = [
            json!({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": client}),
            json!({"jsonrpc": "2.0", "method": "notifications/initialized"}),
            json!({"jsonrpc": "2.0", "id": 2, "method": "tools/call", "params": {"name": self.tool, "arguments": self.arguments}}),
        ];
        let mut answer = Value::Null;
        for message in messages {
            input
                .write_all(format!("{message}\n").as_bytes())
                .await
                .map_err(|why| why.to_string())?;
            while message
                .get("id")
                .is_some_and(|id| answer["id"] != *id || answer.get("method").is_some())
            {
                let line = lines
                    .next_line()
                    .await
                    .ok()
                    .flatten()
                    .ok_or("the server exited without responding, or wrote more than 4 MiB")?;
                answer = serde_json::from_str(&line).unwrap_or_default();
            }
            if let Some(refusal) = answer.get("error") {
                return Err(refusal["message"].to_string());
            }
        }
        let texts = answer["result"]["content"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|part| part["text"].as_str());
        let text = texts.collect::<Vec<_>>().join("\n");
        if answer["result"]["isError"] == true {
            Err(text)
        } else {
            Ok(text)
        }
    }
}
