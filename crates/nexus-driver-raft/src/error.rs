//! Errors that several modules share, and the conversion between errors and gRPC statuses.

use nexus_kernel::{Error, Kind};
use tonic::{Code, Response, Status};

pub(crate) fn unreadable(what: &'static str) -> Error {
    Error::corrupt(
        "cannot read this node's cluster data; unless a newer version of Nexus wrote it, \
         remove the node from the cluster and join it again",
    )
    .with("part", what)
}

pub(crate) fn stopped() -> Error {
    Error::unavailable("this node has stopped; use another member of the cluster")
}

pub(crate) fn removed(id: u64) -> Error {
    let message =
        "this node was removed from its cluster; empty its data folder before joining again";
    Error::denied(message).with("node", format_args!("{id:016x}"))
}

/// Marks an error of a zone's metastore, if a copy from another member would repair it.
pub(crate) fn mark_damage(error: Error) -> Error {
    match error.kind() == Kind::Corrupt && error.fact("part").is_none() {
        true => error.with("replica", "damaged"),
        false => error,
    }
}

pub(crate) fn rolled_back() -> Error {
    Error::conflict(
        "this site's copy of the zone was restored from a backup or an old copy of its data \
         folder, so it must not vote; run `nexus zones leave --force ZONE` here; if only one other \
         site remains, run that there too, and otherwise remove this site at another; then join \
         again",
    )
}

pub(crate) fn contradicted() -> Error {
    Error::conflict(
        "the copies of the zone have different histories, because a site was started \
         from an old copy of its data folder; run `nexus zones leave --force` at each site, \
         compare the copies, and share one again",
    )
}

pub(crate) fn being_rebuilt() -> Error {
    Error::unavailable(
        "this member's replica of the zone is damaged and is being rebuilt; retry the request",
    )
}

pub(crate) fn is_damage(error: &Error) -> bool {
    error.fact("replica") == Some("damaged")
}

pub(crate) fn not_leading() -> Error {
    Error::unavailable("this node is not the cluster's leader; retry the request")
}

pub(crate) fn older_version() -> Error {
    Error::denied("this node runs an older version of Nexus than the cluster; upgrade it first")
}

pub(crate) fn no_replica() -> Error {
    Error::unavailable(
        "this node has no replica of the zone; `nexus zones placement` lists the nodes that do",
    )
}

pub(crate) fn zone_lost(zone: &str) -> Error {
    let message = "no member of the cluster has this zone's data; replace the zone with `nexus \
         zones restore --replace`, or destroy it";
    Error::corrupt(message).with("zone", zone)
}

pub(crate) fn not_assigned() -> Error {
    Error::unavailable("this node is not assigned to lead the zone; retry the request")
}

pub(crate) fn no_zone_leader(zone: &str) -> Error {
    let message = "cannot elect a leader for the zone: too few of its members are reachable, or \
         this node is still fetching it; see `nexus-node cluster status`";
    Error::unavailable(message).with("zone", zone)
}

/// Refuses an order for a zone that has `seen` a newer epoch. Epoch 0 is older than every placement.
pub(crate) fn check_epoch(epoch: u64, seen: u64) -> Result<(), Error> {
    if epoch >= seen.max(1) {
        return Ok(());
    }
    let message = "the zone's placement has changed since this order; see `nexus zones placement`";
    Err(Error::conflict(message)
        .with("epoch", epoch)
        .with("current", seen))
}

const CODES: [(Kind, Code); 4] = [
    (Kind::PermissionDenied, Code::PermissionDenied),
    (Kind::InvalidArgument, Code::InvalidArgument),
    (Kind::Conflict, Code::FailedPrecondition),
    (Kind::NotFound, Code::NotFound),
];

/// Converts an error to a gRPC status. Kinds that are not in `CODES` become `Unavailable`, because
/// a retry or another member may succeed.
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
