//! Authentication: turns the credential and headers of a request into its [`Context`], and applies
//! rate limits.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::HeaderMap;
use http::request::Parts;
use http_body_util::Limited;
use nexus_api::{AgentState, CALL_HEADER, MOUNT_DEPTH_MAX, ROOT_ZONE, VIA_HEADER};
use nexus_app::{
    GUEST_HEADER, INCARNATION_HEADER, Itinerary, MEMBER_CALLER_HEADER, ROOT_ADMINISTRATOR_SUFFIX,
    is_peer_credential, is_root_administrator, zone_of_key,
};
use nexus_dispatch::Idempotency;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{
    Context, FENCES_MAX, Fence, Principal, PrincipalKind, RETRY_AFTER_MS, Rights, parse_actor,
};
use percent_encoding::percent_decode;

use crate::credential::{TRIGGERS, bearer, checked_session, needs_no_key};
use crate::issuer::with_challenge;
use crate::observe::RequestId;
use crate::protocol::Protocol;
use crate::recheck::Recheck;
use crate::shared::{FromMember, FromSite, Shared, Via};
use crate::{audit, tickets};

/// The maximum length of a session name or a request id, in bytes.
pub(crate) const NAME_BYTES_MAX: usize = 128;
/// The maximum body size of a request without a credential.
const ANONYMOUS_BYTES_MAX: usize = 16 << 10;
/// The header that names the principal for whom an administrator's key acts.
const ON_BEHALF_OF: &str = "x-nexus-on-behalf-of";
/// The header from the IETF draft of the same name, except that quotes are optional and are part of
/// the key.
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The header by which a client chooses to wait for a rate limit instead of failing.
const PATIENT: &str = "x-nexus-patient";
/// The header that carries a lease by which the request is fenced.
const FENCE: &str = "x-nexus-fence";
/// The headers that name the zone of a request.
pub(crate) const ZONE_HEADERS: [&str; 2] = ["x-nexus-zone-id", "x-tenant-id"];

/// Middleware that admits a request with a valid key, and adds its [`Context`] to the request's
/// extensions. It then checks the request's other headers.
pub(crate) async fn require_key<F: Future<Output = Response>>(
    shared: &Shared,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (mut parts, mut body) = request.into_parts();
    let context = if parts.uri.path().starts_with(TRIGGERS) {
        // The handler reads the body only after it has checked the secret in the URL.
        body = Body::new(Limited::new(body, nexus_api::TRIGGER_BYTES_MAX));
        anonymous_context(shared, &parts.headers)
    } else if needs_no_key(parts.uri.path()) {
        body = Body::new(Limited::new(body, ANONYMOUS_BYTES_MAX));
        // Memory is reserved for the declared length, which a stranger must not choose.
        parts.headers.remove(http::header::CONTENT_LENGTH);
        anonymous_context(shared, &parts.headers)
    } else {
        context(shared, &parts).await
    };
    let tenant = context
        .as_ref()
        .map(|it| shared.app.zone.tenant(&it.principal))
        .unwrap_or_default();
    if let Err(error) = context.and_then(|context| attach(shared, &mut parts, context)) {
        let refusal = Protocol::of(parts.uri.path()).refuse(error);
        return with_challenge(shared, &parts, refusal);
    }
    let mut request = Request::from_parts(parts, body);
    let mut recheck = Recheck::of(shared, &request);
    if let Some(recheck) = recheck.take_if(|_| Itinerary::is_relaying()) {
        request = request.map(|body| recheck.guard(body));
    }
    let answer = tenant
        .scope(crate::request_headers::check(request, next))
        .await;
    match recheck {
        Some(recheck) => answer.map(|body| recheck.during(body)),
        None => answer,
    }
}

/// Adds the caller's context, and what the headers say about the request, to its extensions.
pub(crate) fn attach(shared: &Shared, parts: &mut Parts, context: Context) -> Result<()> {
    if let Some(idempotency) = named_change(shared, parts)? {
        parts.extensions.insert(idempotency);
    }
    if parts.extensions.get::<FromMember>().is_some()
        && let Some(header) = parts.headers.get(nexus_dispatch::ORIGINAL_REQUEST_HEADER)
    {
        let request = BASE64_URL_SAFE_NO_PAD.decode(header.as_bytes());
        let request = request.map_err(|_| {
            Error::invalid("a forwarded request cannot be read; run the same version at all sites")
        })?;
        let original = crate::shared::OriginalRequest(request);
        parts.extensions.insert(original);
    }
    if let Some(via) = via(parts)? {
        parts.extensions.insert(via);
    }
    parts.extensions.insert(context);
    Ok(())
}

