//! Tests how MCP connections are closed and evicted.

use http::StatusCode;
use nexus_mcp_engine::SESSIONS_MAX;
use nexus_service_api::Rights;
use serde_json::json;

use super::{Agent, Server};

async fn ping(agent: &Agent<'_>) -> StatusCode {
    let ping = json!({ "jsonrpc": "2.0", "id": "ping", "method": "ping" });
    agent.post(ping).await.status
}

#[tokio::test]
async fn abandoned_sessions_are_evicted_and_cost_other_keys_nothing() {
    let server = Server::start().await;
    let idle = Agent::start(&server, "ann", Rights::ReadOnly).await;
    let active = Agent::start(&server, "chat", Rights::ReadOnly).await;
    let another = || Agent::start_at(&server, "/mcp", active.key.clone());
    let abandoned = another().await;
    for number in 0..SESSIONS_MAX {
        another().await;
        if number % 100 == 0 {
            assert_eq!(ping(&active).await, StatusCode::OK);
        }
    }
    let new = Agent::start(&server, "bob", Rights::ReadOnly).await;
    for agent in [&idle, &active, &new] {
        assert_eq!(ping(agent).await, StatusCode::OK);
    }
    assert_eq!(ping(&abandoned).await, StatusCode::NOT_FOUND);
}

/// Version 1 of the official Python client logs a warning for any status other than 200, 204 and
/// 405.
#[tokio::test]
async fn ending_a_session_answers_204() {
    let server = Server::start().await;
    let agent = Agent::start(&server, "bob", Rights::ReadOnly).await;
    let ended = server.send(agent.request("DELETE"), "").await;
    assert_eq!(ended.status, StatusCode::NO_CONTENT);
    assert_eq!(ping(&agent).await, StatusCode::NOT_FOUND);
}
