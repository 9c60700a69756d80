//! Conditional requests (RFC 9110, section 13): entity tags in `If-Match` and `If-None-Match`.

use std::time::SystemTime;

use http::header::{IF_MATCH, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE};
use http::{HeaderMap, HeaderName};
use nexus_api::{Precondition, Stat};
use nexus_dispatch::{expected_etag, unquoted};
use nexus_kernel::{Error, Result, Timestamp};

/// What `If-Match` and `If-None-Match` ask of a change.
pub fn precondition(headers: &HeaderMap) -> Result<Precondition> {
    let (same, other) = (text(headers, &IF_MATCH)?, text(headers, &IF_NONE_MATCH)?);
    if same.is_none() && headers.contains_key(IF_UNMODIFIED_SINCE) {
        return Err(Error::invalid(
            "a change takes no If-Unmodified-Since: a second is too coarse; use If-Match",
        ));
    }
    match (same.as_deref(), other.as_deref()) {
        (None, None) => Ok(Precondition::None),
        (Some(etag), None) => if_match(etag),
        (None, Some("*")) => Ok(Precondition::Absent),
        (None, Some(_)) => Err(Error::invalid(
            "a change takes only `If-None-Match: *`; to replace a known content use If-Match",
        )),
        (Some(_), Some(_)) => Err(Error::invalid(
            "If-Match and If-None-Match contradict each other; send one",
        )),
    }
}

/// `*`, or one etag with or without its quotes.
pub fn if_match(text: &str) -> Result<Precondition> {
    if text == "*" {
        return Ok(Precondition::Exists);
    }
    let etag = unquoted(text);
    if etag.contains('"') && etag.contains(',') {
        return Err(Error::invalid(
            "a change takes one etag; send the one of the content it was made from",
        ));
    }
    expected_etag(etag).map(|etag| Precondition::Etag(etag.to_string()))
}

/// Refuses conditions where none is heeded, rather than make a change whatever they say.
pub(crate) fn refuse_conditions(headers: &HeaderMap) -> Result<()> {
    let conditions = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];
    match conditions.iter().find(|name| headers.contains_key(*name)) {
        None => Ok(()),
        Some(name) => Err(Error::invalid(
            "this call takes no conditions in headers; leave them out, or use if_match in its body where it has one",
        )
        .with("header", name)),
    }
}

/// Whether `If-Match`, or else `If-Unmodified-Since`, lets a read go on. A time that is no date counts as absent.
pub(crate) fn is_as_expected(headers: &HeaderMap, stat: &Stat) -> Result<bool> {
    if let Some(list) = text(headers, &IF_MATCH)? {
        let etag = stat.etag.as_deref();
        return Ok(etag.is_some_and(|etag| lists(&list, etag, unquoted)));
    }
    let since = headers.get(IF_UNMODIFIED_SINCE);
    let since = since.and_then(|value| httpdate::parse_http_date(value.to_str().ok()?).ok());
    Ok(since.is_none_or(|since| to_the_second(stat.modified) <= since))
}

/// A time as headers say it.
pub(crate) fn http_date(time: Timestamp) -> String {
    httpdate::fmt_http_date(to_the_second(time))
}

fn to_the_second(time: Timestamp) -> SystemTime {
    let seconds = u64::try_from(time.0.div_euclid(1_000_000_000)).unwrap_or(0);
    SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds)
}

/// Whether a reader that sent this `If-None-Match` has the content already.
pub fn not_modified(headers: &HeaderMap, etag: Option<&str>) -> Result<bool> {
    let (Some(list), Some(etag)) = (text(headers, &IF_NONE_MATCH)?, etag) else {
        return Ok(false);
    };
    Ok(lists(&list, etag, |known| {
        unquoted(known.trim_start_matches("W/"))
    }))
}

/// Whether `list` is `*` or has `etag`, each of its items as `read` takes it.
fn lists(list: &str, etag: &str, read: impl Fn(&str) -> &str) -> bool {
    let mut known = list.split(',').map(str::trim);
    known.any(|known| known == "*" || read(known) == etag)
}

/// Whether a `Range` still goes for this content.
pub fn range_applies(headers: &HeaderMap, etag: Option<&str>) -> Result<bool> {
    Ok(match text(headers, &IF_RANGE)? {
        None => true,
        Some(known) => etag.is_some_and(|etag| unquoted(&known) == etag),
    })
}

/// The value of a header; the lines of one that comes several times are one list.
fn text(headers: &HeaderMap, name: &HeaderName) -> Result<Option<String>> {
    let mut lines = Vec::new();
    for value in headers.get_all(name) {
        let line = value
            .to_str()
            .map_err(|_| Error::invalid("a condition is ASCII").with("header", name))?;
        lines.push(line.trim());
    }
    Ok((!lines.is_empty()).then(|| lines.join(", ")))
}
