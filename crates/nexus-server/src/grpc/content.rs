//! `Files.Read` and `Files.Write`, whose bytes stream.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use axum::routing::any;
use futures::future::BoxFuture;
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_proto::v1::{Changed, ReadRequest, ReadResponse, WriteRequest};
use tonic::server::{ClientStreamingService, Grpc, ServerStreamingService};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use super::convert::{at, changed};
use super::incoming::{incoming, outgoing};
use super::{Answers, Reply, answer};
use crate::app::Shared;
use crate::once::Once;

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
        Box::pin(
            async move { answer(&shared, request, |files, ask| read(&shared, files, ask)).await },
        )
    }
}

async fn read(shared: &Shared, files: Session, ask: ReadRequest) -> Result<Answers<ReadResponse>> {
    let range = match (ask.offset, ask.length) {
        (0, None) => None,
        (start, length) => Some(start..start.saturating_add(length.unwrap_or(u64::MAX))),
    };
    let content = match ask.version {
        None => {
            let at = at(&ask.at)?;
            let files = shared.files_at(files, &ask.path, &at).await?;
            files.open(&ask.path, at, range).await?
        }
        Some(version) if range.is_none() && ask.at.is_empty() => {
            files.open_version(&ask.path, version).await?
        }
        Some(_) => {
            return Err(Error::invalid(
                "a version is read whole, and as it was; leave at and the range out",
            ));
        }
    };
    Ok(outgoing(content))
}

struct Write(Shared);

impl ClientStreamingService<WriteRequest> for Write {
    type Response = Changed;
    type Future = BoxFuture<'static, Reply<Changed>>;

    fn call(&mut self, request: Request<Streaming<WriteRequest>>) -> Self::Future {
        let shared = self.0.clone();
        let once = Once::of(request.extensions());
        let checking = shared.clone();
        let write = |files: Session, messages| async move {
            let files = Once::apply(once, files);
            let (path, options, body) = incoming(messages).await?;
            checking.check_changeable(&files, &path).await?;
            files.write_stream(&path, body, options).await.map(changed)
        };
        Box::pin(async move { answer(&shared, request, write).await })
    }
}
