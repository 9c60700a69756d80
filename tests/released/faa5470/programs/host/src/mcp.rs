//! The MCP service without a server, with an operation of the host's own.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use nexus_fs::Zone;
use nexus_kernel::{Error, Result};
use nexus_mcp::{Door, Offered, Operations, Profile, Service};
use nexus_service_api::Context;
use serde_json::{Map, Value, json};
use tokio_util::sync::CancellationToken;

struct Greeter(Vec<Offered>);

impl Operations for Greeter {
    fn all(&self) -> &[Offered] {
        &self.0
    }

    fn call(&self, context: &Context, name: &str, request: Map<String, Value>) -> BoxFuture<'_, Result<Bytes>> {
        let answer = match name {
            "greet" => Ok(json!({ "hello": request["whom"], "from": context.principal.actor() }).to_string().into()),
            _ => Err(Error::invalid("there is no such operation")),
        };
        Box::pin(async { answer })
    }
}

/// Returns the session's id and the body of the response.
async fn post(service: &Service, session: Option<&str>, message: Value) -> (Option<String>, String) {
    let mut request = http::Request::post("/mcp")
        .header("host", "localhost")
        .header("accept", "application/json, text/event-stream")
        .header("content-type", "application/json")
        .extension(Context::system());
    if let Some(session) = session {
        request = request.header("mcp-session-id", session).header("mcp-protocol-version", "2025-11-25");
    }
    let response = service.handle(request.body(Full::new(Bytes::from(message.to_string()))).unwrap()).await;
    assert!(response.status().is_success(), "{}", response.status());
    let session = response.headers().get("mcp-session-id").map(|id| id.to_str().unwrap().to_owned());
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (session, String::from_utf8(body.to_vec()).unwrap())
}

pub async fn tools(zone: Zone) -> Result<()> {
    let request = json!({ "type": "object", "properties": { "whom": { "type": "string" } } });
    let greeter = Greeter(vec![Offered { name: "greet", help: "Greets somebody.".into(), request }]);
    let closing = CancellationToken::new();
    let service = nexus_mcp::service(zone.clone(), Profile::Files, Some(Arc::new(greeter)), closing.clone());

    let client = json!({ "name": "host", "version": "1" });
    let params = json!({ "protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": client });
    let hello = json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": params });
    let session = post(&service, None, hello).await.0.expect("this version has sessions");
    post(&service, Some(&session), json!({ "jsonrpc": "2.0", "method": "notifications/initialized" })).await;

    let calls = [
        (2, "read", json!({ "path": "/notes/plan.txt" }), "second"),
        (3, "find_operation", json!({}), "greet: Greets somebody."),
        (4, "call_operation", json!({ "name": "greet", "arguments": { "whom": "Ada" } }), "Ada"),
    ];
    for (id, name, arguments, expected) in calls {
        let params = json!({ "name": name, "arguments": arguments });
        let call = json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": params });
        let (_, answer) = post(&service, Some(&session), call).await;
        assert!(answer.contains(expected), "{answer}");
    }
    closing.cancel();

    assert_eq!(Profile::ALL.map(Profile::name), ["files", "filesystem", "memory"]);
    let _handler: Door = nexus_mcp::doors(zone, Profile::Filesystem, None)().unwrap();
    Ok(())
}
