//! What a request has to pass on a member of a cluster, whose memory of a zone may be behind.

use std::time::Duration;

use async_trait::async_trait;
use axum::response::Response;
use http::HeaderValue;
use nexus_api::{MEMBER_HEADER, STALE_MAX};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::RETRY_AFTER_MS;
use tokio::time::Instant;

use crate::door::{Door, ERROR_HEADER};

/// Asked about each request, by a node whose memory of the zone holds only as long as the other nodes agree.
#[async_trait]
pub trait Gate: Send + Sync + 'static {
    /// Whether a request that has arrived by now may be answered.
    async fn pass(&self) -> Result<()>;

    /// The same of one that had arrived by then.
    async fn pass_since(&self, _then: Instant) -> Result<()> {
        self.pass().await
    }

    /// Whether a change may be tried whose answer will have to [pass](Self::pass_since).
    async fn pass_for_now(&self) -> Result<()> {
        self.pass().await
    }
}

/// How one request passes.
#[derive(Clone, Copy)]
pub(crate) struct Passage {
    /// Its answer has to know of all that was acknowledged before this.
    since: Instant,
    /// A change is asked about when it is done, which after a commit takes no message.
    is_change: bool,
}

impl Passage {
    pub(crate) fn now() -> Self {
        Self {
            since: Instant::now(),
            is_change: false,
        }
    }

    pub(crate) fn of_change() -> Self {
        Self {
            is_change: true,
            ..Self::now()
        }
    }

    pub(crate) fn behind_by(age: Duration) -> Self {
        let now = Instant::now();
        Self {
            since: now.checked_sub(age.min(STALE_MAX)).unwrap_or(now),
            is_change: false,
        }
    }

    /// For the gate of a zone in which the request commits nothing.
    pub(crate) fn through(self) -> Self {
        Self {
            is_change: false,
            ..self
        }
    }

    pub(crate) async fn enter(self, gate: &dyn Gate) -> Result<()> {
        match self.is_change {
            true => gate.pass_for_now().await,
            false => gate.pass_since(self.since).await,
        }
    }

    pub(crate) async fn leave(self, gate: &dyn Gate, door: Door, answer: Response) -> Response {
        // That says nothing of the files, and knows its outcome.
        let is_unavailable = has_failed_as(&answer, Kind::Unavailable);
        if !self.is_change || is_unavailable || gate.pass_since(self.since).await.is_ok() {
            return answer;
        }
        door.refuse(unanswered().outcome_unknown())
    }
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

pub(crate) fn as_member(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(MEMBER_HEADER, HeaderValue::from_static("member"));
    response
}

/// For a request that has come to no door, and so may be sent again whatever it is.
pub(crate) fn turn_away(door: Door, why: &Error) -> Response {
    let error = Error::new(why.kind(), why.message().to_owned());
    door.refuse(match why.kind() {
        Kind::Unavailable => error.with(RETRY_AFTER_MS, 100),
        _ => error,
    })
}
