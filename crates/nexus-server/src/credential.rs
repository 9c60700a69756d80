//! Where a request has its credential, and at which addresses it needs none.
//!
//! A browser sends its cookie also with what another page makes it ask. So whatever is more than a plain read
//! by one of the node's own pages, or by a person, carries a token that only the node's own pages can get.

use http::header::{AUTHORIZATION, COOKIE, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, Method};
use nexus_api::{Operation, SignIn};
use nexus_app::csrf_token;
use nexus_kernel::{Error, Result};

use crate::door::Door;

pub(crate) const LOGIN: &str = "/auth/login";
pub(crate) const OIDC: &str = "/auth/oidc";
pub(crate) const CALLBACK: &str = "/auth/callback";
pub(crate) const AUTHZEN_CONFIGURATION: &str = "/.well-known/authzen-configuration";
pub(crate) const LINKS: &str = "/links/";
const TRIGGERS: &str = "/triggers/";

pub(crate) const SESSION: &str = "nexus_session";
/// Kept while the browser is at the provider.
pub(crate) const ATTEMPT: &str = "nexus_sign_in";
const CSRF: &str = "x-csrf-token";

/// Whether an address is one at which a credential is got, or that is one.
pub(crate) fn needs_no_key(path: &str) -> bool {
    let open = [
        LOGIN,
        OIDC,
        CALLBACK,
        AUTHZEN_CONFIGURATION,
        SignIn::ROW.address,
    ];
    open.contains(&path)
        || path.strip_prefix("/nexus.v1.") == Some(SignIn::ROW.method)
        || path.starts_with(LINKS)
        || path.starts_with(TRIGGERS)
}

/// The secret in the header `Authorization: Bearer`.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    authorization(headers, "bearer")
}

/// What follows the name of a scheme.
pub(crate) fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, rest) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

pub(crate) fn session(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, SESSION)
}

pub(crate) fn zone_of_attempt(headers: &HeaderMap) -> Option<&str> {
    Some(cookie(headers, ATTEMPT)?.split_once('.')?.1)
}

/// The secret in the cookie, if this request may use it.
pub(crate) fn checked_session(parts: &Parts) -> Result<Option<&str>> {
    let Some(secret) = session(&parts.headers) else {
        return Ok(None);
    };
    let header = |name: &str| parts.headers.get(name)?.to_str().ok();
    let only_reads = matches!(parts.method, Method::GET | Method::HEAD)
        && matches!(Door::of(parts.uri.path()), Door::Rest | Door::Plain)
        && !parts.headers.contains_key(UPGRADE);
    // Another page could take a file in as a script or a picture (Fetch Metadata Request Headers).
    let is_embedded = matches!(header("sec-fetch-site"), Some("same-site" | "cross-site"))
        && header("sec-fetch-dest") != Some("document");
    let has_token =
        || header(CSRF).and_then(|token| token.parse().ok()) == Some(csrf_token(secret));
    if only_reads && !is_embedded || has_token() {
        return Ok(Some(secret));
    }
    Err(Error::denied(
        "beside the cookie this takes the header X-CSRF-Token; GET /auth/session tells its value",
    ))
}

/// HTTP/2 may have a header for each.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let mut all = headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    all.find_map(|one| {
        str::from_utf8(one)
            .ok()?
            .trim()
            .strip_prefix(name)?
            .strip_prefix('=')
    })
}
