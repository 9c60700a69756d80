//! Tests calls that the client cancels.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::stream;
use nexus_fs::At;
use nexus_proto::v1::write_request::Part;
use nexus_proto::v1::{WriteHeader, WriteRequest};
use nexus_server::Limits;
use nexus_service_api::Context;
use nexus_services::authorizer::KeyAuthorizer;
use prost::Message;
use tonic::Status;
use tower::ServiceExt;

use crate::support::app;

fn framed(part: Part) -> Bytes {
    let message = WriteRequest { part: Some(part) }.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message]
        .concat()
        .into()
}

/// The test injects the error that the gRPC library reports for a reset stream.
#[tokio::test]
async fn a_write_that_is_cancelled_between_two_messages_changes_nothing() {
    let (app, _, key) = app(Arc::new(KeyAuthorizer::new("root")), Limits::default()).await;
    let (files, doors) = (
        app.zone.session(Context::system()),
        nexus_server::router(app),
    );
    for (path, end) in [
        ("/whole", None),
        ("/half", Some(Status::cancelled("reset"))),
    ] {
        let (header, is_whole) = (
            WriteHeader {
                path: path.into(),
                options: None,
            },
            end.is_none(),
        );
        let messages =
            [Part::Header(header), Part::Data("text".into())].map(|part| Ok(framed(part)));
        let request = http::Request::post("/nexus.v1.Files/Write")
            .header("authorization", format!("Bearer {key}"))
            .header("content-type", "application/grpc")
            .body(Body::from_stream(stream::iter(
                messages.into_iter().chain(end.map(Err)),
            )));
        doors.clone().oneshot(request.unwrap()).await.unwrap();
        assert_eq!(
            files.stat(path, At::Latest).await.is_ok(),
            is_whole,
            "{path}"
        );
    }
}
