//! Encodes several path prefixes in the single `prefix` string of [`Principal`](crate::Principal)
//! and [`NewKey`](crate::NewKey).
//!
//! A zero byte separates the prefixes. Paths cannot contain one, so an authorizer that treats the
//! string as a single path grants nothing.

const BETWEEN: &str = "\0";

/// Joins prefixes into one string. Returns `None` if there are no prefixes.
pub fn join_prefixes<'a>(prefixes: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let prefixes: Vec<_> = prefixes.into_iter().map(String::as_str).collect();
    (!prefixes.is_empty()).then(|| prefixes.join(BETWEEN))
}

/// Splits a string that [`join_prefixes`] produced.
pub fn split_prefixes(joined: Option<&str>) -> impl Iterator<Item = &str> {
    joined.into_iter().flat_map(|joined| joined.split(BETWEEN))
}
