//! The answers of a cluster's member whose [`Gate`] does not let a request pass.

use axum::response::{IntoResponse, Response};
use nexus_api::MEMBER_HEADER;
use nexus_app::{Gate, Passage};
use nexus_kernel::{Error, Kind};
use nexus_service_api::RETRY_AFTER_MS;

use crate::door::{Door, ERROR_HEADER};

pub(crate) async fn leave(
    passage: Passage,
    gate: &dyn Gate,
    door: Door,
    answer: Response,
) -> Response {
    // That says nothing of the files, and knows its outcome.
    if has_failed_as(&answer, Kind::Unavailable) || passage.may_leave(gate).await {
        return answer;
    }
    door.refuse(unanswered().outcome_unknown())
}

pub(crate) fn has_failed_as(answer: &Response, kind: Kind) -> bool {
    answer
        .headers()
        .get(ERROR_HEADER)
        .is_some_and(|named| named == kind.as_str())
}

pub(crate) fn unanswered() -> Error {
    Error::unavailable("the cluster has lost its leader while it was at this request; ask again")
}

pub(crate) fn as_member(response: Response) -> Response {
    ([(MEMBER_HEADER, "member")], response).into_response()
}

/// For a request that has come to no door, and so may be sent again whatever it is.
pub(crate) fn turn_away(door: Door, why: &Error) -> Response {
    let error = Error::new(why.kind(), why.message().to_owned());
    door.refuse(match why.kind() {
        Kind::Unavailable => error.with(RETRY_AFTER_MS, 100),
        _ => error,
    })
}
