//! What goes wrong in more than one place, and errors between nodes.

use nexus_kernel::{Error, Kind};
use tonic::{Code, Response, Status};

pub(crate) fn unreadable(what: &'static str) -> Error {
    Error::corrupt(
        "what this node keeps of its cluster cannot be read; if no newer version wrote it, remove the node and have it join anew",
    )
    .with("part", what)
}

pub(crate) fn stopped() -> Error {
    Error::unavailable("this node has stopped; ask another")
}

pub(crate) fn not_leading() -> Error {
    Error::unavailable("this node does not lead its cluster, or no longer; ask again")
}

const CODES: [(Kind, Code); 4] = [
    (Kind::PermissionDenied, Code::PermissionDenied),
    (Kind::InvalidArgument, Code::InvalidArgument),
    (Kind::Conflict, Code::FailedPrecondition),
    (Kind::NotFound, Code::NotFound),
];

/// All other kinds may pass with another node, or another try.
pub(crate) fn to_status(error: Error) -> Status {
    let code = CODES.into_iter().find(|(kind, _)| *kind == error.kind());
    Status::new(
        code.map_or(Code::Unavailable, |(_, code)| code),
        error.to_string(),
    )
}

pub(crate) fn from_status(status: Status) -> Error {
    let kind = CODES.into_iter().find(|(_, code)| *code == status.code());
    let causes = std::iter::successors(std::error::Error::source(&status), |cause| cause.source());
    let message = causes
        .last()
        .map_or(status.message().to_owned(), ToString::to_string);
    Error::new(kind.map_or(Kind::Unavailable, |(kind, _)| kind), message)
}

pub(crate) fn answer<T>(answered: Result<Response<T>, Status>) -> Result<T, Error> {
    answered.map(Response::into_inner).map_err(from_status)
}
