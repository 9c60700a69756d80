//! A test client for MCP protocol version 2026-07-28, over standard input and output or over HTTP.

use nexus_tests::{Cli, Http};
use serde_json::{Value, json};

use super::Program;

const VERSION: &str = "2026-07-28";

pub(super) enum Client {
    Process(Program),
    Http {
        http: Http,
        profile: &'static str,
        headers: Vec<(&'static str, &'static str)>,
    },
}

impl Client {
    /// Starts `nexus mcp`. Every process gets the same `--session` name, which must not make the
    /// server treat them as one MCP connection.
    pub(super) fn process(cli: &Cli, profile: &str) -> Self {
        let words = ["--session", "shared", "mcp", "--profile", profile];
        Self::Process(Program::spawn(cli, &words))
    }

    pub(super) fn http(
        http: Http,
        profile: &'static str,
        headers: &[(&'static str, &'static str)],
    ) -> Self {
        let headers = headers.to_vec();
        Self::Http {
            http,
            profile,
            headers,
        }
    }

    pub(super) fn ask(&mut self, method: &str, mut params: Value) -> Value {
        params["_meta"] = json!({
            "io.modelcontextprotocol/protocolVersion": VERSION,
            "io.modelcontextprotocol/clientInfo": { "name": "test", "version": "1" },
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let mut answer = match self {
            Self::Process(program) => program.ask(method, &params),
            Self::Http {
                http,
                profile,
                headers,
            } => {
                let mut request = http
                    .request("POST", &format!("/mcp/{profile}"))
                    .header("accept", "application/json, text/event-stream")
                    .header("mcp-protocol-version", VERSION)
                    .header("mcp-method", method)
                    .header("mcp-name", params["name"].as_str().unwrap());
                for (name, value) in headers {
                    request = request.header(name, value);
                }
                let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
                request.json(&body).send().ok().json()
            }
        };
        assert!(answer["result"].is_object(), "{answer}");
        answer["result"].take()
    }

    fn call(&mut self, tool: &str, arguments: Value) -> (bool, String) {
        let result = self.ask(
            "tools/call",
            json!({ "name": tool, "arguments": arguments }),
        );
        let text = result["content"][0]["text"].as_str().unwrap();
        (result["isError"] == true, text.to_owned())
    }

    #[track_caller]
    pub(super) fn ok(&mut self, tool: &str, arguments: Value) -> String {
        let (is_error, text) = self.call(tool, arguments);
        assert!(!is_error, "{tool}: {text}");
        text
    }

    /// The refusal has these words in it, and never an etag.
    #[track_caller]
    pub(super) fn refused(&mut self, tool: &str, arguments: Value, words: &str) {
        let (is_error, text) = self.call(tool, arguments);
        assert!(is_error && text.contains(words), "{tool}: {text}");
        assert!(!text.contains("b3-"), "{tool}: {text}");
    }
}
