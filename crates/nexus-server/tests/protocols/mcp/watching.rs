//! Tests subscriptions to MCP resources.

use std::time::Duration;

use http::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use nexus_service_api::{PrincipalKind, Rights};
use serde_json::{Value, json};

use super::{Agent, Server, put, request};

const LONG: Duration = Duration::from_secs(30);

/// Returns the next message from an event stream.
async fn told(stream: &mut Response<Incoming>) -> Value {
    let next = async {
        loop {
            let frame = stream
                .body_mut()
                .frame()
                .await
                .expect("the stream goes on")
                .unwrap();
            let data = frame.into_data().unwrap();
            let text = std::str::from_utf8(&data).unwrap();
            let mut messages = text.lines().filter_map(|line| line.strip_prefix("data: {"));
            if let Some(message) = messages.next() {
                return serde_json::from_str(&format!("{{{message}")).unwrap();
            }
        }
    };
    tokio::time::timeout(LONG, next)
        .await
        .expect("a message comes")
}

async fn no_feed_is_open(server: &Server) {
    let ended = async {
        while server.zone.stats().feeds > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, ended)
        .await
        .expect("the feeds end");
}

/// A program is told when a file that it watches has changed, or what is in a directory, until it ends its
/// session.
#[tokio::test]
async fn a_session_is_told_of_changes_until_it_ends() {
    let server = Server::start().await;
    let agent = Agent::start(&server, "bob", Rights::ReadOnly).await;
    let mut stream = server.open(agent.request("GET"), "").await;
    for path in ["plan%20b", "logs"] {
        let uri = json!({ "uri": format!("nexus://files/{path}") });
        let subscribed = agent.ask("resources/subscribe", uri).await;
        assert!(subscribed["result"].is_object(), "{subscribed}");
    }
    put(&server, "/other", "x").await;
    put(&server, "/plan b", "x").await;
    let message = told(&mut stream).await;
    assert_eq!(message["method"], "notifications/resources/updated");
    assert_eq!(message["params"]["uri"], "nexus://files/plan%20b");
    let uri = json!({ "uri": "nexus://files/plan%20b" });
    agent.ask("resources/unsubscribe", uri).await;
    put(&server, "/plan b", "y").await;
    let files = server.zone.session(nexus_service_api::Context::system());
    files
        .mkdir("/logs", nexus_fs::MkdirOptions::default())
        .await
        .unwrap();
    assert_eq!(
        told(&mut stream).await["params"]["uri"],
        "nexus://files/logs"
    );
    assert_eq!(server.zone.stats().feeds, 1);
    server.send(agent.request("DELETE"), "").await;
    no_feed_is_open(&server).await;
}

/// A key that is bound to a directory watches what is in it.
#[tokio::test]
async fn a_key_with_a_prefix_watches_its_directory() {
    let server = Server::start().await;
    let key = server.key_within(Some("/bob"), PrincipalKind::Agent, "bob", Rights::ReadWrite);
    let agent = Agent::start_at(&server, "/mcp", key.await).await;
    let mut stream = server.open(agent.request("GET"), "").await;
    let uri = json!({ "uri": "nexus://files/bob" });
    let subscribed = agent.ask("resources/subscribe", uri).await;
    assert!(subscribed["result"].is_object(), "{subscribed}");
    put(&server, "/bob", "x").await;
    let message = told(&mut stream).await;
    assert_eq!(message["params"]["uri"], "nexus://files/bob");
}

/// A session watches up to 64 resources.
#[tokio::test]
async fn a_session_watches_so_many_resources_and_no_more() {
    let server = Server::start().await;
    let agent = Agent::start(&server, "bob", Rights::ReadOnly).await;
    let watch = |number: usize| {
        let uri = json!({ "uri": format!("nexus://files/{number}") });
        agent.ask("resources/subscribe", uri)
    };
    for number in 0..64 {
        assert!(watch(number).await["result"].is_object());
    }
    let refused = watch(64).await["error"]["message"].take();
    assert!(
        refused.as_str().unwrap().contains("resources_max: 64"),
        "{refused}"
    );
    assert!(
        watch(1).await["result"].is_object(),
        "it is watched already"
    );
}

/// Programs of the newest protocol are told in the answer of one call, until they close it.
#[tokio::test]
async fn a_call_is_told_of_changes_until_it_is_closed() {
    let server = Server::start().await;
    let headers = [
        ("mcp-protocol-version", "2026-07-28"),
        ("mcp-method", "subscriptions/listen"),
    ];
    let meta = json!({
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientInfo": { "name": "test", "version": "1" },
        "io.modelcontextprotocol/clientCapabilities": {},
    });
    let wanted = json!({ "resourceSubscriptions": ["nexus://files/plan", "file:///etc"] });
    let params = json!({ "notifications": wanted, "_meta": meta });
    let body =
        json!({ "jsonrpc": "2.0", "id": 1, "method": "subscriptions/listen", "params": params });
    let url = format!("{}/mcp", server.url);
    let listen = request(&url, "POST", &server.admin, &headers);
    let mut stream = server.open(listen, body.to_string()).await;
    let accepted = told(&mut stream).await["params"]["notifications"].take();
    assert_eq!(
        accepted,
        json!({ "resourceSubscriptions": ["nexus://files/plan"] })
    );
    let open = async {
        while server.zone.stats().feeds == 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, open).await.expect("it listens");
    put(&server, "/plan", "x").await;
    assert_eq!(
        told(&mut stream).await["params"]["uri"],
        "nexus://files/plan"
    );
    drop(stream);
    no_feed_is_open(&server).await;
}
