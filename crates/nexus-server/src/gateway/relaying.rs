//! Sends requests through a zone's mounts from this member's replica, so that its leader does not see them.
//!
//! Only a zone knows where a request's paths lead, and a request that the replica declines is parsed
//! twice. A member therefore relays only while the zone's recent requests have crossed mounts.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::header::ORIGIN;
use http::{HeaderName, HeaderValue, Method};
use nexus_api::{LEADER_HEADER, MEMBER_HEADER, VIA_HEADER};
use nexus_app::{Itinerary, audit, is_peer_credential};
use nexus_kernel::Kind;
use nexus_macros::compile_once;
use nexus_placement::shown;
use parking_lot::Mutex;

use super::Gateway;
use super::lent_body::LentBody;
use crate::credential::bearer;
use crate::front::dispatch;
use crate::read_barrier::has_failed_as;
use crate::request_class::RequestClass;
use crate::s3_request::is_s3;

/// Tells the member that forwarded a request that it has crossed a mount.
pub(super) const CROSSED: HeaderName = HeaderName::from_static("x-nexus-crossed");

/// The most requests in a row that a replica declines before the member stops trying.
const CREDIT_MAX: u8 = 16;

/// For each zone, by how many the requests that crossed a mount outnumber those that were declined.
#[derive(Default)]
pub(super) struct Relays(Mutex<HashMap<String, u8>>);

impl Relays {
    pub(super) fn note(&self, zone: &str, has_crossed: bool) {
        let mut credits = self.0.lock();
        match (credits.get_mut(zone), has_crossed) {
            (Some(credit), true) => *credit = CREDIT_MAX.min(*credit + 1),
            (None, true) => _ = credits.insert(zone.to_owned(), 1),
            (Some(1) | None, false) => _ = credits.remove(zone),
            (Some(credit), false) => *credit -= 1,
        }
    }

    pub(super) fn is_worthwhile(&self, zone: &str) -> bool {
        self.0.lock().contains_key(zone)
    }
}

/// Returns whether a request makes at most one change, as its last step, and keeps no state in its zone.
pub(super) fn may_relay(request: &Request, class: RequestClass) -> bool {
    let (headers, path) = (request.headers(), request.uri().path());
    if is_s3(request) {
        let is_object = path.trim_matches('/').contains('/');
        let is_upload =
            request.method() == Method::PUT && !headers.contains_key("x-amz-copy-source");
        return is_object
            && !headers.contains_key(ORIGIN)
            && (is_upload || class == RequestClass::Read);
    }
    let is_of_inode = headers.contains_key(VIA_HEADER) && path.starts_with("/nexus.v1.Inodes/");
    (class != RequestClass::Other || is_of_inode)
        && !bearer(headers).is_some_and(is_peer_credential)
}

impl Gateway {
    /// Relays a request, or returns it so that it can be forwarded to the zone's leader.
    #[compile_once]
    pub(super) async fn relay(
        &self,
        zone: &str,
        request: Request,
    ) -> Result<Response, Box<Request>> {
        let Some(reader) = self.readers.reader(true) else {
            return Err(Box::new(request));
        };
        let ((head, body), itinerary) = (request.into_parts(), Itinerary::relayed());
        let body = LentBody::new(body, itinerary.clone());
        let request = Request::from_parts(head.clone(), Body::new(body.clone()));
        // The request commits nothing in this zone, so it passes the whole barrier first.
        let serving = Box::pin(dispatch(reader.root, request, Some(RequestClass::Other)));
        let (Ok(mut answer), refusals) =
            audit::collecting_refusals(itinerary.record(serving)).await;
        // The replica may have ended, or the path may have left the mount, after a check had crossed it.
        let has_given_up = [Kind::Unavailable, Kind::Unsupported]
            .into_iter()
            .any(|kind| has_failed_as(&answer, kind));
        let is_for_leader =
            itinerary.is_for_leader() || has_given_up && !itinerary.may_have_changed();
        self.relays.note(zone, !is_for_leader);
        // A rate-limited key must not get a second attempt at the leader.
        if is_for_leader
            && !has_failed_as(&answer, Kind::LimitExceeded)
            && let Some(body) = body.take_back()
        {
            return Err(Box::new(Request::from_parts(head, body)));
        }
        if !refusals.is_empty() {
            Arc::clone(&self.member)
                .pass_refusals(zone.to_owned(), Ok(refusals))
                .await;
        }
        if let Some(destination) = itinerary.destination() {
            self.name_leader(&destination, &mut answer);
        }
        Ok(([(MEMBER_HEADER, "follower")], answer).into_response())
    }

    /// Directs a client to the member that leads the mounted zone in which it works.
    pub(super) fn name_leader(&self, zone: &str, answer: &mut Response) {
        if let Some(leader) = self
            .member
            .leader_of(zone)
            .filter(|it| *it != self.member.id)
        {
            let id = HeaderValue::try_from(shown(leader)).expect("an id is hexadecimal");
            answer.headers_mut().insert(LEADER_HEADER, id);
        }
    }
}
