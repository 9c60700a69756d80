//! Tests how the MCP file tools handle the system files under `/__sys__`.

use std::sync::Arc;

use nexus_server::{Limits, Services, SystemFiles};
use nexus_service_api::Rights;
use serde_json::json;

use super::{Agent, Server, put};
use crate::support::stores;

async fn server() -> Server {
    let lines = [("settings/listen", "port 2026"), ("version", "1.2.3")];
    let lines = lines.map(|(name, line)| (name.to_owned(), line.to_owned()));
    let mut services = Services::default();
    services.system_files = Some(Arc::new(SystemFiles::new(stores(), lines.into())));
    Server::with_services(Limits::default(), services).await
}

/// An administrator's agent reads, lists and searches the files under `/__sys__`. Other agents do not see them.
#[tokio::test]
async fn only_administrators_see_the_system_files() {
    let server = server().await;
    let admin = Agent::start(&server, "ada", Rights::Admin).await;
    let other = Agent::start(&server, "bob", Rights::ReadWrite).await;
    let (path, found) = ("/__sys__", "/__sys__/settings/listen:1: port 2026\n");
    let read = json!({ "path": "/__sys__/version" });
    for (tool, arguments, expected) in [
        ("read", read, "     1\t1.2.3\n"),
        (
            "list",
            json!({ "path": path }),
            "/__sys__/settings/\n/__sys__/version\n",
        ),
        (
            "glob",
            json!({ "path": path, "pattern": "**/l*" }),
            "/__sys__/settings/listen\n",
        ),
        (
            "glob",
            json!({ "pattern": "/__sys__/v*" }),
            "/__sys__/version\n",
        ),
        ("grep", json!({ "path": path, "pattern": "port" }), found),
        (
            "grep",
            json!({ "glob": "/__sys__/**", "pattern": "port" }),
            found,
        ),
    ] {
        let answer = admin.call(tool, arguments.clone()).await.unwrap();
        assert!(answer.starts_with(expected), "{tool} {arguments}: {answer}");
        let (Ok(hidden) | Err(hidden)) = other.call(tool, arguments).await;
        assert!(!hidden.contains(expected), "{tool}: {hidden}");
    }
    let filesystem = Agent::start_at(&server, "/mcp/filesystem", admin.key.clone()).await;
    let read = filesystem.call("read_text_file", json!({ "path": "/__sys__/version" }));
    assert_eq!(read.await.unwrap(), "1.2.3\n");
}

/// No tool changes anything under `/__sys__`, or stores a directory of that name.
#[tokio::test]
async fn changes_of_the_system_files_are_refused() {
    let server = server().await;
    put(&server, "/notes", "text\n").await;
    let admin = Agent::start(&server, "ada", Rights::Admin).await;
    let path = "/__sys__/version";
    admin.call("read", json!({ "path": path })).await.unwrap();
    let revision = server.get("/api/v2/revision").await.json();
    for (tool, arguments) in [
        ("write", json!({ "path": path, "content": "9" })),
        ("write", json!({ "path": "/__sys__/new", "content": "9" })),
        (
            "edit",
            json!({ "path": path, "old_string": "1", "new_string": "9" }),
        ),
        ("move", json!({ "from": "/notes", "to": "/__sys__/notes" })),
        ("move", json!({ "from": path, "to": "/version" })),
        ("delete", json!({ "path": path })),
        ("delete", json!({ "path": "/__sys__", "recursive": true })),
    ] {
        let refused = admin.call(tool, arguments).await.unwrap_err();
        assert!(refused.contains("read-only"), "{tool}: {refused}");
    }
    assert_eq!(server.get("/api/v2/revision").await.json(), revision);
}
