//! Who asks: from the credential to the request's context.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::HeaderMap;
use http::request::Parts;
use http_body_util::Limited;
use nexus_api::{AgentState, CALL_HEADER, ROOT_ZONE};
use nexus_app::{VISITOR, is_visitor, zone_of_key};
use nexus_dispatch::Idempotency;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{
    Context, FENCES_MAX, Fence, Principal, PrincipalKind, RETRY_AFTER_MS, Rights, parse_actor,
};
use percent_encoding::percent_decode;

use crate::credential::{bearer, checked_session, needs_no_key};
use crate::door::Door;
use crate::observe::RequestId;
use crate::shared::Shared;
use crate::{audit, tickets};

/// Most bytes in the name of a session or a request.
pub(crate) const NAME_BYTES_MAX: usize = 128;
/// Most bytes in the body of a request without a credential.
const STRANGER_BYTES_MAX: usize = 16 << 10;
/// Names the principal that an administrator's key acts for.
const ON_BEHALF_OF: &str = "x-nexus-on-behalf-of";
/// As in the IETF's draft of that name, but quotes are optional and part of the key.
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Asks to wait for a rate limit.
const PATIENT: &str = "x-nexus-patient";
/// Carries a lease that the request stands on.
const FENCE: &str = "x-nexus-fence";
/// Name the zone that a request is for.
pub(crate) const ZONE_HEADERS: [&str; 2] = ["x-nexus-zone-id", "x-tenant-id"];

/// Lets a request with a valid key pass, with its [`Context`] among the request's extensions.
pub(crate) async fn require_key(
    State(shared): State<Shared>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, mut body) = request.into_parts();
    let context = if needs_no_key(parts.uri.path()) {
        body = Body::new(Limited::new(body, STRANGER_BYTES_MAX));
        stranger(&shared, &parts.headers)
    } else {
        context(&shared, &parts).await
    };
    match context.and_then(|context| Ok((context, named_change(&shared, &parts)?))) {
        Ok((context, idempotency)) => {
            if let Some(idempotency) = idempotency {
                parts.extensions.insert(idempotency);
            }
            parts.extensions.insert(context);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(error) => Door::of(parts.uri.path()).refuse(error),
    }
}

async fn context(shared: &Shared, parts: &Parts) -> Result<Context> {
    let headers = &parts.headers;
    let principal = Arc::new(principal(shared, parts).await?);
    audit::note_caller(&principal);
    in_turn(headers, || shared.app.keys.admit(&principal)).await?;
    check_zone(shared, &principal, headers)?;
    // Who is to stop a key that runs wild must get in.
    if !is_visitor(&principal) {
        in_turn(headers, || shared.admit()).await?;
    }
    let agent = their_agent(shared, &principal, headers)?;
    let delegation = shared.app.keys.delegation(&principal);
    let delegator = delegation.map(|chain| chain.from.actor().into());
    let on_behalf_of = on_behalf_of(&principal, delegator, headers)?;
    let mut context = Context::new(principal);
    context.on_behalf_of = on_behalf_of;
    context.session = named(headers, "x-nexus-session")?.map(Arc::from);
    context.program = named(headers, "x-nexus-program")?.or(agent).map(Arc::from);
    context.request_id = parts
        .extensions
        .get::<RequestId>()
        .map(|id| Arc::clone(&id.0));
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

/// Counts a request against a rate. One that says it is patient waits, which spares it sending its body again.
async fn in_turn(headers: &HeaderMap, admit: impl Fn() -> Result<()>) -> Result<()> {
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

/// Who comes where no key is needed. They are of no zone, and so may do nothing.
fn stranger(shared: &Shared, headers: &HeaderMap) -> Result<Context> {
    if let Some(zone) = other_zone(shared, headers)? {
        return Err(
            Error::not_found("there is no such zone; check the address").with("zone", shown(zone))
        );
    }
    Ok(Context::new(Arc::new(Principal {
        kind: PrincipalKind::User,
        id: "stranger".into(),
        zone: String::new(),
        rights: Rights::ReadOnly,
        ..Principal::system()
    })))
}

async fn principal(shared: &Shared, parts: &Parts) -> Result<Principal> {
    let ticket = tickets::redeem(shared, parts)?;
    let secret = match bearer(&parts.headers).or(ticket.as_deref()) {
        Some(secret) => secret,
        None => checked_session(parts)?.ok_or_else(|| {
            Error::unauthenticated(
                "send a key as `Authorization: Bearer sk-...`; an admin makes one",
            )
        })?,
    };
    match (zone_of_key(secret), shared.root(), &shared.services.people) {
        (Some(ROOT_ZONE), Some(root), _) => {
            Ok(visiting(root.app.keys.authenticate(secret).await?, shared))
        }
        (None, _, Some(people)) if people.has_provider() => {
            Box::pin(people.authenticate(secret)).await
        }
        _ => shared.app.keys.authenticate(secret).await,
    }
}

/// The administrators of the root zone are those of every zone, under a name that tells it.
fn visiting(mut who: Principal, shared: &Shared) -> Principal {
    if who.rights == Rights::Admin && who.zone == ROOT_ZONE {
        who.id += VISITOR;
        who.zone.clone_from(&shared.app.zone_id);
    }
    who
}

/// These doors open for credentials of their own zone, and a header can only say the same.
fn check_zone(shared: &Shared, principal: &Principal, headers: &HeaderMap) -> Result<()> {
    let own = &*shared.app.zone_id;
    match other_zone(shared, headers)?.or((principal.zone != own).then_some(own)) {
        Some(asked) => Err(Error::denied("the key belongs to another zone, or there is no such zone; use a key of the zone you ask for").with("zone", shown(asked))),
        None => Ok(()),
    }
}

fn other_zone<'a>(shared: &Shared, headers: &'a HeaderMap) -> Result<Option<&'a str>> {
    let [one, other] = ZONE_HEADERS.map(|name| named(headers, name));
    Ok(one?
        .into_iter()
        .chain(other?)
        .find(|asked| *asked != shared.app.zone_id))
}

