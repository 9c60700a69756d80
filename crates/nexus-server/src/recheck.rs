//! Checks the credential of a long download again at its zone's leader.
//!
//! In a cluster, a download can outlive the open zone that began it, because followers reopen zones
//! and zones move. The old zone then no longer learns of revocations.

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use nexus_app::member::MemberZones;
use nexus_app::{is_peer_credential, zone_of_key};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Context, Principal};
use tokio::time::{Instant, timeout};

use crate::credential::{bearer, needs_no_key, session};
use crate::request_class::RequestClass;
use crate::shared::Shared;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Without a leader, the download continues after this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct Recheck {
    member: Arc<MemberZones>,
    secret: String,
    who: Arc<Principal>,
    checked: Instant,
}

impl Recheck {
    /// Returns `None` unless the request is an authenticated read on a member of a cluster.
    pub(crate) fn of(shared: &Shared, request: &Request) -> Option<Self> {
        let (member, headers) = (shared.services.member.as_ref()?, request.headers());
        let secret = bearer(headers).or_else(|| session(headers))?;
        let who = &request.extensions().get::<Context>()?.principal;
        let is_own = !is_peer_credential(secret) && !needs_no_key(request.uri().path());
        (is_own && RequestClass::of(request) == RequestClass::Read).then(|| Self {
            member: Arc::clone(member),
            secret: secret.to_owned(),
            who: Arc::clone(who),
            checked: Instant::now(),
        })
    }

    /// Returns a body that fails once the credential is no longer valid.
    pub(crate) fn during(self, body: Body) -> Body {
        // Such a body has been read already.
        if body.size_hint().exact().is_some() {
            return body;
        }
        let frames = stream::try_unfold((self, body), |(mut this, mut body)| async move {
            let Some(frame) = body.frame().await.transpose()? else {
                return Ok::<_, BoxError>(None);
            };
            if frame.is_data() && this.checked.elapsed() >= CHECK_EVERY {
                this.check().await?;
                this.checked = Instant::now();
            }
            Ok(Some((frame, (this, body))))
        });
        Body::new(StreamBody::new(frames))
    }

    async fn check(&self) -> Result<()> {
        let zone = zone_of_key(&self.secret).unwrap_or(&self.who.zone);
        let asking = Arc::clone(&self.member).authenticate_in(zone, &self.secret);
        match timeout(ANSWER_WITHIN, asking).await {
            Ok(Ok(now)) if now.rights < self.who.rights || now.prefix != self.who.prefix => Err(
                Error::unauthenticated("the key was changed during the download; start it again"),
            ),
            Ok(Err(error)) if error.kind() != Kind::Unavailable => Err(error),
            _ => Ok(()),
        }
    }
}
