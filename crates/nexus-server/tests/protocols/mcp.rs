//! Tests the MCP endpoint as an agent's client calls it. The `forwarded` module repeats all of
//! these tests against a server that forwards every operation to another server.

use std::sync::atomic::{AtomicU64, Ordering};

use http::StatusCode;
use nexus_fs::{At, WriteOptions};
use nexus_server::Limits;
use nexus_service_api::{Context, PrincipalKind, Rights};
use serde_json::{Value, json};

use super::Server;
use crate::support::Answer;

#[path = "mcp/filesystem.rs"]
mod filesystem;
#[path = "mcp/large_texts.rs"]
mod large_texts;
#[path = "mcp/memory.rs"]
mod memory;
#[path = "mcp/sessions.rs"]
mod sessions;
#[path = "mcp/system_files.rs"]
mod system_files;
#[path = "mcp/watching.rs"]
mod watching;

/// An agent's MCP connection, using a protocol version that has the `Mcp-Session-Id` header.
struct Agent<'s> {
    server: &'s Server,
    address: &'static str,
    key: String,
    session: String,
    asked: AtomicU64,
}

fn message(answer: &Answer) -> Value {
    let text = std::str::from_utf8(&answer.body).unwrap();
    match answer.header("content-type") {
        "text/event-stream" => {
            let mut data = text.lines().filter_map(|line| line.strip_prefix("data: {"));
            serde_json::from_str(&format!("{{{}", data.next_back().unwrap())).unwrap()
        }
        _ => serde_json::from_str(text).unwrap_or_else(|_| panic!("{} {text}", answer.status)),
    }
}

fn request(url: &str, method: &str, key: &str, headers: &[(&str, &str)]) -> http::request::Builder {
    let mut request = http::Request::builder()
        .method(method)
        .uri(url)
        .header("authorization", format!("Bearer {key}"))
        .header("accept", "application/json, text/event-stream")
        .header("content-type", "application/json");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request
}

async fn post(server: &Server, key: &str, headers: &[(&str, &str)], body: String) -> Answer {
    let request = request(&format!("{}/mcp", server.url), "POST", key, headers);
    server.send(request, body).await
}

impl<'s> Agent<'s> {
    async fn start(server: &'s Server, id: &str, rights: Rights) -> Self {
        let key = server.key(PrincipalKind::Agent, id, rights).await;
        Self::start_at(server, "/mcp", key).await
    }

    async fn start_at(server: &'s Server, address: &'static str, key: String) -> Self {
        let hello = json!({
            "jsonrpc": "2.0", "id": 1, "method": "initialize",
            "params": {
                "protocolVersion": "2025-11-25",
                "capabilities": {},
                "clientInfo": { "name": "test", "version": "1" },
            },
        });
        let request = request(&format!("{}{address}", server.url), "POST", &key, &[]);
        let answer = server.send(request, hello.to_string()).await;
        assert_eq!(message(&answer)["result"]["serverInfo"]["name"], "nexus");
        let session = answer.header("mcp-session-id").to_owned();
        let agent = Self {
            server,
            address,
            key,
            session,
            asked: AtomicU64::new(1),
        };
        let ready = json!({ "jsonrpc": "2.0", "method": "notifications/initialized" });
        assert_eq!(agent.post(ready).await.status, StatusCode::ACCEPTED);
        agent
    }

    async fn post(&self, body: Value) -> Answer {
        self.post_text(body.to_string()).await
    }

    async fn post_text(&self, body: String) -> Answer {
        self.server.send(self.request("POST"), body).await
    }

    fn request(&self, method: &str) -> http::request::Builder {
        let headers = [
            ("mcp-session-id", &*self.session),
            ("mcp-protocol-version", "2025-11-25"),
        ];
        let url = format!("{}{}", self.server.url, self.address);
        request(&url, method, &self.key, &headers)
    }

