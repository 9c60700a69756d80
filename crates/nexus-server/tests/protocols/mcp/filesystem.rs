//! Tests where the filesystem tools deliberately differ from MCP's reference filesystem server.
//! `tests/tests/mcp/reference.rs` compares the remaining behaviour with that server.

use futures::future::join_all;
use nexus_service_api::{PrincipalKind, Rights};
use serde_json::json;

use super::{Agent, Server, put, text};

async fn agent(server: &Server) -> Agent<'_> {
    let key = server.key(PrincipalKind::Agent, "bob", Rights::ReadWrite);
    Agent::start_at(server, "/mcp/filesystem", key.await).await
}

/// When a client overwrites a file, changes that others made since the client read it are merged
/// in, or the write is rejected.
#[tokio::test]
async fn write_file_keeps_what_others_wrote_since_it_was_read() {
    let server = Server::start().await;
    put(&server, "/plan", "a\nb\nc\n").await;
    let agent = agent(&server).await;
    let read = json!({ "path": "/plan" });
    agent.call("read_text_file", read.clone()).await.unwrap();
    put(&server, "/plan", "a\nb\nC\n").await;
    let write = |text: &str| agent.call("write_file", json!({ "path": "/plan", "content": text }));
    let merged = write("A\nb\nc\n").await.unwrap();
    assert!(merged.contains("changes that others made"), "{merged}");
    assert_eq!(text(&server, "/plan").await, "A\nb\nC\n");
    // The agent still has not seen the other writer's change: the merge, a partial read and an edit
    // do not count as reading the file.
    agent
        .call("read_text_file", json!({ "path": "/plan", "head": 1 }))
        .await
        .unwrap();
    let edits = json!([{ "oldText": "A", "newText": "Z" }]);
    agent
        .call("edit_file", json!({ "path": "/plan", "edits": edits }))
        .await
        .unwrap();
    write("Z\nb\nc\n").await.unwrap();
    assert_eq!(text(&server, "/plan").await, "Z\nb\nC\n");
    agent.call("read_text_file", read).await.unwrap();
    put(&server, "/plan", "theirs\n").await;
    write("mine\n").await.unwrap_err();
    write("mine\n").await.unwrap_err();
    assert_eq!(text(&server, "/plan").await, "theirs\n");
}

/// Edits of one file at the same time all hold, and its line ends stay as they are.
#[tokio::test]
async fn edits_at_the_same_time_all_hold() {
    let server = Server::start().await;
    put(
        &server,
        "/list",
        "0.\r\n1.\r\n2.\r\n3.\r\n4.\r\n5.\r\n6.\r\n7.\r\n",
    )
    .await;
    let agent = agent(&server).await;
    let edits = (0..8).map(|line| {
        let edit = json!({ "oldText": format!("{line}."), "newText": format!("{line}!") });
        agent.call("edit_file", json!({ "path": "/list", "edits": [edit] }))
    });
    for edited in join_all(edits).await {
        edited.unwrap();
    }
    let all = "0!\r\n1!\r\n2!\r\n3!\r\n4!\r\n5!\r\n6!\r\n7!\r\n";
    assert_eq!(text(&server, "/list").await, all);
}
