//! `Files.Read` and `Files.Write`, whose bytes stream.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use axum::routing::any;
use futures::future::BoxFuture;
use nexus_dispatch::requests::{OpenFile, ReadOptions};
use nexus_proto::Wire;
use nexus_proto::v1::{Changed, ReadRequest, ReadResponse, WriteRequest};
use tonic::server::{ClientStreamingService, Grpc, ServerStreamingService};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use super::incoming::{incoming, outgoing};
use super::{Answers, Reply, caller, status};
use crate::once::Once;
use crate::shared::Shared;

pub(super) fn router() -> Router<Shared> {
    Router::new()
        .route("/nexus.v1.Files/Read", any(serve_reads))
        .route("/nexus.v1.Files/Write", any(serve_writes))
}

async fn serve_reads(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let bytes_max = shared.app.limits.message_bytes_max;
    let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(bytes_max);
    let response = grpc.server_streaming(Read(shared), request).await;
    response.map(Body::new)
}

async fn serve_writes(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let bytes_max = shared.app.limits.message_bytes_max;
    let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(bytes_max);
    let response = grpc.client_streaming(Write(shared), request).await;
    response.map(Body::new)
}

struct Read(Shared);

impl ServerStreamingService<ReadRequest> for Read {
    type Response = ReadResponse;
    type ResponseStream = Answers<ReadResponse>;
    type Future = BoxFuture<'static, Reply<Self::ResponseStream>>;

    fn call(&mut self, request: Request<ReadRequest>) -> Self::Future {
        let shared = self.0.clone();
        Box::pin(async move {
            let (context, ask) = caller(request)?;
            let options = ReadOptions {
                at: ask.at.into(),
                offset: ask.offset,
                length: ask.length,
                version: ask.version,
            };
            let path = ask.path;
            let content = shared
                .client(context)
                .call(OpenFile { path, options })
                .await;
            Ok(tonic::Response::new(outgoing(content.map_err(status)?)))
        })
    }
}

struct Write(Shared);

impl ClientStreamingService<WriteRequest> for Write {
    type Response = Changed;
    type Future = BoxFuture<'static, Reply<Changed>>;

    fn call(&mut self, request: Request<Streaming<WriteRequest>>) -> Self::Future {
        let shared = self.0.clone();
        let once = Once::of(request.extensions()).map(Once::into_idempotency);
        Box::pin(async move {
            let (context, messages) = caller(request)?;
            let write = incoming(messages).await.map_err(status)?;
            let zone = shared.client(context).with_idempotency(once);
            let changed = zone.call(write).await.map_err(status)?;
            Ok(tonic::Response::new(changed.into_message()))
        })
    }
}
