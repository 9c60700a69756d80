//! Tests that the memory tool returns the responses that its documentation specifies.

use nexus_service_api::{PrincipalKind, Rights};

use super::{Agent, Server, text};

/// A sequence of requests from a model, each with the expected response.
const STORY: &[(&str, &str)] = &[
    (
        r#"{"command": "view", "path": "/memories"}"#,
        "Here're the files and directories up to 2 levels deep in /memories, excluding hidden items and \
         node_modules:\n0B\t/memories",
    ),
    (
        r#"{"command": "create", "path": "/memories/notes.txt", "file_text": "one\ntwo\ntwo\n"}"#,
        "File created successfully at: /memories/notes.txt",
    ),
    (
        r#"{"command": "create", "path": "/memories/notes.txt", "file_text": "again"}"#,
        "refused: Error: File /memories/notes.txt already exists",
    ),
    (
        r#"{"command": "str_replace", "path": "/memories/notes.txt", "old_str": "two", "new_str": "2"}"#,
        "refused: No replacement was performed. Multiple occurrences of old_str `two` in lines: 2, 3. Please \
         ensure it is unique",
    ),
    (
        r#"{"command": "str_replace", "path": "/memories/notes.txt", "old_str": "six", "new_str": "6"}"#,
        "refused: No replacement was performed, old_str `six` did not appear verbatim in /memories/notes.txt.",
    ),
    (
        r#"{"command": "str_replace", "path": "/memories/none", "old_str": "six", "new_str": "6"}"#,
        "refused: Error: The path /memories/none does not exist. Please provide a valid path.",
    ),
    (
        r#"{"command": "str_replace", "path": "/memories/notes.txt", "old_str": "one", "new_str": "1"}"#,
        "The memory file has been edited. Here is the snippet showing the change (with line numbers):\n     \
         1\t1\n     2\ttwo\n     3\ttwo",
    ),
    (
        r#"{"command": "insert", "path": "/memories/notes.txt", "insert_line": 1, "insert_text": "new\n"}"#,
        "The file /memories/notes.txt has been edited.",
    ),
    (
        r#"{"command": "insert", "path": "/memories/notes.txt", "insert_line": 9, "insert_text": "new\n"}"#,
        "refused: Error: Invalid `insert_line` parameter: 9. It should be within the range of lines of the \
         file: [0, 4]",
    ),
    (
        r#"{"command": "view", "path": "/memories/notes.txt", "view_range": [1, 2]}"#,
        "Here's the content of /memories/notes.txt with line numbers:\n     1\t1\n     2\tnew\n",
    ),
    (
        r#"{"command": "rename", "old_path": "/memories/notes.txt", "new_path": "/memories/a/b/c.txt"}"#,
        "Successfully renamed /memories/notes.txt to /memories/a/b/c.txt",
    ),
    (
        r#"{"command": "rename", "old_path": "/memories/notes.txt", "new_path": "/memories/d.txt"}"#,
        "refused: Error: The path /memories/notes.txt does not exist",
    ),
    (
        r#"{"command": "rename", "old_path": "/memories/a/b/c.txt", "new_path": "/memories/a"}"#,
        "refused: Error: The destination /memories/a already exists",
    ),
    (
        r#"{"command": "view", "path": "/memories"}"#,
        "Here're the files and directories up to 2 levels deep in /memories, excluding hidden items and \
         node_modules:\n14B\t/memories\n14B\t/memories/a/\n14B\t/memories/a/b/",
    ),
    (
        r#"{"command": "view", "path": "/memories/notes.txt"}"#,
        "refused: The path /memories/notes.txt does not exist. Please provide a valid path.",
    ),
    (
        r#"{"command": "delete", "path": "/memories/notes.txt"}"#,
        "refused: Error: The path /memories/notes.txt does not exist",
    ),
    (
        r#"{"command": "delete", "path": "/memories"}"#,
        "refused: Error: /memories itself cannot be deleted; delete its contents instead",
    ),
    (
        r#"{"command": "view", "path": "/memories/../secret"}"#,
        "refused: Path must start with /memories, got: /memories/../secret",
    ),
];

/// A model that keeps memories finds the tool it knows, each command answers what its documentation says, and
/// agents with directories of their own have memories of their own.
#[tokio::test]
async fn a_model_keeps_memories_with_the_tool_it_knows() {
    let server = Server::start().await;
    let home = Some("/bob");
    let key = server.key_within(home, PrincipalKind::Agent, "bob", Rights::ReadWrite);
    let agent = Agent::start_at(&server, "/mcp/memory", key.await).await;
    for (asked, expected) in STORY {
        let answer = agent.call("memory", serde_json::from_str(asked).unwrap());
        let told = answer
            .await
            .unwrap_or_else(|told| format!("refused: {told}"));
        assert_eq!(told, *expected, "{asked}");
    }
    let kept = text(&server, "/bob/memories/a/b/c.txt").await;
    assert_eq!(kept, "1\nnew\ntwo\ntwo\n");
}
