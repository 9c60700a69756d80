//! Path prefixes: the part of the tree a key reaches.

use nexus_api::path::is_within;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Principal, join_prefixes, split_prefixes};

#[cfg(test)]
mod tests;

/// Most bytes in a path.
const BYTES_MAX: usize = 4096;
/// Most bytes in one name of it.
const NAME_BYTES_MAX: usize = 255;
/// Most prefixes of one key: each request goes through them.
const PREFIXES_MAX: usize = 32;

/// Where a path lies, seen from a prefix; the nearest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// The prefix itself, or below it.
    Within,
    /// On the way from the root to the prefix.
    Above,
    /// Anywhere else.
    Outside,
}

/// Where `path` lies, seen from `prefix`; both absolute and normalised. Names count whole:
/// `/team2` is outside of `/team`.
pub(crate) fn place(path: &str, prefix: &str) -> Place {
    if is_within(path, prefix) {
        Place::Within
    } else if is_within(prefix, path) {
        Place::Above
    } else {
        Place::Outside
    }
}

/// Where `path` lies, seen from the nearest of somebody's prefixes.
pub(crate) fn place_for(who: &Principal, path: &str) -> Place {
    let places = who.prefixes().map(|prefix| place(path, prefix));
    places.min().unwrap_or(Place::Within)
}

/// Somebody's prefixes, for a message.
pub(crate) fn shown(who: &Principal) -> Option<String> {
    let each: Vec<_> = who
        .prefixes()
        .map(|prefix| prefix.escape_debug().to_string())
        .collect();
    (!each.is_empty()).then(|| each.join(", "))
}

/// Checks a prefix as given by a person. The root is no restriction, hence `None`.
///
/// # Errors
///
/// `InvalidArgument` unless it is an absolute path without empty, `.` or `..` names.
pub(crate) fn parse(text: &str) -> Result<Option<String>> {
    if text == "/" {
        return Ok(None);
    }
    let path = text.strip_suffix('/').unwrap_or(text);
    let legal = |name: &str| {
        !matches!(name, "" | "." | "..") && name.len() <= NAME_BYTES_MAX && !name.contains('\0')
    };
    let names = path.strip_prefix('/');
    if path.len() <= BYTES_MAX && names.is_some_and(|names| names.split('/').all(legal)) {
        return Ok(Some(path.to_owned()));
    }
    Err(Error::invalid(
        "a prefix is an absolute path like /team/reports, without empty, . or .. names",
    )
    .with(
        "prefix",
        text.chars().take(200).collect::<String>().escape_debug(),
    ))
}

/// As [`parse`], of one or several in a text. The root among them is no restriction.
pub(crate) fn parse_all(joined: Option<&str>) -> Result<Option<String>> {
    let prefixes: Vec<_> = split_prefixes(joined).map(parse).collect::<Result<_>>()?;
    if prefixes.len() > PREFIXES_MAX {
        return Err(Error::invalid(
            "a key has 32 prefixes at most; name a directory above them, or share them with its bearer",
        )
        .with("prefixes", prefixes.len()));
    }
    let prefixes: Option<Vec<_>> = prefixes.into_iter().collect();
    Ok(join_prefixes(prefixes.iter().flatten()))
}
