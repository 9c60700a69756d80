//! Serves reads on a follower. The gateway forwards all other requests to the leader.
//!
//! A read that fails on the follower is also forwarded, unless it exceeded a limit. Denials
//! therefore appear in the leader's audit trail, and a follower that cannot serve a read, for
//! example because it lacks the revision, only delays the client.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::future::ok;
use futures::{StreamExt, stream};
use nexus_api::MEMBER_HEADER;
use nexus_kernel::Kind;

use crate::credential::bearer;
use crate::front::dispatch;
use crate::protocol::ERROR_HEADER;
use crate::read_barrier::has_failed_as;
use crate::request_class::RequestClass;
use crate::shared::Shared;
use crate::{App, Services};

/// A read is buffered so that it can be resent to the leader, unless its body is larger or slower
/// than these limits.
const KEPT_BYTES_MAX: usize = 16 << 10;
const KEPT_WITHIN: Duration = Duration::from_secs(1);

/// Serves read requests from a zone that is open read-only. Cloning is cheap.
#[derive(Clone)]
pub struct Reader {
    pub(crate) root: Shared,
}

impl Reader {
    /// Creates a reader, which serves until [`App::closing`] is cancelled.
    #[must_use]
    pub fn new(app: App, services: Services) -> Self {
        Self::of(Shared::new(app, services))
    }

    pub(crate) fn of(root: Shared) -> Self {
        root.start_closing_idle_zones();
        Self { root }
    }

    /// Serves a read, or returns the request so that it can be forwarded to the leader.
    pub(crate) async fn answer(self, request: Request) -> Result<Response, Box<Request>> {
        // Only the leader ends a peer's download when its share is revoked.
        if bearer(request.headers()).is_some_and(nexus_app::is_peer_credential) {
            return Err(Box::new(request));
        }
        let (head, body) = request.into_parts();
        let body = match kept(body).await {
            Ok(body) => body,
            Err(body) => return Err(Box::new(Request::from_parts(head, body))),
        };
        let request = Request::from_parts(head.clone(), body.clone().into());
        let Ok(answer) = dispatch(self.root, request, Some(RequestClass::Read)).await;
        // A rate-limited key must not get a second attempt at the leader.
        if answer.headers().contains_key(ERROR_HEADER)
            && !has_failed_as(&answer, Kind::LimitExceeded)
        {
            return Err(Box::new(Request::from_parts(head, body.into())));
        }
        Ok(([(MEMBER_HEADER, "follower")], answer).into_response())
    }
}

/// Buffers a whole body. If the body is too large, too slow or broken, returns an equivalent body
/// instead.
async fn kept(body: Body) -> Result<Bytes, Body> {
    let (mut pieces, mut begun) = (body.into_data_stream(), BytesMut::new());
    while begun.len() <= KEPT_BYTES_MAX {
        match tokio::time::timeout(KEPT_WITHIN, pieces.next()).await {
            Ok(None) => return Ok(begun.freeze()),
            Ok(Some(Ok(piece))) => begun.extend_from_slice(&piece),
            Ok(Some(broken)) => return Err(Body::from_stream(stream::iter([broken]))),
            Err(_) => break,
        }
    }
    Err(Body::from_stream(
        stream::once(ok(begun.freeze())).chain(pieces),
    ))
}
