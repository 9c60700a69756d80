//! Conditional requests (RFC 9110, section 13): parses and evaluates `If-Match`, `If-None-Match`
//! and related headers.

use std::time::SystemTime;

use http::header::{IF_MATCH, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE};
use http::{HeaderMap, HeaderName};
use nexus_api::{Precondition, Stat};
use nexus_dispatch::{expected_etag, unquoted};
use nexus_kernel::{Error, Result, Timestamp};

/// Returns the precondition that `If-Match` or `If-None-Match` sets for a change.
pub fn precondition(headers: &HeaderMap) -> Result<Precondition> {
    let (same, other) = (text(headers, &IF_MATCH)?, text(headers, &IF_NONE_MATCH)?);
    if same.is_none() && headers.contains_key(IF_UNMODIFIED_SINCE) {
        return Err(Error::invalid(
            "If-Unmodified-Since is not supported for changes, because one second is too \
             coarse; use If-Match",
        ));
    }
    match (same.as_deref(), other.as_deref()) {
        (None, None) => Ok(Precondition::None),
        (Some(etag), None) => if_match(etag),
        (None, Some("*")) => Ok(Precondition::Absent),
        (None, Some(_)) => Err(Error::invalid(
            "a change supports only `If-None-Match: *`; to replace a specific content, \
             use If-Match",
        )),
        (Some(_), Some(_)) => Err(Error::invalid(
            "If-Match and If-None-Match contradict each other; send one",
        )),
    }
}

/// Parses an `If-Match` value: `*`, or one etag with or without quotes.
pub fn if_match(text: &str) -> Result<Precondition> {
    if text == "*" {
        return Ok(Precondition::Exists);
    }
    let etag = unquoted(text);
    if etag.contains('"') && etag.contains(',') {
        return Err(Error::invalid(
            "a change accepts only one etag; send the etag of the content that the change \
             is based on",
        ));
    }
    expected_etag(etag).map(|etag| Precondition::Etag(etag.to_string()))
}

/// Rejects conditional headers on a route that does not support them, so that a change is never
/// made regardless of its condition.
pub(crate) fn refuse_conditions(headers: &HeaderMap) -> Result<()> {
    let conditions = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];
    match conditions.iter().find(|name| headers.contains_key(*name)) {
        None => Ok(()),
        Some(name) => Err(Error::invalid(
            "this call does not support conditional headers; omit them, or use if_match \
             in the body if the call has that field",
        )
        .with("header", name)),
    }
}

/// Returns whether `If-Match`, or else `If-Unmodified-Since`, allows a read. An invalid date is
/// ignored.
pub(crate) fn is_as_expected(headers: &HeaderMap, stat: &Stat) -> Result<bool> {
    if let Some(list) = text(headers, &IF_MATCH)? {
        let etag = stat.etag.as_deref();
        return Ok(etag.is_some_and(|etag| lists(&list, etag, unquoted)));
    }
    let since = headers.get(IF_UNMODIFIED_SINCE);
    let since = since.and_then(|value| httpdate::parse_http_date(value.to_str().ok()?).ok());
    Ok(since.is_none_or(|since| to_the_second(stat.modified) <= since))
}

/// Formats a time as an HTTP date.
pub(crate) fn http_date(time: Timestamp) -> String {
    httpdate::fmt_http_date(to_the_second(time))
}

fn to_the_second(time: Timestamp) -> SystemTime {
    let seconds = u64::try_from(time.0.div_euclid(1_000_000_000)).unwrap_or(0);
    SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds)
}

/// Returns whether `If-None-Match` shows that the client already has the content.
pub fn not_modified(headers: &HeaderMap, etag: Option<&str>) -> Result<bool> {
    let (Some(list), Some(etag)) = (text(headers, &IF_NONE_MATCH)?, etag) else {
        return Ok(false);
    };
    Ok(lists(&list, etag, |known| {
        unquoted(known.trim_start_matches("W/"))
    }))
}

/// Returns whether `list` is `*` or contains `etag`, after `read` has normalised each item.
fn lists(list: &str, etag: &str, read: impl Fn(&str) -> &str) -> bool {
    let mut known = list.split(',').map(str::trim);
    known.any(|known| known == "*" || read(known) == etag)
}

/// Returns whether `If-Range` allows the `Range` header to apply to this content.
pub fn range_applies(headers: &HeaderMap, etag: Option<&str>) -> Result<bool> {
    Ok(match text(headers, &IF_RANGE)? {
        None => true,
        Some(known) => etag.is_some_and(|etag| unquoted(&known) == etag),
    })
}

/// Returns the value of a header. Repeated headers are joined into one list.
fn text(headers: &HeaderMap, name: &HeaderName) -> Result<Option<String>> {
    let mut lines = Vec::new();
    for value in headers.get_all(name) {
        let line = value.to_str().map_err(|_| {
            Error::invalid("a conditional header must be ASCII").with("header", name)
        })?;
        lines.push(line.trim());
    }
    Ok((!lines.is_empty()).then(|| lines.join(", ")))
}