/// Parses the mount points through which a gRPC call asks to be sent.
fn via(parts: &Parts) -> Result<Option<Via>> {
    let Some(value) = parts.headers.get(VIA_HEADER) else {
        return Ok(None);
    };
    let points = value.to_str().unwrap_or_default().split(',');
    let points: Option<Vec<u64>> = points.map(|point| point.trim().parse().ok()).collect();
    let is_grpc = Protocol::of(parts.uri.path()) == Protocol::Grpc;
    match points.filter(|points| is_grpc && points.len() <= MOUNT_DEPTH_MAX) {
        Some(points) => Ok(Some(Via(points))),
        None => Err(Error::invalid(
            "this header applies only to gRPC, and lists at most 40 inode numbers of mount points",
        )
        .with("header", VIA_HEADER)),
    }
}

/// Returns the context of a guest from another cluster, which states who is acting.
async fn peer_context(shared: &Shared, parts: &Parts, credential: &str) -> Result<Context> {
    if Protocol::of(parts.uri.path()) != Protocol::Grpc {
        return Err(Error::unauthenticated(
            "this is the credential of a share, which only a peer's node can use; use an API key",
        ));
    }
    if nexus_app::is_site_credential(credential)
        && parts.uri.path().starts_with("/nexus.v1.SiteLink/")
    {
        return shared.site()?.authenticate_site(credential);
    }
    let [guest, incarnation] = [GUEST_HEADER, INCARNATION_HEADER].map(|name| {
        let value = parts.headers.get(name).and_then(|it| it.to_str().ok());
        value.unwrap_or_default()
    });
    let site = shared.site()?;
    let context = site
        .authenticate_peer(credential, guest, incarnation)
        .await?;
    audit::note_caller(&context.principal);
    apply_rate_limit(&parts.headers, || shared.admit()).await?;
    with_headers(shared, parts, context)
}

/// Returns the context of a caller for whom another member of the cluster vouches.
async fn member_context(shared: &Shared, parts: &Parts) -> Result<Context> {
    // A request for a zone that has just been destroyed arrives in the root zone.
    refuse_other_zone(shared, &parts.headers)?;
    let caller = parts
        .headers
        .get(MEMBER_CALLER_HEADER)
        .and_then(|value| value.to_str().ok());
    let mut context = shared
        .site()?
        .authenticate_member(caller.unwrap_or_default())
        .await?;
    if parts.extensions.get::<FromSite>().is_some() {
        let described = Principal::clone(&context.principal);
        context.principal = Arc::new(described.vouched_for_by_other_site());
    }
    audit::note_caller(&context.principal);
    with_headers(shared, parts, context)
}

async fn context(shared: &Shared, parts: &Parts) -> Result<Context> {
    let headers = &parts.headers;
    if parts.extensions.get::<FromMember>().is_some() {
        return Box::pin(member_context(shared, parts)).await;
    }
    if let Some(credential) = bearer(headers).filter(|secret| is_peer_credential(secret)) {
        return Box::pin(peer_context(shared, parts, credential)).await;
    }
    let principal = Arc::new(principal(shared, parts).await?);
    admit(shared, parts, principal).await
}

/// Applies the rate limits to an authenticated caller, and returns the context of its request.
pub(crate) async fn admit(
    shared: &Shared,
    parts: &Parts,
    principal: Arc<Principal>,
) -> Result<Context> {
    let headers = &parts.headers;
    audit::note_caller(&principal);
    apply_rate_limit(headers, || shared.app.keys.admit(&principal)).await?;
    check_zone(shared, &principal, headers)?;
    // A root administrator is exempt from the zone's rate limit, so that they can revoke a runaway
    // key.
    if !is_root_administrator(&principal) {
        apply_rate_limit(headers, || shared.admit()).await?;
    }
    let agent = check_agent(shared, &principal, headers)?;
    let delegation = shared.app.keys.delegation(&principal);
    let delegator = delegation.map(|chain| chain.from.actor().into());
    let on_behalf_of = on_behalf_of(&principal, delegator, headers)?;
    let mut context = Context::new(principal);
    context.on_behalf_of = on_behalf_of;
    context.program = agent.map(Arc::from);
    with_headers(shared, parts, context)
}

/// Completes a context with the session, program, request id, fences and deadline of a request.
pub(crate) fn with_headers(
    shared: &Shared,
    parts: &Parts,
    mut context: Context,
) -> Result<Context> {
    let headers = &parts.headers;
    context.session = named(headers, "x-nexus-session")?
        .map(Arc::from)
        .or(context.session);
    context.program = named(headers, "x-nexus-program")?
        .map(Arc::from)
        .or(context.program);
    context.request_id = parts
        .extensions
        .get::<RequestId>()
        .map(|id| Arc::clone(&id.0))
        .or(context.request_id);
    context.fences = fences(headers)?;
    context.deadline = deadline(headers, shared.app.clock.now())?;
    Ok(context)
}

