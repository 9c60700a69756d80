//! The table that maps each error kind to its gRPC code, HTTP status, JSON-RPC code and errno.

use http::header::RETRY_AFTER;
use http::{HeaderName, StatusCode};
use nexus_api::http_status_of;
use nexus_jsonrpc::error::code_of;
pub use nexus_jsonrpc::error::{JSON_RPC_INTERNAL, JSON_RPC_INVALID_PATH, json_rpc_code};
use nexus_kernel::{Error, Kind};
use nexus_service_api::RETRY_AFTER_MS;
use tonic::Code;

/// Returns the `Retry-After` header of an error that says when to retry.
pub(crate) fn retry_after(error: &Error) -> Option<[(HeaderName, u64); 1]> {
    let ms: u64 = error.fact(RETRY_AFTER_MS)?.parse().ok()?;
    Some([(RETRY_AFTER, ms.div_ceil(1000))])
}

/// Returns the HTTP status of an error. A limit that applies only for now is 429.
pub(crate) fn http_status(error: &Error) -> StatusCode {
    match error.kind() {
        Kind::LimitExceeded if retry_after(error).is_some() => StatusCode::TOO_MANY_REQUESTS,
        kind => codes(kind).http,
    }
}

/// The codes of one error kind in each protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Codes {
    /// The gRPC status code.
    pub grpc: Code,
    /// The HTTP status.
    pub http: StatusCode,
    /// The JSON-RPC error code.
    pub json_rpc: i32,
    /// The Linux errno value.
    pub errno: i32,
}

/// Returns the codes of `kind` in each protocol.
#[must_use]
pub const fn codes(kind: Kind) -> Codes {
    let (grpc, errno) = match kind {
        Kind::NotFound => (Code::NotFound, 2),
        Kind::AlreadyExists => (Code::AlreadyExists, 17),
        Kind::WrongType => (Code::FailedPrecondition, 20),
        Kind::NotEmpty => (Code::FailedPrecondition, 39),
        Kind::InvalidArgument => (Code::InvalidArgument, 22),
        Kind::Unauthenticated => (Code::Unauthenticated, 13),
        Kind::PermissionDenied => (Code::PermissionDenied, 13),
        Kind::Conflict => (Code::Aborted, 116),
        Kind::LimitExceeded => (Code::ResourceExhausted, 27),
        Kind::Unsupported => (Code::Unimplemented, 95),
        Kind::Unavailable => (Code::Unavailable, 5),
        Kind::Corrupt => (Code::DataLoss, 5),
    };
    Codes {
        grpc,
        http: http_status_of(kind),
        json_rpc: code_of(kind),
        errno,
    }
}
