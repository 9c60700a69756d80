//! Serves public links: the current content of a file, or an HTML listing of a directory.

use std::fmt::Write;

use axum::Router;
use axum::extract::Extension;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, REFERRER_POLICY, WWW_AUTHENTICATE,
};
use http::{HeaderMap, HeaderValue, Uri};
use nexus_api::{EntryPage, FileKind};
use nexus_dispatch::requests::ListLinked;
use nexus_kernel::{Error, Kind};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

use super::content::{self, ReadQuery};
use super::extract::{FilePath, Query, Zone};
use super::problem::{Answer, Problem};
use crate::credential::{LINKS, authorization};
use crate::protocol::Protocol;
use crate::shared::Shared;

pub(crate) fn router() -> Router {
    Router::new().route("/links/{*token}", get(follow))
}

/// The query parameters of a link. Unknown parameters are ignored, because mail and chat programs
/// add their own.
#[derive(Deserialize)]
struct Page {
    cursor: Option<String>,
}

async fn follow(
    Extension(shared): Extension<Shared>,
    Query(page): Query<Page>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let shown = show(&shared, uri.path(), page, headers).await;
    let mut response =
        shown.unwrap_or_else(|Problem(error)| Protocol::Plain.refuse(without_path(error)));
    let headers = response.headers_mut();
    if let Some(challenge) = headers.get_mut(WWW_AUTHENTICATE) {
        *challenge = HeaderValue::from_static("Basic realm=\"link\", charset=\"UTF-8\"");
    }
    // The URL is the secret, so it must not leak. A proxy must also not keep serving a revoked
    // link.
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    headers.insert("x-robots-tag", HeaderValue::from_static("noindex"));
    response
}

async fn show(shared: &Shared, address: &str, page: Page, headers: HeaderMap) -> Answer<Response> {
    let suffix = &address[LINKS.len()..];
    let (token, below) = suffix.split_once('/').unwrap_or((suffix, ""));
    let (top, zone) = shared.follow_link(token, password(&headers)).await?;
    let path = match percent_decode_str(below.trim_end_matches('/')).decode_utf8_lossy() {
        below if below.is_empty() => top,
        below => format!("{}/{below}", top.trim_end_matches('/')),
    };
    let list = ListLinked {
        path: path.clone(),
        cursor: page.cursor.filter(|_| address.ends_with('/')),
    };
    let Some(entries) = zone.call(list).await? else {
        let name = format!("inline; filename*=UTF-8''{}", encoded(last_name(&path)));
        let whole = Query(ReadQuery::default());
        let read = content::read(Zone(zone), FilePath(path), whole, headers);
        return Ok(([(CONTENT_DISPOSITION, name)], read.await?).into_response());
    };
    if !address.ends_with('/') {
        return Ok(Redirect::to(&format!("./{}/", last_name(address))).into_response());
    }
    let policy = [(CONTENT_SECURITY_POLICY, "default-src 'none'")];
    Ok((policy, Html(listing(&path, &entries))).into_response())
}

fn listing(path: &str, page: &EntryPage) -> String {
    let title = as_text(last_name(path));
    let mut html = format!(
        "<!doctype html>\n<meta name=viewport content=\"width=device-width\">\n<title>{title}</title>\n<h1>{title}</h1>\n<ul>\n"
    );
    for entry in &page.entries {
        let name = last_name(&entry.path);
        let slash = if entry.kind == FileKind::Directory {
            "/"
        } else {
            ""
        };
        _ = writeln!(
            html,
            "<li><a href=\"{}{slash}\">{}{slash}</a>",
            encoded(name),
            as_text(name)
        );
    }
    html += "</ul>\n";
    if let Some(next) = &page.next {
        _ = writeln!(html, "<a href=\"?cursor={}\">More</a>", encoded(next));
    }
    html
}

/// Returns the password from HTTP Basic authentication (RFC 7617).
fn password(headers: &HeaderMap) -> Option<String> {
    let login = crate::base64::decode(authorization(headers, "basic")?).ok()?;
    Some(str::from_utf8(&login).ok()?.split_once(':')?.1.to_owned())
}

/// Removes the path from an error, so that anonymous callers do not learn where the link points in
/// the zone.
fn without_path(error: Error) -> Error {
    match error.kind() {
        _ if error.fact("path").is_none() => error,
        kind @ (Kind::Unavailable | Kind::Corrupt) => {
            Error::new(kind, error.message().to_owned()).because(error)
        }
        _ => {
            Error::not_found("there is no such file under this link; check the URL").because(error)
        }
    }
}

pub(super) fn last_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

pub(super) fn encoded(name: &str) -> PercentEncode<'_> {
    const UNUSUAL: &percent_encoding::AsciiSet =
        &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
    utf8_percent_encode(name, UNUSUAL)
}

fn as_text(name: &str) -> String {
    name.replace('&', "&amp;").replace('<', "&lt;")
}