    async fn ask(&self, method: &str, params: Value) -> Value {
        let id = self.asked.fetch_add(1, Ordering::Relaxed);
        let body = json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params });
        message(&self.post(body).await)
    }

    /// The text that a tool answers, or with what it refuses.
    async fn call(&self, tool: &str, arguments: Value) -> Result<String, String> {
        let params = json!({ "name": tool, "arguments": arguments });
        let result = self.ask("tools/call", params).await["result"].take();
        let text = result["content"][0]["text"].as_str();
        let text = text.unwrap_or_else(|| panic!("{result}")).to_owned();
        if result["isError"] == true {
            Err(text)
        } else {
            Ok(text)
        }
    }
}

async fn put(server: &Server, path: &str, text: &str) {
    if let Some(mounted) = &server.mounted {
        mounted
            .admin
            .write(path, text.to_owned().into(), Default::default())
            .await
            .unwrap();
        return;
    }
    let files = server.zone.session(Context::system());
    let written = files.write(path, text.to_owned().into(), WriteOptions::default());
    written.await.unwrap();
}

async fn text(server: &Server, path: &str) -> String {
    if let Some(mounted) = &server.mounted {
        let file = mounted.admin.read(path, Default::default()).await.unwrap();
        return String::from_utf8(file.bytes.into()).unwrap();
    }
    let files = server.zone.session(Context::system());
    let file = files.read(path, At::Latest).await.unwrap();
    String::from_utf8(file.bytes.into()).unwrap()
}

