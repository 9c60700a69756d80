//! Passes S3 requests to the gateway, and gives it the zone's credentials, rate limits, memory budget
//! and audit trail.

use std::sync::Arc;

use async_trait::async_trait;
use axum::body::{Body, HttpBody};
use axum::extract::{Extension, Request};
use axum::response::Response;
use http::header::{CONTENT_SECURITY_POLICY, VARY, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use http_body_util::BodyExt;
use nexus_api::{Changed, Right, S3Hosts};
use nexus_app::Itinerary;
use nexus_dispatch::s3_gateway::S3Call;
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher, ZoneClient};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_resources::memory::Reservation;
use nexus_service_api::{Context, Principal};
use nexus_types::objects::{Commit, DeletedObjects};
use parking_lot::Mutex;

use crate::observe::observe;
use crate::protocol::{self, ERROR_HEADER, Protocol, REPLICATION_HEADER};
use crate::recheck::Recheck;
use crate::shared::Shared;
use crate::{auth, s3_request};

/// A shorter download fits into the connection's buffers, so its credential is not checked again.
const RECHECKED_BYTES_MIN: u64 = 1 << 20;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const AMZ_REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const REVISION: HeaderName = HeaderName::from_static("x-nexus-revision");

#[nexus_macros::compile_once]
pub(crate) async fn respond(zone: Extension<Shared>, request: Request) -> Response {
    let mut response = observe(&zone.0, request, |request| serve(&zone.0, request)).await;
    let headers = response.headers_mut();
    headers.reserve(4);
    if let Some(id) = headers.get(REQUEST_ID).cloned() {
        headers.insert(AMZ_REQUEST_ID, id);
    }
    // A stored page must not run with the console's origin, and no cache may take an object for the
    // console's file at the same path.
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.append(VARY, HeaderValue::from_static("Authorization"));
    response
}

async fn serve(shared: &Shared, request: Request) -> Response {
    let Some(gateway) = shared.services.s3 else {
        return Protocol::S3.refuse(Error::unsupported(
            "this node has no S3 gateway; rebuild it with --features s3-gateway",
        ));
    };
    let named = s3_request::access_key(&request)
        .and_then(|key| Some((key.to_owned(), shared.s3_holder(key).ok()?)))
        .map(|(access_key, holder)| Credential {
            access_key,
            secret: holder.secret,
            session: holder.session.into(),
            principal: Arc::new(holder.principal),
        });
    let tenant = named
        .as_ref()
        .map(|it| shared.app.zone.tenant(&it.principal));
    let is_relayed_upload = request.method() == Method::PUT && Itinerary::is_relaying();
    let mut recheck = named
        .as_ref()
        .filter(|_| request.method() == Method::GET || is_relayed_upload)
        .and_then(|it| Recheck::of_s3(shared, &it.access_key, &it.principal));
    let (head, mut body) = request.into_parts();
    if let Some(recheck) = recheck.take_if(|_| is_relayed_upload) {
        body = recheck.guard(body);
    }
    let reporting = Arc::new(Reporting {
        shared: shared.clone(),
        commit: Mutex::default(),
    });
    let call = Arc::new(Call {
        reporting: Arc::clone(&reporting),
        shared: shared.clone(),
        head: head.clone(),
        named,
        reserved: Mutex::default(),
    });
    let request =
        http::Request::from_parts(head, body.map_err(axum::Error::into_inner).boxed_unsync());
    let mut response = tenant
        .unwrap_or_default()
        .scope(gateway(call, request))
        .await;
    if let Some(kind) = error_kind(response.status()) {
        response
            .headers_mut()
            .entry(ERROR_HEADER)
            .or_insert(HeaderValue::from_static(kind));
    } else {
        reporting.add_headers(response.headers_mut());
    }
    response.map(|body| match recheck {
        Some(recheck)
            if body
                .size_hint()
                .upper()
                .is_none_or(|it| it >= RECHECKED_BYTES_MIN) =>
        {
            recheck.during(Body::from_stream(body.into_data_stream()))
        }
        _ => Body::new(body),
    })
}

