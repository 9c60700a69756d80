//! `Files.Read` and `Files.Write`, whose bytes stream.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use futures::FutureExt;
use nexus_dispatch::requests::{OpenFile, ReadOptions};
use nexus_kernel::Result;
use nexus_proto::Wire;
use nexus_proto::v1::{Changed, ReadRequest, ReadResponse, WriteRequest};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::incoming::{incoming, outgoing};
use super::{Answers, reply, server};
use crate::shared::Shared;

pub(super) async fn read(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let service = service_fn(|request| open(shared.clone(), request).map(reply));
    let mut server = server(&shared, ProstCodec::default(), usize::MAX);
    let response = server.server_streaming(service, request).boxed();
    response.await.map(Body::new)
}

pub(super) async fn write(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let service = service_fn(|request| store(shared.clone(), request).map(reply));
    let mut server = server(&shared, ProstCodec::default(), usize::MAX);
    let response = server.client_streaming(service, request).boxed();
    response.await.map(Body::new)
}

async fn open(shared: Shared, request: Request<ReadRequest>) -> Result<Answers<ReadResponse>> {
    let zone = shared.client_of(request.extensions(), None)?;
    let ask = request.into_inner();
    let options = ReadOptions {
        at: ask.at.into(),
        offset: ask.offset,
        length: ask.length,
        version: ask.version,
    };
    let path = ask.path;
    zone.call(OpenFile { path, options }).await.map(outgoing)
}

async fn store(shared: Shared, request: Request<Streaming<WriteRequest>>) -> Result<Changed> {
    let zone = shared.client_of(request.extensions(), None)?;
    let write = incoming(request.into_inner()).await?;
    zone.call(write).await.map(Wire::into_message)
}