/// What no tool does, an agent finds by words and calls by name, with the rights of its key.
#[tokio::test]
async fn an_agent_finds_and_calls_any_operation() {
    let server = Server::start().await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let about = json!({ "about": "create a snapshot" });
    let found = agent.call("find_operation", about).await.unwrap();
    assert!(
        found.starts_with("create_snapshot: Create a snapshot"),
        "{found}"
    );
    assert!(found.contains(r#"needs ["path"]"#), "{found}");
    let call = async |name: &str, arguments| {
        let ask = json!({ "name": name, "arguments": arguments });
        agent.call("call_operation", ask).await
    };
    let path = json!({ "path": "/", "name": "before" });
    let made = call("create_snapshot", path).await.unwrap();
    assert!(made.contains(r#""name":"before""#), "{made}");
    let key = json!({ "name": "k", "id": "eve", "rights": "admin" });
    for (name, arguments, refusal) in [
        ("create_key", key, "administrator"),
        ("usage", json!({ "paths": 1 }), "unknown field `paths`"),
        ("fly", json!({}), "no such operation"),
    ] {
        let refused = call(name, arguments).await.unwrap_err();
        assert!(refused.contains(refusal), "{refused}");
    }
}

/// An agent's program finds, reads, changes and undoes files with tools like its own.
#[tokio::test]
async fn an_agent_works_on_files_with_tools() {
    let server = Server::start().await;
    put(&server, "/notes.txt", "one\ntwo\n").await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let tools = agent.ask("tools/list", json!({})).await;
    let tools = tools["result"]["tools"].as_array().unwrap().clone();
    let names: Vec<&str> = tools
        .iter()
        .map(|tool| tool["name"].as_str().unwrap())
        .collect();
    let all = [
        "read",
        "write",
        "edit",
        "list",
        "glob",
        "grep",
        "search",
        "recall",
        "remember",
        "move",
        "delete",
        "history",
        "undo",
        "find_operation",
        "call_operation",
    ];
    assert_eq!(names, all);
    let read = agent
        .call("read", json!({ "path": "/notes.txt" }))
        .await
        .unwrap();
    assert!(
        read.starts_with("     1\tone\n     2\ttwo\n[etag "),
        "{read}"
    );
    let edit = json!({ "path": "/notes.txt", "old_string": "two", "new_string": "three" });
    agent.call("edit", edit.clone()).await.unwrap();
    let again = agent.call("edit", edit).await.unwrap_err();
    assert!(again.contains("/notes.txt"), "{again}");
    let found = agent
        .call("grep", json!({ "pattern": "thr.." }))
        .await
        .unwrap();
    assert_eq!(found, "/notes.txt:2: three\n");
    agent
        .call("move", json!({ "from": "/notes.txt", "to": "/a/b.txt" }))
        .await
        .unwrap();
    assert_eq!(
        agent
            .call("glob", json!({ "pattern": "**/*.txt" }))
            .await
            .unwrap(),
        "/a/b.txt\n"
    );
    let history = agent
        .call("history", json!({ "path": "/a/b.txt" }))
        .await
        .unwrap();
    assert!(
        history.contains("version 2") && history.contains("agent:bob"),
        "{history}"
    );
    let deleted = agent
        .call("delete", json!({ "path": "/a", "recursive": true }))
        .await
        .unwrap();
    let digits = |c: char| c.is_ascii_digit();
    let operation = deleted
        .split(|c| !digits(c))
        .find(|part| !part.is_empty())
        .unwrap();
    let operation: u64 = operation.parse().unwrap();
    agent
        .call("undo", json!({ "operation": operation }))
        .await
        .unwrap();
    assert_eq!(text(&server, "/a/b.txt").await, "one\nthree\n");
}

#[tokio::test]
async fn the_preview_of_an_undo_shows_the_resulting_text() {
    let server = Server::start().await;
    put(&server, "/plan", "one\ntwo\n").await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let file = json!({ "path": "/plan" });
    agent.call("read", file.clone()).await.unwrap();
    let edit = json!({ "path": "/plan", "old_string": "two", "new_string": "three" });
    agent.call("edit", edit).await.unwrap();
    let history = agent.call("history", file).await.unwrap();
    let last = history.split_once("version 2, revision ").unwrap().1;
    let last: u64 = last.split_once(':').unwrap().0.parse().unwrap();
    let preview = json!({ "operation": last, "preview": true });
    let preview = agent.call("undo", preview).await.unwrap();
    assert!(preview.contains("\n-three\n+two\n"), "{preview}");
    assert_eq!(text(&server, "/plan").await, "one\nthree\n");
}

/// A whole file is never written over what its writer has not read, and what others have written since
/// is kept.
#[tokio::test]
async fn no_agent_overwrites_what_it_does_not_know() {
    let server = Server::start().await;
    put(&server, "/plan", "a\nb\nc\n").await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let write = |text: &str| agent.call("write", json!({ "path": "/plan", "content": text }));
    let unread = write("mine\n").await.unwrap_err();
    assert!(
        unread.contains("read the file first") && !unread.contains("b3-"),
        "{unread}"
    );
    agent
        .call("read", json!({ "path": "/plan" }))
        .await
        .unwrap();
    put(&server, "/plan", "a\nb\nC\n").await;
    let merged = write("A\nb\nc\n").await.unwrap();
    assert!(merged.contains("read it again"), "{merged}");
    assert_eq!(text(&server, "/plan").await, "A\nb\nC\n");
    // What the others wrote is not in what the agent knows.
    write("A\nb\nc\n").await.unwrap_err();
    agent
        .call("read", json!({ "path": "/plan" }))
        .await
        .unwrap();
    put(&server, "/plan", "A\nb\ntheirs\n").await;
    write("A\nb\nmine\n").await.unwrap_err();
    assert_eq!(text(&server, "/plan").await, "A\nb\ntheirs\n");
}

/// Some lines of a newer content do not count for all of it; all of its pages do.
#[tokio::test]
async fn a_look_at_some_lines_renews_no_stale_copy() {
    let server = Server::start().await;
    put(&server, "/plan", "a\nb\nc\n").await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let read = |offset: u32, limit: u32| {
        agent.call(
            "read",
            json!({ "path": "/plan", "offset": offset, "limit": limit }),
        )
    };
    let write = || agent.call("write", json!({ "path": "/plan", "content": "A\nb\nc\n" }));
    read(1, 3).await.unwrap();
    put(&server, "/plan", "a\nb\nC\n").await;
    for _ in 0..2 {
        read(1, 1).await.unwrap();
        write().await.unwrap();
        assert_eq!(text(&server, "/plan").await, "A\nb\nC\n");
    }
    read(1, 2).await.unwrap();
    read(3, 2).await.unwrap();
    write().await.unwrap();
    assert_eq!(text(&server, "/plan").await, "A\nb\nc\n");
}

/// Programs of the newest protocol, which has no sessions, say what a text was made from.
#[tokio::test]
async fn without_a_session_a_write_names_what_it_is_based_on() {
    let server = Server::start().await;
    put(&server, "/plan", "a\n").await;
    let call = async |tool: &str, arguments: Value| {
        let headers = [
            ("mcp-protocol-version", "2026-07-28"),
            ("mcp-method", "tools/call"),
            ("mcp-name", tool),
        ];
        let meta = json!({
            "io.modelcontextprotocol/protocolVersion": "2026-07-28",
            "io.modelcontextprotocol/clientInfo": { "name": "test", "version": "1" },
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let params = json!({ "name": tool, "arguments": arguments, "_meta": meta });
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
        message(&post(&server, &server.admin, &headers, body.to_string()).await)["result"].take()
    };
    let refused = call("write", json!({ "path": "/plan", "content": "b\n" })).await;
    assert_eq!(refused["isError"], true, "{refused}");
    let told = refused["content"][0]["text"].as_str().unwrap();
    assert!(told.contains("based_on") && !told.contains("b3-"), "{told}");
    let read = call("read", json!({ "path": "/plan" })).await;
    let read = read["content"][0]["text"].as_str().unwrap();
    let etag = read
        .split(' ')
        .find(|word| word.starts_with("b3-"))
        .unwrap();
    let done = call(
        "write",
        json!({ "path": "/plan", "content": "b\n", "based_on": etag }),
    )
    .await;
    assert_eq!(done["isError"], false, "{done}");
    assert_eq!(text(&server, "/plan").await, "b\n");
}

/// What is wrong with an argument is told by its name and in plain words.
#[tokio::test]
async fn a_wrong_argument_is_named() {
    let server = Server::start().await;
    put(&server, "/notes", "f(x\n").await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let ten = json!({ "path": "/notes", "limit": "ten" });
    let told = agent.call("read", ten).await.unwrap_err();
    let problem =
        "argument: limit, problem: invalid type: string \"ten\", expected a whole number from 0 up";
    assert!(told.contains(problem), "{told}");
    let missing = agent.call("read", json!({})).await.unwrap_err();
    assert!(missing.contains("missing field `path`"), "{missing}");
    // What a refusal advises is an argument.
    let grep = json!({ "pattern": "f(" });
    let told = agent.call("grep", grep).await.unwrap_err();
    assert!(told.contains("literal"), "{told}");
    let grep = json!({ "pattern": "f(", "literal": true });
    assert_eq!(agent.call("grep", grep).await.unwrap(), "/notes:1: f(x\n");
}

/// A text with half a character is written, with U+FFFD in its place.
#[tokio::test]
async fn half_a_character_does_not_cost_the_message() {
    let server = Server::start().await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let arguments = json!({ "path": "/cut", "content": "HALF, \u{1f600}" });
    let params = json!({ "name": "write", "arguments": arguments });
    let body = json!({ "jsonrpc": "2.0", "id": 5, "method": "tools/call", "params": params });
    let answer = agent.post_text(body.to_string().replace("HALF", r"\ud83d"));
    let answer = message(&answer.await);
    assert_eq!(answer["result"]["isError"], false, "{answer}");
    assert_eq!(text(&server, "/cut").await, "\u{fffd}, \u{1f600}");
}

/// A refused message is answered by a message, which says why; a large one is told its size and the limit.
#[tokio::test]
async fn every_refusal_is_a_message_of_the_protocol() {
    let limits = Limits {
        message_bytes_max: 1_000_000,
        ..Limits::default()
    };
    let server = Server::with_limits(limits).await;
    let agent = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let large = json!({ "jsonrpc": "2.0", "id": 3, "method": "x".repeat(2_000_000) });
    let answer = agent.post(large).await;
    assert_eq!(answer.status, StatusCode::PAYLOAD_TOO_LARGE);
    let refusal = message(&answer)["error"]["message"].take();
    let refusal = refusal.as_str().unwrap();
    assert!(
        refusal.contains("bytes: 2000") && refusal.contains("bytes_max: 1000000"),
        "{refusal}"
    );
    let list = json!({ "jsonrpc": "2.0", "id": "a", "method": "tools/list" });
    let elsewhere = [("mcp-session-id", "gone")];
    let answer = post(&server, &agent.key, &elsewhere, list.to_string()).await;
    assert_eq!(answer.status, StatusCode::NOT_FOUND);
    let refusal = message(&answer);
    assert_eq!(refusal["id"], "a", "{refusal}");
    assert!(refusal["error"]["message"].is_string(), "{refusal}");
}

/// An agent is asked to review the last run, or what changed since, with the record already in the question.
#[tokio::test]
async fn prompts_carry_the_record_of_changes() {
    let server = Server::start().await;
    put(&server, "/before", "1\n").await;
    let written = server
        .request("PUT", "/api/v2/files/plan")
        .header("x-nexus-session", "run-7");
    let written = server.send(written, "2").await.json();
    let agent = Agent::start(&server, "bob", Rights::ReadOnly).await;
    let prompts = agent.ask("prompts/list", json!({})).await["result"]["prompts"].take();
    let names: Vec<&Value> = { prompts.as_array().unwrap().iter() }
        .map(|it| &it["name"])
        .collect();
    assert_eq!(names, ["what_changed_since", "review_last_run"]);
    let question = async |name: &str, arguments: Value| {
        let params = json!({ "name": name, "arguments": arguments });
        let mut answer = agent.ask("prompts/get", params).await;
        let text = answer["result"]["messages"][0]["content"]["text"].take();
        text.as_str()
            .unwrap_or_else(|| panic!("{answer}"))
            .to_owned()
    };
    let review = question("review_last_run", json!({})).await;
    assert!(
        review.contains("run-7") && review.contains("file_write /plan"),
        "{review}"
    );
    let since = written["revision"].as_u64().unwrap() - 1;
    let changed = question(
        "what_changed_since",
        json!({ "since": format!("r{since}") }),
    )
    .await;
    assert!(
        changed.contains("/plan") && !changed.contains("/before"),
        "{changed}"
    );
}

/// A page in a browser cannot use the tools, whatever key it has.
#[tokio::test]
async fn pages_of_elsewhere_are_refused() {
    let server = Server::start().await;
    let headers = [("origin", "http://elsewhere.example")];
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" });
    let answer = post(&server, &server.admin, &headers, body.to_string()).await;
    assert_eq!(answer.status, StatusCode::FORBIDDEN);
    // A name that leads here does not make it this machine's page, and gives no key.
    let named = [("host", "elsewhere.example")];
    let answer = post(&server, "", &named, body.to_string()).await;
    assert_eq!(answer.status, StatusCode::UNAUTHORIZED);
}

/// Nobody comes in without a key, and a key that may only read changes nothing.
#[tokio::test]
async fn tools_may_do_what_the_key_may() {
    let server = Server::start().await;
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" });
    let answer = post(&server, "sk-no", &[], body.to_string()).await;
    assert_eq!(answer.status, StatusCode::UNAUTHORIZED);
    let reader = Agent::start(&server, "eve", Rights::ReadOnly).await;
    let write = reader
        .call("write", json!({ "path": "/f", "content": "x" }))
        .await;
    write.unwrap_err();
    let files = server.zone.session(Context::system());
    assert!(!files.exists("/f", At::Latest).await.unwrap());
}
