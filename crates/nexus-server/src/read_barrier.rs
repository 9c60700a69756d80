//! The error responses of a cluster member when a request does not pass its [`ConsistencyCheck`].

use axum::response::{IntoResponse, Response};
use nexus_api::MEMBER_HEADER;
use nexus_app::{ConsistencyCheck, ConsistencyLevel};
use nexus_kernel::{Error, Kind};
use nexus_service_api::RETRY_AFTER_MS;

use crate::protocol::{ERROR_HEADER, Protocol};

pub(crate) async fn check_response(
    consistency: ConsistencyLevel,
    barrier: &dyn ConsistencyCheck,
    protocol: Protocol,
    answer: Response,
) -> Response {
    // An `Unavailable` error exposes no data and already states its outcome.
    if has_failed_as(&answer, Kind::Unavailable) || consistency.may_leave(barrier).await {
        return answer;
    }
    protocol.refuse(leader_lost().outcome_unknown())
}

pub(crate) fn has_failed_as(answer: &Response, kind: Kind) -> bool {
    answer
        .headers()
        .get(ERROR_HEADER)
        .is_some_and(|named| named == kind.as_str())
}

pub(crate) fn leader_lost() -> Error {
    Error::unavailable(
        "the cluster has lost its leader while handling this request; retry the request",
    )
}

pub(crate) fn as_member(response: Response) -> Response {
    ([(MEMBER_HEADER, "member")], response).into_response()
}

/// Rejects a request that has not reached a handler, and is therefore always safe to retry.
pub(crate) fn reject_unhandled(protocol: Protocol, why: &Error) -> Response {
    let mut error = Error::new(why.kind(), why.message().to_owned());
    if let Some(component) = why.fact(nexus_api::FAILED_COMPONENT) {
        error = error.with(nexus_api::FAILED_COMPONENT, component);
    }
    protocol.refuse(match why.kind() {
        Kind::Unavailable => error.with(RETRY_AFTER_MS, 100),
        _ => error,
    })
}
