//! The routes under `/auth` that log browsers in and out. The secret of a login is kept in an
//! `HttpOnly` cookie, which scripts cannot read.

use axum::Router;
use axum::extract::{Extension, FromRequest, Request};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderMap, HeaderName, StatusCode};
use nexus_app::csrf_token;
use nexus_kernel::{Error, Result};
use serde::Deserialize;
use serde_json::json;

use crate::credential::{ATTEMPT, CALLBACK, LOGIN, OIDC, SESSION, bearer, cookie, session};
use crate::rest::{Answer, Json, Query, Zone};
use crate::shared::Shared;

const ABOUT: &str = "/auth/session";

pub(crate) fn router() -> Router {
    Router::new()
        .route(LOGIN, post(login))
        .route(OIDC, get(to_provider))
        .route(CALLBACK, get(from_provider))
        .route(ABOUT, get(about))
        .route("/auth/logout", post(logout))
}

async fn login(Extension(shared): Extension<Shared>, request: Request) -> Answer<Response> {
    // A form on another site cannot send this content type, so it cannot log the browser in as
    // another user.
    let kind = request.headers().get(CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json")) {
        return Err(Error::invalid(
            "send `user` and `password` with Content-Type: application/json",
        )
        .into());
    }
    let Json(sign_in) = Json::from_request(request, &()).await?;
    let key = shared.services.people()?.sign_in(sign_in).await?;
    let login_response = login_response(&key.info.id, &key.info.zone, &key.secret);
    Ok(([set_cookie(&shared, SESSION, &key.secret)], login_response).into_response())
}

async fn to_provider(Extension(shared): Extension<Shared>) -> Answer<Response> {
    let (address, kept) = shared.services.people()?.send_to_provider().await?;
    let attempt = set_cookie(&shared, ATTEMPT, &kept);
    Ok(([attempt], Redirect::to(&address)).into_response())
}

/// The parameters of the authorisation response (RFC 6749, section 4.1.2).
#[derive(Deserialize)]
struct Returned {
    code: Option<String>,
    state: Option<String>,
    error: Option<String>,
}

async fn from_provider(
    Extension(shared): Extension<Shared>,
    Query(back): Query<Returned>,
    headers: HeaderMap,
) -> Answer<Response> {
    let (code, state) = back.code.zip(back.state).ok_or_else(|| {
        Error::unauthenticated(
            "the identity provider did not sign you in; start again at /auth/oidc",
        )
        .with("error", back.error.unwrap_or_default().escape_debug())
    })?;
    let kept = cookie(&headers, ATTEMPT).ok_or_else(|| {
        Error::unauthenticated(
            "this browser has not started a sign-in on this node; start at /auth/oidc under \
             the node's `public_url`, with cookies enabled",
        )
    })?;
    let people = shared.services.people()?;
    let key = people.back_from_provider(kept, &state, &code).await?;
    let cookies = [
        set_cookie(&shared, SESSION, &key.secret),
        set_cookie(&shared, ATTEMPT, ""),
    ];
    Ok((AppendHeaders(cookies), Redirect::to(ABOUT)).into_response())
}

async fn about(Zone(zone): Zone, headers: HeaderMap) -> Answer<Response> {
    let who = &zone.context().principal;
    Ok(login_response(&who.id, &who.zone, signed_in(&headers)?))
}

async fn logout(
    Extension(shared): Extension<Shared>,
    Zone(zone): Zone,
    headers: HeaderMap,
) -> Answer<Response> {
    signed_in(&headers)?;
    let who = zone.context();
    let key_id = who.principal.key_id.as_deref().unwrap_or_default();
    shared.app.keys.revoke(who, key_id).await?;
    Ok((StatusCode::NO_CONTENT, [set_cookie(&shared, SESSION, "")]).into_response())
}

fn signed_in(headers: &HeaderMap) -> Result<&str> {
    let secret = session(headers).filter(|_| bearer(headers).is_none());
    secret.ok_or_else(|| {
        Error::invalid(
            "this route applies only to a login cookie; for a key, see /api/v2/whoami and \
             /api/v2/keys",
        )
    })
}

fn login_response(user: &str, zone: &str, secret: &str) -> Response {
    let body = json!({ "user": user, "zone": zone, "csrf_token": csrf_token(secret).to_string() });
    ([(CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

/// Builds a `Set-Cookie` header. An empty value deletes the cookie. `SameSite=Lax` lets the browser
/// send the cookie when an identity provider redirects back.
fn set_cookie(shared: &Shared, name: &str, value: &str) -> (HeaderName, String) {
    let mut line = format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax");
    if value.is_empty() {
        line += "; Max-Age=0";
    }
    let root = shared.root().unwrap_or_else(|| shared.zone.clone());
    let url = shared.services.public_url.as_ref();
    if root.services.tls.is_some() || url.is_some_and(|url| url.starts_with("https:")) {
        line += "; Secure";
    }
    (SET_COOKIE, line)
}
