//! Converts a gRPC status back into the error that the node reported.

use std::collections::BTreeSet;
use std::sync::Mutex;

use nexus_kernel::{Error, Kind};
use nexus_proto::v1::ErrorDetail;
use prost::Message;
use tonic::{Code, Status};

/// The metadata key under which a status carries an [`ErrorDetail`].
const DETAIL: &str = "nexus-error-bin";

/// Limits on interned fact names, which are never freed. Nexus uses about 200 names.
const NAMES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 64;

/// Converts the status of a failed read.
pub(crate) fn from_status(status: Status) -> Error {
    match detail(&status) {
        Some(detail) => error_from_detail(&detail),
        None => from_code(with_unknown_service_named(status)),
    }
}

/// Converts the status of a failed change. If the status did not come from the node, the outcome is
/// unknown, unless the request was never sent because there was no connection.
pub(crate) fn from_status_of_change(status: Status) -> Error {
    if let Some(detail) = detail(&status) {
        return error_from_detail(&detail);
    }
    let status = with_unknown_service_named(status);
    let lost = matches!(
        status.code(),
        Code::Unavailable
            | Code::Unknown
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Internal
    );
    let lost = lost && !is_unsent(&status);
    let error = from_code(status);
    if lost { error.outcome_unknown() } else { error }
}

/// A node that lacks an entire service responds with a JSON 404, which tonic reports as a malformed
/// message. This converts that status to `Unimplemented`.
fn with_unknown_service_named(status: Status) -> Status {
    match status.code() == Code::Internal && status.message().contains("status: 404") {
        true => Status::unimplemented("the node does not provide this gRPC service"),
        false => status,
    }
}

pub(crate) fn detail(status: &Status) -> Option<ErrorDetail> {
    let bytes = status.metadata().get_bin(DETAIL)?.to_bytes().ok()?;
    ErrorDetail::decode(bytes).ok()
}

/// Rebuilds the error that a node reported.
#[doc(hidden)]
#[must_use]
pub fn error_from_detail(detail: &ErrorDetail) -> Error {
    let kind = Kind::from_name(&detail.kind);
    // An internal error, or a kind that only a newer node knows, is the node's failure and not the
    // caller's.
    let mut error = Error::new(kind.unwrap_or(Kind::Unavailable), detail.message.clone());
    for fact in &detail.context {
        error = match intern(&fact.name) {
            Some(name) => error.with(name, &fact.value),
            None => error.with("detail", format_args!("{} {}", fact.name, fact.value)),
        };
    }
    if detail.outcome_unknown {
        error.outcome_unknown()
    } else {
        error
    }
}

fn from_code(status: Status) -> Error {
    let message = match status.code() {
        Code::Unavailable | Code::Unknown | Code::Cancelled if has_source(&status) => {
            "the connection to the node was lost; check that nexus-node is running and try again"
                .to_owned()
        }
        // The transport rejected the message before the node or this client saw it.
        Code::OutOfRange => {
            "the message exceeds the gRPC size limit; request less data at a time, or \
             stream it"
                .to_owned()
        }
        Code::Unimplemented => "the node does not support this call; upgrade the node".to_owned(),
        _ if status.message().is_empty() => {
            format!("the node returned an error: {}", status.code())
        }
        _ => status.message().to_owned(),
    };
    Error::new(kind_of(status.code()), message).because(status)
}

/// Returns whether the request was never sent because connecting failed.
pub(crate) fn is_unsent(failure: &dyn std::error::Error) -> bool {
    let mut source = failure.source();
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

fn has_source(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

fn kind_of(code: Code) -> Kind {
    match code {
        Code::NotFound => Kind::NotFound,
        Code::AlreadyExists => Kind::AlreadyExists,
        Code::InvalidArgument => Kind::InvalidArgument,
        Code::Unauthenticated => Kind::Unauthenticated,
        Code::PermissionDenied => Kind::PermissionDenied,
        Code::Aborted | Code::FailedPrecondition => Kind::Conflict,
        Code::ResourceExhausted | Code::OutOfRange => Kind::LimitExceeded,
        Code::Unimplemented => Kind::Unsupported,
        Code::DataLoss => Kind::Corrupt,
        _ => Kind::Unavailable,
    }
}

/// Interns the name of a fact, because an [`Error`] needs a static string. Returns `None` if a
/// limit would be exceeded.
fn intern(name: &str) -> Option<&'static str> {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().ok()?;
    if !names.contains(name) && names.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX {
        names.insert(name.to_owned().leak());
    }
    names.get(name).copied()
}

/// Returns the error for a malformed response.
pub(crate) fn malformed_response(what: &'static str) -> Error {
    Error::unsupported(
        "this client cannot interpret the node's response; use a client of the same \
         version as the node",
    )
    .with("reason", what)
}

/// Maps a failure to convert a response to the error for a malformed response.
pub(crate) fn check_decoded<T>(decoded: nexus_kernel::Result<T>) -> nexus_kernel::Result<T> {
    decoded.map_err(|why| malformed_response("the response contains an unknown value").because(why))
}

#[cfg(test)]
mod tests;