fn named_change(shared: &Shared, parts: &Parts) -> Result<Option<Idempotency>> {
    let call = named(&parts.headers, CALL_HEADER)?.filter(|_| shared.services.gate.is_some());
    let key = named(&parts.headers, IDEMPOTENCY_KEY)?.or(call);
    let url = parts.uri.path_and_query().map_or("", |url| url.as_str());
    Ok(key.map(|key| Idempotency {
        key: key.to_owned(),
        request: format!("{} {url}", parts.method).into(),
    }))
}

/// Counts a request against a rate limit. A request with the header `x-nexus-patient` waits instead
/// of failing, so that it need not send its body again.
async fn apply_rate_limit(headers: &HeaderMap, admit: impl Fn() -> Result<()>) -> Result<()> {
    let mut patience_ms: u64 = 600_000;
    while let Err(refusal) = admit() {
        let wait = refusal.fact(RETRY_AFTER_MS).and_then(|ms| ms.parse().ok());
        let wait = wait
            .filter(|ms| *ms <= patience_ms && headers.contains_key(PATIENT))
            .ok_or(refusal)?;
        patience_ms -= wait;
        audit::note_wait(true);
        tokio::time::sleep(Duration::from_millis(wait)).await;
    }
    Ok(())
}

/// Returns the context of an anonymous caller on a route that needs no key. The caller belongs to
/// no zone, and therefore has no access.
fn anonymous_context(shared: &Shared, headers: &HeaderMap) -> Result<Context> {
    refuse_other_zone(shared, headers)?;
    Ok(Context::new(Arc::new(Principal {
        kind: PrincipalKind::User,
        id: "stranger".into(),
        zone: String::new(),
        rights: Rights::ReadOnly,
        ..Principal::system()
    })))
}

async fn principal(shared: &Shared, parts: &Parts) -> Result<Principal> {
    if parts.uri.path().starts_with(crate::protocol::SCIM) {
        return shared
            .services
            .people()?
            .authenticate_scim(bearer(&parts.headers).unwrap_or_default());
    }
    let ticket = tickets::redeem(shared, parts)?;
    let secret = match bearer(&parts.headers).or(ticket.as_deref()) {
        Some(secret) => secret,
        None => checked_session(parts)?.ok_or_else(|| {
            Error::unauthenticated(
                "no API key was sent; send one as `Authorization: Bearer sk-...`; an \
                 administrator can create a key",
            )
        })?,
    };
    if nexus_app::is_oauth_token(secret)
        && let Some(people) = &shared.services.people
    {
        return people.oauth().authenticate(secret, parts.uri.path());
    }
    if zone_of_key(secret) == Some(ROOT_ZONE) && !shared.is_root() {
        let who = shared.authenticate_in_root(secret).await?;
        return Ok(as_root_administrator(who, shared));
    }
    shared.authenticate(secret).await
}

/// Makes an administrator of the root zone an administrator of this zone, under an id with the
/// suffix `@root`.
fn as_root_administrator(mut who: Principal, shared: &Shared) -> Principal {
    if who.rights == Rights::Admin && who.zone == ROOT_ZONE {
        who.id += ROOT_ADMINISTRATOR_SUFFIX;
        who.zone.clone_from(&shared.app.zone_id);
    }
    who
}

/// Checks that the credential belongs to the zone that is being served, and that no header names a
/// different zone.
fn check_zone(shared: &Shared, principal: &Principal, headers: &HeaderMap) -> Result<()> {
    let own = &*shared.app.zone_id;
    match other_zone(shared, headers)?.or((principal.zone != own).then_some(own)) {
        Some(requested) => Err(Error::denied(
            "the key belongs to another zone, or there is no such zone; use a key of the \
             requested zone",
        )
        .with("zone", shown(requested))),
        None => Ok(()),
    }
}

fn refuse_other_zone(shared: &Shared, headers: &HeaderMap) -> Result<()> {
    match other_zone(shared, headers)? {
        Some(zone) => {
            Err(Error::not_found("there is no such zone; check the URL").with("zone", shown(zone)))
        }
        None => Ok(()),
    }
}

fn other_zone<'a>(shared: &Shared, headers: &'a HeaderMap) -> Result<Option<&'a str>> {
    let [one, other] = ZONE_HEADERS.map(|name| named(headers, name));
    Ok(one?
        .into_iter()
        .chain(other?)
        .find(|requested| *requested != shared.app.zone_id))
}

