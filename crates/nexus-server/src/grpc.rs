//! The gRPC front end, which serves the services defined in `proto/nexus/v1` and converts errors to
//! gRPC statuses.

use std::collections::HashMap;
use std::sync::LazyLock;

use axum::Router;
use axum::body::Body;
use axum::extract::Extension;
use axum::response::Response as AnyResponse;
use axum::routing::any;
use futures::FutureExt;
use futures::stream::BoxStream;
use http_body_util::BodyExt;
use nexus_app::encoded::{Served, catalog};
use nexus_kernel::{Error, Outcome, Result};
use nexus_proto::Encoded;
use nexus_proto::v1::{ErrorDetail, Fact};
use prost::Message;
use tonic::codec::Codec;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::server::Grpc;
use tonic::{Code, Response, Status};
use tonic_prost::ProstCodec;
use tower::ServiceBuilder;

use crate::error_table::codes;
use crate::protocol::{self, ERROR_HEADER};
use crate::shared::Shared;

mod archive;
mod buckets;
mod content;
mod operations;
mod shared_memory;
pub(crate) mod watch;

/// The metadata key that carries an encoded [`ErrorDetail`].
const ERROR_DETAIL: &str = "nexus-error-bin";

/// The parts of an error are truncated to these limits. A status is sent in headers, where encoding
/// can triple its size, and some clients accept only 8 KiB of headers.
const STATUS_BYTES_MAX: usize = 768;
const MESSAGE_BYTES_MAX: usize = 512;
const FACT_BYTES_MAX: usize = 512;
const FACTS_MAX: usize = 6;

/// The size limit for messages that carry only a few names. The largest such messages hold the
/// metadata of a workspace or the names of a thousand blobs.
const FEW_NAMES_BYTES_MAX: usize = 1 << 20;

/// The response stream of a streaming call.
type Answers<T> = BoxStream<'static, Result<T, Status>>;

/// Adds the methods that are not in the operation table. Each line gives the kind of call, the
/// codec, the maximum message size and the handler.
macro_rules! methods {
    ($router:expr; $($name:literal: $kind:ident, $codec:expr, $bytes_max:expr, $handler:path $(, $reply:path)?;)*) => {
        $router$(.route(concat!("/nexus.v1.", $name), any(
            |Extension(shared): Extension<Shared>, request: http::Request<Body>| async move {
                let service = tower::service_fn(|message| $handler(shared.clone(), message).map(reply)$(.map($reply))?);
                let mut server = server(&shared, $codec, $bytes_max);
                let response = server.$kind(service, request).boxed();
                response.await.map(Body::new)
            },
        )))*
    };
}

pub(crate) fn router(table: &'static [Served]) -> Router {
    let router = methods! { operations::router(table);
        "Files/Read": server_streaming, ProstCodec::default(), usize::MAX, content::read;
        "Files/Write": client_streaming, ProstCodec::default(), usize::MAX, content::write;
        "Files/Watch": server_streaming, Encoded, FEW_NAMES_BYTES_MAX, watch::watch, watch::naming_left_out;
        "Inodes/ShareMemory": unary, ProstCodec::default(), FEW_NAMES_BYTES_MAX, shared_memory::share;
        "Inodes/ReadShared": unary, ProstCodec::default(), FEW_NAMES_BYTES_MAX, shared_memory::read;
        "Inodes/WriteShared": unary, ProstCodec::default(), FEW_NAMES_BYTES_MAX, shared_memory::write;
        "Archive/Export": streaming, ProstCodec::default(), FEW_NAMES_BYTES_MAX, archive::export;
        "Archive/Import": client_streaming, ProstCodec::default(), FEW_NAMES_BYTES_MAX, archive::import;
        "Buckets/Forward": streaming, ProstCodec::default(), buckets::FRAME_BYTES_MAX, buckets::send;
    };
    let layer = ServiceBuilder::new().map_request(failing_when_cancelled);
    router.layer(layer.map_response(too_large_by_kind))
}

/// Returns the operation of the table that a path names.
pub(crate) fn served_at(path: &str) -> Option<&'static Served> {
    static BY_METHOD: LazyLock<HashMap<&'static str, &'static Served>> = LazyLock::new(|| {
        let methods = catalog().iter().filter(|it| !it.row.method.is_empty());
        methods.map(|served| (served.row.method, served)).collect()
    });
    BY_METHOD.get(path.strip_prefix("/nexus.v1.")?).copied()
}

/// Serves an operation of the table as its route in [`router`] does.
pub(crate) async fn answer(
    shared: Shared,
    served: &'static Served,
    request: http::Request<Body>,
) -> AnyResponse {
    let request = failing_when_cancelled(request);
    too_large_by_kind(operations::answer(shared, served, request).await)
}

/// Turns a cancelled request stream into an error. tonic treats cancellation as a normal end of the
/// stream (`codec/decode.rs`), so partial content would otherwise be committed.
fn failing_when_cancelled(request: http::Request<Body>) -> http::Request<Body> {
    request.map(|body| Body::new(body.map_err(|why| Status::aborted(why.to_string()))))
}

/// Converts tonic's rejection of an oversized message, which no handler sees, into a Nexus error.
fn too_large_by_kind(response: AnyResponse) -> AnyResponse {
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

/// Returns the error for a message that exceeds the size limit of its call.
fn too_large(refused: &Status) -> Error {
    Error::limit(
        "the message is larger than this call accepts; send less at a time, or use a \
         streaming call",
    )
    .with("reason", refused.message())
}

/// Returns the method that a route serves, as `Service/Method`, or `None` for the fallback route of
/// unknown methods.
pub(crate) fn operation(route: &str) -> Option<&str> {
    let name = route.strip_prefix("/nexus.v1.");
    name.filter(|name| !name.ends_with('}'))
}

/// Logs an error and converts it to a gRPC status.
pub(crate) fn status(error: Error) -> Status {
    protocol::log(&error);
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

/// Returns the status for an internal server error.
pub(crate) fn internal() -> Status {
    let detail = ErrorDetail {
        kind: protocol::INTERNAL.into(),
        message: protocol::INTERNAL_MESSAGE.into(),
        context: Vec::new(),
        outcome_unknown: true,
    };
    with_detail(Code::Internal, protocol::INTERNAL_MESSAGE.into(), &detail)
}

fn with_detail(code: Code, message: String, detail: &ErrorDetail) -> Status {
    let mut metadata = MetadataMap::new();
    let encoded = MetadataValue::from_bytes(&detail.encode_to_vec());
    metadata.insert_bin(ERROR_DETAIL, encoded);
    let kind = detail
        .kind
        .parse()
        .expect("an error kind is a valid header value");
    metadata.insert(ERROR_HEADER, kind);
    Status::with_metadata(code, message, metadata)
}

/// Truncates a text that is too long, and appends an ellipsis.
fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes_max);
    format!("{}…", &text[..end])
}

/// Creates the server for one call. A message larger than `bytes_max` or the node's limit is
/// rejected before it is read.
fn server<C: Codec>(shared: &Shared, codec: C, bytes_max: usize) -> Grpc<C> {
    Grpc::new(codec).max_decoding_message_size(bytes_max.min(shared.app.limits.message_bytes_max))
}

fn reply<T>(answer: Result<T>) -> Result<Response<T>, Status> {
    answer.map(Response::new).map_err(status)
}