/// Returns the outcome under which a failed request is counted.
fn error_kind(status: StatusCode) -> Option<&'static str> {
    let kind = match status.as_u16() {
        0..400 => return None,
        403 => Kind::PermissionDenied,
        404 => Kind::NotFound,
        409 | 412 => Kind::Conflict,
        500 => return Some(protocol::INTERNAL),
        501 => Kind::Unsupported,
        503 => Kind::Unavailable,
        _ => Kind::InvalidArgument,
    };
    Some(kind.as_str())
}

struct Credential {
    access_key: String,
    secret: String,
    session: Arc<str>,
    principal: Arc<Principal>,
}

struct Call {
    reporting: Arc<Reporting>,
    shared: Shared,
    head: Parts,
    /// The valid credential that the head names, so that its secret is derived only once. A form names
    /// its credential in the body.
    named: Option<Credential>,
    reserved: Mutex<Reservation>,
}

impl Call {
    fn known(&self, access_key: &str) -> Option<&Credential> {
        self.named.as_ref().filter(|it| it.access_key == access_key)
    }
}

#[async_trait]
impl S3Call for Call {
    fn now(&self) -> Timestamp {
        self.shared.app.clock.now()
    }

    fn secret(&self, access_key: &str) -> Result<String> {
        match self.known(access_key) {
            Some(known) => Ok(known.secret.clone()),
            None => Ok(self.shared.s3_holder(access_key)?.secret),
        }
    }

    async fn admit(&self, access_key: &str) -> Result<ZoneClient> {
        let (principal, session) = if let Some(known) = self.known(access_key) {
            (Arc::clone(&known.principal), Arc::clone(&known.session))
        } else {
            let holder = self.shared.s3_holder(access_key)?;
            (Arc::new(holder.principal), holder.session.into())
        };
        let mut context = auth::admit(&self.shared, &self.head, principal).await?;
        context.session.get_or_insert(session);
        Ok(ZoneClient::new(
            Arc::<Reporting>::clone(&self.reporting),
            context,
        ))
    }

    fn unaudited(&self, context: Context) -> ZoneClient {
        self.shared.client(context)
    }

    fn public_url(&self) -> Option<&str> {
        self.shared.services.public_url.as_deref()
    }

    fn credential_hosts(&self) -> Option<S3Hosts> {
        let people = self.shared.services.people.as_ref()?;
        people.s3_hosts(&self.named.as_ref()?.access_key)
    }

    async fn reserve(&self, bytes: u64) -> Result<()> {
        // Requests that each wait while they hold a part could block one another.
        *self.reserved.lock() = Reservation::default();
        let reserved = self.shared.common.buffers.reserve_incoming(bytes).await?;
        *self.reserved.lock() = reserved;
        Ok(())
    }

    fn report(&self, error: &Error) {
        protocol::log(error);
    }
}

/// Logs and audits errors before the gateway reduces them to the codes of S3, and notes the commit.
struct Reporting {
    shared: Shared,
    commit: Mutex<Commit>,
}

impl Reporting {
    fn note_commit(&self, answer: &mut AnyAnswer) {
        self.commit.lock().revision = match answer.get_mut::<Changed>() {
            Some(changed) => Some(changed.revision.0),
            None => answer.object_commit().and_then(|it| it.revision),
        };
        answer.visit_replication(&|level| self.commit.lock().replication = *level);
    }

    fn add_headers(&self, headers: &mut HeaderMap) {
        let commit = *self.commit.lock();
        if let Some(revision) = commit.revision {
            headers.insert(REVISION, revision.into());
        }
        if let Some(level) = commit.replication {
            headers.insert(REPLICATION_HEADER, HeaderValue::from_static(level.as_str()));
        }
    }
}

impl Dispatcher for Reporting {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        Box::pin(async move {
            let is_change = request.row.right != Right::Read;
            let mut answer = self
                .shared
                .dispatcher
                .dispatch(caller, request)
                .await
                .inspect_err(protocol::log)?;
            if is_change {
                self.note_commit(&mut answer);
            }
            if let Some(DeletedObjects(results, _)) = answer.get_mut() {
                results
                    .iter()
                    .filter_map(|it| it.as_ref().err())
                    .for_each(protocol::log);
            }
            Ok(answer)
        })
    }
}
