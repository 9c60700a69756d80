//! Compares the `filesystem` profile with the MCP reference filesystem server, whose tools it
//! implements.

use nexus_tests::Home;
use serde_json::{Value, json};

use super::Program;

/// The reference server's recorded responses to a sequence of calls. `record.mjs`, in the same
/// folder, explains how to record them again.
const STORY: &str = include_str!("../../reference/filesystem.json");
const TOOLS: &str = include_str!("../../../crates/nexus-mcp-engine/src/filesystem/tools.json");

/// A client written for the reference filesystem server finds the same tools and gets the same
/// results.
#[test]
fn programs_made_for_the_filesystem_server_are_answered_the_same() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    admin.ok(["mkdir", "/project"]);
    let key = "keys create bob --agent --rights read-write --prefix /project --json";
    let key: Value = serde_json::from_str(&admin.ok(key.split(' '))).unwrap();
    let key = key["secret"].as_str().unwrap();
    let cli = nexus_tests::Cli::new(&format!("http://{}", node.address()), key);
    let mut program = Program::start(&cli, &["--profile", "filesystem"]);
    let tools = program.ask("tools/list", &json!({}))["result"]["tools"].take();
    assert_eq!(tools, serde_json::from_str::<Value>(TOOLS).unwrap());
    let story: Value = serde_json::from_str(STORY).unwrap();
    for call in story["calls"].as_array().unwrap() {
        let params = json!({ "name": call["name"], "arguments": call["arguments"] });
        let answer = program.ask("tools/call", &params);
        let (ours, theirs) = (comparable(&answer["result"]), comparable(&call["answer"]));
        assert_eq!(ours, theirs, "{params}");
    }
    program.end();
}

/// Returns a result without the parts that differ between servers: timestamps and the URI prefix of
/// files.
fn comparable(answer: &Value) -> Value {
    let is_error = answer["isError"] == true;
    let text = json!([answer["content"], answer["structuredContent"]]).to_string();
    let text = text.replace("nexus://files/", "file:///");
    let parts: Vec<&str> = text
        .split(" GMT+0000 (Coordinated Universal Time)")
        .collect();
    // A time such as `Wed Dec 23 2026 03:18:21` precedes each separator.
    let times = parts.len() - 1;
    let parts = parts
        .iter()
        .enumerate()
        .map(|(number, part)| match number < times {
            true => &part[..part.len() - 24],
            false => part,
        });
    json!([is_error, parts.collect::<Vec<_>>()])
}
