//! gRPC: the services of `proto/nexus/v1`.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response as AnyResponse;
use axum::routing::any;
use axum::{Router, middleware};
use futures::FutureExt;
use futures::stream::BoxStream;
use http_body_util::BodyExt;
use nexus_app::encoded::Served;
use nexus_kernel::{Error, Outcome, Result};
use nexus_proto::Encoded;
use nexus_proto::v1::{ErrorDetail, Fact};
use prost::Message;
use tonic::codec::Codec;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::server::Grpc;
use tonic::{Code, Response, Status};
use tonic_prost::ProstCodec;

use crate::door::{self, ERROR_HEADER};
use crate::error_table::codes;
use crate::shared::Shared;

mod archive;
mod content;
mod operations;
pub(crate) mod watch;

/// Carries an encoded [`ErrorDetail`].
const ERROR_DETAIL: &str = "nexus-error-bin";

/// A status travels in headers, where a byte may take three, and of which some clients take
/// 8 KiB in all: what an error says is cut to fit.
const STATUS_BYTES_MAX: usize = 768;
const MESSAGE_BYTES_MAX: usize = 512;
const FACT_BYTES_MAX: usize = 512;
const FACTS_MAX: usize = 6;

/// Largest message that names a few things: the longest are the facts of a workspace and a thousand
/// blobs.
const FEW_NAMES_BYTES_MAX: usize = 1 << 20;

/// What a streaming call answers.
type Answers<T> = BoxStream<'static, Result<T, Status>>;

/// Adds the methods that are not in the table. A row has the kind of call, the codec, the largest message and the handler.
macro_rules! methods {
    ($router:expr; $($name:literal: $kind:ident, $codec:expr, $bytes_max:expr, $handler:path;)*) => {
        $router$(.route(concat!("/nexus.v1.", $name), any(
            |State(shared): State<Shared>, request: http::Request<Body>| async move {
                let service = tower::service_fn(|ask| $handler(shared.clone(), ask).map(reply));
                let mut server = server(&shared, $codec, $bytes_max);
                let response = server.$kind(service, request).boxed();
                response.await.map(Body::new)
            },
        )))*
    };
}

pub(crate) fn router(table: &'static [Served]) -> Router<Shared> {
    let router = methods! { operations::router(table);
        "Files/Read": server_streaming, ProstCodec::default(), usize::MAX, content::read;
        "Files/Write": client_streaming, ProstCodec::default(), usize::MAX, content::write;
        "Files/Watch": server_streaming, Encoded, FEW_NAMES_BYTES_MAX, watch::watch;
        "Archive/Export": streaming, ProstCodec::default(), FEW_NAMES_BYTES_MAX, archive::export;
        "Archive/Import": client_streaming, ProstCodec::default(), FEW_NAMES_BYTES_MAX, archive::import;
    };
    router
        .layer(middleware::map_response(too_large_by_kind))
        .layer(middleware::map_request(failing_when_cancelled))
}

/// tonic takes a request that was cancelled for one that has ended (`codec/decode.rs`), and half a content would be committed.
async fn failing_when_cancelled(request: http::Request<Body>) -> http::Request<Body> {
    request.map(|body| Body::new(body.map_err(|why| Status::aborted(why.to_string()))))
}

/// What the library refuses for its size, before any door has seen it, as the doors say it.
async fn too_large_by_kind(response: AnyResponse) -> AnyResponse {
    let headers = response.headers();
    if headers.contains_key(ERROR_HEADER) {
        return response;
    }
    match Status::from_header_map(headers) {
        Some(refused) if refused.code() == Code::OutOfRange => {
            status(too_large(&refused)).into_http()
        }
        _ => response,
    }
}

/// The error of a message that is larger than its call takes.
fn too_large(refused: &Status) -> Error {
    Error::limit("the message is larger than this call takes; ask for less at a time, or stream it")
        .with("reason", refused.message())
}

/// The method that a route serves, as `Service/Method`; none for the route of unknown methods.
pub(crate) fn operation(route: &str) -> Option<&str> {
    let name = route.strip_prefix("/nexus.v1.");
    name.filter(|name| !name.ends_with('}'))
}

/// An error as gRPC says it.
pub(crate) fn status(error: Error) -> Status {
    door::log(&error);
    let context = error.context().iter().map(|(name, value)| Fact {
        name: (*name).into(),
        value: cut(value, FACT_BYTES_MAX),
    });
    let detail = ErrorDetail {
        kind: error.kind().as_str().into(),
        message: cut(error.message(), MESSAGE_BYTES_MAX),
        context: context.take(FACTS_MAX).collect(),
        outcome_unknown: error.outcome() == Outcome::Unknown,
    };
    let message = cut(&error.to_string(), STATUS_BYTES_MAX);
    with_detail(codes(error.kind()).grpc, message, &detail)
}

/// The status of a server that failed.
pub(crate) fn internal() -> Status {
    let detail = ErrorDetail {
        kind: door::INTERNAL.into(),
        message: door::INTERNAL_MESSAGE.into(),
        context: Vec::new(),
        outcome_unknown: true,
    };
    with_detail(Code::Internal, door::INTERNAL_MESSAGE.into(), &detail)
}

fn with_detail(code: Code, message: String, detail: &ErrorDetail) -> Status {
    let mut metadata = MetadataMap::new();
    let encoded = MetadataValue::from_bytes(&detail.encode_to_vec());
    metadata.insert_bin(ERROR_DETAIL, encoded);
    let kind = detail.kind.parse().expect("a kind is a header's value");
    metadata.insert(ERROR_HEADER, kind);
    Status::with_metadata(code, message, metadata)
}

/// The beginning of a text that is too long, and a sign that it goes on.
fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes_max);
    format!("{}…", &text[..end])
}

/// Serves one call. A message of more than `bytes_max`, or of more than the node's limit, is refused before it is read.
fn server<C: Codec>(shared: &Shared, codec: C, bytes_max: usize) -> Grpc<C> {
    Grpc::new(codec).max_decoding_message_size(bytes_max.min(shared.app.limits.message_bytes_max))
}

fn reply<T>(answer: Result<T>) -> Result<Response<T>, Status> {
    answer.map(Response::new).map_err(status)
}
