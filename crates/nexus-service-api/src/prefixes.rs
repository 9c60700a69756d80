//! Several prefixes in the one text that [`Principal`](crate::Principal) and [`NewKey`](crate::NewKey) have.
//!
//! A zero byte stands between them. No path has one, so an authorizer that takes the text for one path grants nothing.

const BETWEEN: &str = "\0";

/// None if there are none.
pub fn join_prefixes<'a>(prefixes: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let prefixes: Vec<_> = prefixes.into_iter().map(String::as_str).collect();
    (!prefixes.is_empty()).then(|| prefixes.join(BETWEEN))
}

/// The opposite of [`join_prefixes`].
pub fn split_prefixes(joined: Option<&str>) -> impl Iterator<Item = &str> {
    joined.into_iter().flat_map(|joined| joined.split(BETWEEN))
}