/// Validates `X-Agent-ID`. An agent's key may name its own agent. A user's key may name one of the
/// user's registered agents, which is returned so that it is recorded as the program.
fn check_agent<'a>(
    shared: &Shared,
    who: &Principal,
    headers: &'a HeaderMap,
) -> Result<Option<&'a str>> {
    let Some(name) = named(headers, "x-agent-id")? else {
        return Ok(None);
    };
    let is_delegate = || {
        shared
            .app
            .keys
            .delegation(who)
            .is_some_and(|chain| chain.agents.first().is_some_and(|own| own == name))
    };
    if who.kind == PrincipalKind::Agent && (who.id == name || is_delegate()) {
        return Ok(None);
    }
    match shared
        .services
        .people
        .as_ref()
        .and_then(|people| people.agent(who, name))
    {
        Some(agent) if agent.state != AgentState::Suspended => Ok(Some(name)),
        _ => Err(Error::denied(
            "the key does not belong to this agent; omit X-Agent-ID, or use the agent's key",
        )
        .with("agent", shown(name))),
    }
}

/// Returns the principal for whom the key acts. The name is recorded in the operation log, and
/// grants no rights. The header is either honoured or rejected, never ignored, so that changes are
/// not attributed to the wrong principal.
fn on_behalf_of(
    principal: &Principal,
    delegator: Option<Arc<str>>,
    headers: &HeaderMap,
) -> Result<Option<Arc<str>>> {
    // A delegated key acts for its delegator, and a node that forwards its request names the
    // delegator in this header.
    let values = headers.get_all(ON_BEHALF_OF).iter();
    let mut values =
        values.filter(|value| Some(value.as_bytes()) != delegator.as_deref().map(str::as_bytes));
    let Some(value) = values.next() else {
        return Ok(delegator);
    };
    if principal.rights != Rights::Admin {
        return Err(Error::denied(
            "only an administrator's key may act on behalf of others; omit the \
             on-behalf-of name, or use that principal's own key",
        ));
    }
    match (value.to_str(), values.next()) {
        (Ok(text), None) => parse_actor(text).map(Some),
        _ => Err(Error::invalid(
            "the principal to act for must be a single ASCII name: user:ID or agent:ID",
        )
        .with("header", ON_BEHALF_OF)),
    }
}

/// Parses the leases by which the request is fenced. Each header holds one `TOKEN RESOURCE`,
/// percent-encoded.
fn fences(headers: &HeaderMap) -> Result<Vec<Fence>> {
    let values = headers.get_all(FENCE).iter();
    let fences = values.map(|value| {
        let text = percent_decode(value.as_bytes()).decode_utf8();
        let text = text.map_err(|_| {
            Error::invalid("a fence must be percent-encoded UTF-8").with("header", FENCE)
        })?;
        text.trim().parse()
    });
    let fences: Vec<Fence> = fences.collect::<Result<_>>()?;
    if fences.len() > FENCES_MAX {
        return Err(
            Error::limit("a request may carry at most 8 fences").with("fences", fences.len())
        );
    }
    Ok(fences)
}

/// Returns the value of a header that holds a name or an id. An empty value counts as absent.
pub fn named<'a>(headers: &'a HeaderMap, name: &'static str) -> Result<Option<&'a str>> {
    // Most of these headers are absent, and comparing a few names is cheaper than hashing one.
    let mut all = headers.iter();
    let Some((_, value)) = all.find(|(sent, _)| sent.as_str().eq_ignore_ascii_case(name)) else {
        return Ok(None);
    };
    match value.to_str() {
        Ok("") => Ok(None),
        Ok(text) if text.len() <= NAME_BYTES_MAX => Ok(Some(text)),
        _ => Err(
            Error::invalid("the header's value must be at most 128 ASCII characters")
                .with("header", name),
        ),
    }
}

/// Returns the deadline that the `grpc-timeout` header sets.
pub fn deadline(headers: &HeaderMap, now: Timestamp) -> Result<Option<Timestamp>> {
    let Some(value) = named(headers, "grpc-timeout")? else {
        return Ok(None);
    };
    let timeout = parse_timeout(value).ok_or_else(|| {
        Error::invalid("grpc-timeout must be up to 8 digits followed by one of H, M, S, m, u, n")
            .with("grpc-timeout", shown(value))
    })?;
    let nanos = i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX);
    Ok(Some(now.plus_nanos(nanos)))
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let unit = text.chars().next_back()?;
    let digits = text.strip_suffix(unit)?;
    if digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let count = digits.parse().ok()?;
    match unit {
        'H' => Some(Duration::from_secs(count * 3600)),
        'M' => Some(Duration::from_secs(count * 60)),
        'S' => Some(Duration::from_secs(count)),
        'm' => Some(Duration::from_millis(count)),
        'u' => Some(Duration::from_micros(count)),
        'n' => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

fn shown(text: &str) -> impl std::fmt::Display {
    text.escape_debug()
}
