//! A gRPC status as the error the node had.

use std::collections::BTreeSet;
use std::sync::Mutex;

use nexus_kernel::{Error, Kind};
use nexus_proto::v1::ErrorDetail;
use prost::Message;
use tonic::{Code, Status};

/// The metadata of a status that carries an [`ErrorDetail`].
const DETAIL: &str = "nexus-error-bin";

/// These bound the names of facts, which are kept for ever. Nexus has about 200.
const NAMES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 64;

/// The error of a read.
pub(crate) fn from_status(status: Status) -> Error {
    match detail(&status) {
        Some(detail) => from_detail(&detail),
        None => from_code(with_unknown_service_named(status)),
    }
}

/// The error of a change. If it is not the node's own answer, then nobody knows whether the
/// change was applied; unless it never left, for there was no connection.
pub(crate) fn from_status_of_change(status: Status) -> Error {
    if let Some(detail) = detail(&status) {
        return from_detail(&detail);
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

/// A node without the whole service answers 404 with JSON, which tonic reports as a broken message.
fn with_unknown_service_named(status: Status) -> Status {
    match status.code() == Code::Internal && status.message().contains("status: 404") {
        true => Status::unimplemented("there is no such service"),
        false => status,
    }
}

fn detail(status: &Status) -> Option<ErrorDetail> {
    let bytes = status.metadata().get_bin(DETAIL)?.to_bytes().ok()?;
    ErrorDetail::decode(bytes).ok()
}

fn from_detail(detail: &ErrorDetail) -> Error {
    let kind = KINDS.into_iter().find(|kind| kind.as_str() == detail.kind);
    // What the node calls internal, or what only a newer one knows: it failed, not the caller.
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
        // What the transport says of a message, before the node or this client has seen it.
        Code::OutOfRange => {
            "a message is larger than the other side takes; ask for less at a time, or stream it"
                .to_owned()
        }
        Code::Unimplemented => "the node does not know this call; upgrade it".to_owned(),
        _ if status.message().is_empty() => format!("the node answered: {}", status.code()),
        _ => status.message().to_owned(),
    };
    Error::new(kind_of(status.code()), message).because(status)
}

/// Whether there was no connection.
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

const KINDS: [Kind; 12] = [
    Kind::NotFound,
    Kind::AlreadyExists,
    Kind::WrongType,
    Kind::NotEmpty,
    Kind::InvalidArgument,
    Kind::Unauthenticated,
    Kind::PermissionDenied,
    Kind::Conflict,
    Kind::LimitExceeded,
    Kind::Unsupported,
    Kind::Unavailable,
    Kind::Corrupt,
];

/// The name of a fact as the static string that an [`Error`] needs. None beyond the bounds.
fn intern(name: &str) -> Option<&'static str> {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().ok()?;
    if !names.contains(name) && names.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX {
        names.insert(name.to_owned().leak());
    }
    names.get(name).copied()
}

/// The error for an answer that does not hold together.
pub(crate) fn misunderstood(what: &'static str) -> Error {
    Error::unsupported(
        "the node's answer makes no sense to this client; use a client of the node's version",
    )
    .with("reason", what)
}

/// A noun of an answer, if it has only values that this client knows.
pub(crate) fn understood<T>(noun: nexus_kernel::Result<T>) -> nexus_kernel::Result<T> {
    noun.map_err(|why| misunderstood("an answer with a value of its own").because(why))
}

#[cfg(test)]
mod tests;
