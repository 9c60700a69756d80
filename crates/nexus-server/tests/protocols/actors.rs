//! Tests the validation of actor names in requests that filter by actor.

use nexus_proto::v1::undo_client::UndoClient;
use nexus_proto::v1::undo_request::What;
use nexus_proto::v1::{ActorRange, LogRequest, UndoRequest, WatchRequest};
use serde_json::json;
use tonic::Code;

use crate::support::{Bearer, Server};

/// An actor without a kind is rejected with a message that shows the correct form. An empty result
/// would wrongly suggest that the actor had done nothing.
#[tokio::test]
async fn an_actor_without_a_kind_is_refused_by_every_protocol() {
    let server = Server::start().await;
    server.put("/a", "x").await;
    let asked = [
        server.get("/api/v2/log?actor=admin").await,
        server.get("/api/v2/log?on_behalf_of=admin").await,
        server.get("/api/v2/events?actor=admin&after=0").await,
        server
            .post("/api/v2/undo", json!({ "actor": "admin" }))
            .await,
    ];
    for answer in asked {
        let said = std::str::from_utf8(&answer.body).unwrap();
        assert_eq!(answer.status, 400, "{said}");
        assert!(said.contains("agent:ID or user:ID"), "{said}");
    }
    let actor = || Some("admin".to_owned());
    let mut files = server.files().await;
    let log = LogRequest {
        actor: actor(),
        ..LogRequest::default()
    };
    let refused = files.log(log).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    let watch = WatchRequest {
        actor: actor(),
        ..WatchRequest::default()
    };
    let refused = match files.watch(watch).await {
        Ok(mut events) => events.get_mut().message().await.unwrap_err(),
        Err(refused) => refused,
    };
    assert_eq!(refused.code(), Code::InvalidArgument);
    let mut undo =
        UndoClient::with_interceptor(server.channel().await, Bearer(server.admin.clone()));
    let of_actor = ActorRange {
        actor: "admin".into(),
        ..ActorRange::default()
    };
    let ask = UndoRequest {
        what: Some(What::Actor(of_actor)),
        ..UndoRequest::default()
    };
    let refused = undo.undo(ask).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    let known = server.get("/api/v2/log?actor=user:admin").await.json();
    assert_eq!(known["records"].as_array().unwrap().len(), 1);
}