/// An agent's key may name the agent it belongs to. A user's may name one of their registered agents, which is
/// answered, and goes on record as the program.
fn their_agent<'a>(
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
        _ => Err(
            Error::denied("the key is not this agent's; leave X-Agent-ID out or use its key")
                .with("agent", shown(name)),
        ),
    }
}

/// Whom an administrator's key acts for. That is put on record, and grants nothing. It is heeded
/// or refused, never passed over, so that nobody's changes go on record as somebody else's.
fn on_behalf_of(
    principal: &Principal,
    delegator: Option<Arc<str>>,
    headers: &HeaderMap,
) -> Result<Option<Arc<str>>> {
    // A delegated key acts for its delegator, and a node that forwards its request says so too.
    let values = headers.get_all(ON_BEHALF_OF).iter();
    let mut values =
        values.filter(|value| Some(value.as_bytes()) != delegator.as_deref().map(str::as_bytes));
    let Some(value) = values.next() else {
        return Ok(delegator);
    };
    if principal.rights != Rights::Admin {
        return Err(Error::denied(
            "only an administrator's key acts for others; name nobody to act for, or use a key of \
             the principal's own",
        ));
    }
    match (value.to_str(), values.next()) {
        (Ok(text), None) => parse_actor(text).map(Some),
        _ => Err(
            Error::invalid("whom to act for is one name, in ASCII: user:ID or agent:ID")
                .with("header", ON_BEHALF_OF),
        ),
    }
}

/// The leases that the request stands on, one a header: `TOKEN RESOURCE`, percent-encoded.
fn fences(headers: &HeaderMap) -> Result<Vec<Fence>> {
    let values = headers.get_all(FENCE).iter();
    let fences = values.map(|value| {
        let text = percent_decode(value.as_bytes()).decode_utf8();
        let text = text.map_err(|_| {
            Error::invalid("a fence is UTF-8; percent-encode the bytes of that")
                .with("header", FENCE)
        })?;
        text.trim().parse()
    });
    let fences: Vec<Fence> = fences.collect::<Result<_>>()?;
    if fences.len() > FENCES_MAX {
        return Err(Error::limit("a request carries up to 8 fences").with("fences", fences.len()));
    }
    Ok(fences)
}

/// The value of a header that names something; an empty one counts as absent.
pub fn named<'a>(headers: &'a HeaderMap, name: &'static str) -> Result<Option<&'a str>> {
    let Some(value) = headers.get(name) else {
        return Ok(None);
    };
    match value.to_str() {
        Ok("") => Ok(None),
        Ok(text) if text.len() <= NAME_BYTES_MAX => Ok(Some(text)),
        _ => Err(
            Error::invalid("a header that names something holds up to 128 ASCII characters")
                .with("header", name),
        ),
    }
}

/// The time by which gRPC's `grpc-timeout` wants an answer.
pub fn deadline(headers: &HeaderMap, now: Timestamp) -> Result<Option<Timestamp>> {
    let Some(value) = named(headers, "grpc-timeout")? else {
        return Ok(None);
    };
    let timeout = parse_timeout(value).ok_or_else(|| {
        Error::invalid("grpc-timeout is up to 8 digits and one of H, M, S, m, u, n")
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
