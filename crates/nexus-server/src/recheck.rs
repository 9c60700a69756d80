//! Checks the credential of a long download, or of a relayed upload, again at its zone's leader.
//!
//! In a cluster, a transfer can outlive the open zone that began it, because followers reopen zones
//! and zones move. The old zone then no longer learns of revocations.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::{Frame, SizeHint};
use nexus_app::member::MemberZones;
use nexus_app::{Itinerary, is_peer_credential, zone_of_access_key, zone_of_key};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Context, Principal};
use tokio::time::{Instant, timeout};

use crate::credential::{bearer, needs_no_key, session};
use crate::request_class::RequestClass;
use crate::shared::Shared;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Without a leader, the transfer continues after this time, and the next check comes later.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(20);

pub(crate) struct Recheck {
    member: Arc<MemberZones>,
    credential: Credential,
    who: Arc<Principal>,
}

enum Credential {
    Key(String),
    S3AccessKey(String),
}

impl Recheck {
    /// Returns `None` unless the request is authenticated, and is relayed or is a read in a cluster.
    pub(crate) fn of(shared: &Shared, request: &Request) -> Option<Self> {
        let (member, headers) = (shared.services.member.as_ref()?, request.headers());
        let secret = bearer(headers).or_else(|| session(headers))?;
        let who = &request.extensions().get::<Context>()?.principal;
        let is_own = !is_peer_credential(secret) && !needs_no_key(request.uri().path());
        let may_outlive_zone =
            Itinerary::is_relaying() || RequestClass::of(request) == RequestClass::Read;
        (is_own && may_outlive_zone).then(|| Self {
            member: Arc::clone(member),
            credential: Credential::Key(secret.to_owned()),
            who: Arc::clone(who),
        })
    }

    /// Like [`of`](Self::of), for an S3 credential.
    pub(crate) fn of_s3(shared: &Shared, access_key: &str, who: &Arc<Principal>) -> Option<Self> {
        Some(Self {
            member: Arc::clone(shared.services.member.as_ref()?),
            credential: Credential::S3AccessKey(access_key.to_owned()),
            who: Arc::clone(who),
        })
    }

    /// Returns a body that fails once the credential is no longer valid.
    pub(crate) fn during(self, body: Body) -> Body {
        // Such a body has been read already.
        if body.size_hint().exact().is_some() {
            return body;
        }
        self.guard(body)
    }

    /// Like [`during`](Self::during), for any body. Its end is checked too, because that commits an upload.
    pub(crate) fn guard(self, body: Body) -> Body {
        Body::new(Guarded {
            recheck: Arc::new(self),
            body,
            due: Instant::now() + CHECK_EVERY,
            held: None,
        })
    }

    /// Returns the time until the next check.
    async fn check(self: Arc<Self>) -> Result<Duration> {
        let (member, home) = (Arc::clone(&self.member), &self.who.zone);
        let asking = async {
            match &self.credential {
                Credential::Key(secret) => {
                    member
                        .authenticate_in(zone_of_key(secret).unwrap_or(home), secret)
                        .await
                }
                Credential::S3AccessKey(id) => {
                    member
                        .s3_holder_in(zone_of_access_key(id).unwrap_or(home), id)
                        .await
                }
            }
        };
        match timeout(ANSWER_WITHIN, asking).await {
            Ok(Ok(now)) if now.rights < self.who.rights || now.prefix != self.who.prefix => Err(
                Error::unauthenticated("the key was changed during the transfer; start it again"),
            ),
            Ok(Err(error))
                if matches!(
                    error.kind(),
                    Kind::Unauthenticated | Kind::PermissionDenied | Kind::NotFound
                ) =>
            {
                Err(error)
            }
            // A leader of an older version cannot answer.
            Ok(_) => Ok(CHECK_EVERY),
            Err(_) => Ok(RETRY_AFTER),
        }
    }
}

type Checking = BoxFuture<'static, Result<Duration>>;

struct Guarded {
    recheck: Arc<Recheck>,
    body: Body,
    due: Instant,
    /// The frame, or the end of the body, that waits for a check.
    held: Option<(Option<Frame<Bytes>>, Checking)>,
}

impl HttpBody for Guarded {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        loop {
            if let Some((frame, checking)) = &mut self.held {
                let (checked, frame) = (ready!(checking.poll_unpin(context)), frame.take());
                self.held = None;
                self.due = Instant::now() + checked?;
                return Poll::Ready(frame.map(Ok));
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
            // Trailers carry the reason why a gRPC call has ended.
            if Instant::now() < self.due || frame.as_ref().is_some_and(Frame::is_trailers) {
                return Poll::Ready(frame.map(Ok));
            }
            self.held = Some((frame, Arc::clone(&self.recheck).check().boxed()));
        }
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.held {
            Some(_) => SizeHint::new(),
            None => self.body.size_hint(),
        }
    }
}
