//! Path prefixes, which limit an API key to part of the tree.

use nexus_api::path::is_within;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Principal, join_prefixes, split_prefixes};

#[cfg(test)]
mod tests;

/// The maximum length of a path, in bytes.
const BYTES_MAX: usize = 4096;
/// The maximum length of one path component, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum number of prefixes of one key. Every request checks them all.
const PREFIXES_MAX: usize = 32;

/// The position of a path relative to a prefix, ordered from most to least accessible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// The prefix itself, or a path below it.
    Within,
    /// An ancestor of the prefix.
    Above,
    /// Anywhere else.
    Outside,
}

/// Returns the position of `path` relative to `prefix`. Both must be absolute and normalised. Whole
/// components are compared, so `/team2` is outside `/team`.
pub(crate) fn place(path: &str, prefix: &str) -> Place {
    if is_within(path, prefix) {
        Place::Within
    } else if is_within(prefix, path) {
        Place::Above
    } else {
        Place::Outside
    }
}

/// Returns the most accessible position of `path` relative to any of a principal's prefixes.
pub(crate) fn place_for(who: &Principal, path: &str) -> Place {
    let places = who.prefixes().map(|prefix| place(path, prefix));
    places.min().unwrap_or(Place::Within)
}

/// Formats a principal's prefixes for an error message.
pub(crate) fn shown(who: &Principal) -> Option<String> {
    let each: Vec<_> = who
        .prefixes()
        .filter(|prefix| !nexus_api::proposal_paths::contains(prefix))
        .map(|prefix| prefix.escape_debug().to_string())
        .collect();
    (!each.is_empty()).then(|| each.join(", "))
}

/// Validates a prefix given by a user. Returns `None` for the root, which restricts nothing.
///
/// # Errors
///
/// `InvalidArgument` unless the prefix is an absolute path without empty, `.` or `..` components.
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
        "a prefix must be an absolute path such as /team/reports, without empty, . or .. \
         components",
    )
    .with(
        "prefix",
        text.chars().take(200).collect::<String>().escape_debug(),
    ))
}

/// Like [`parse`], for a joined list of prefixes. Returns `None` if one of them is the root.
pub(crate) fn parse_all(joined: Option<&str>) -> Result<Option<String>> {
    let prefixes: Vec<_> = split_prefixes(joined).map(parse).collect::<Result<_>>()?;
    if prefixes.len() > PREFIXES_MAX {
        return Err(Error::invalid(
            "a key may have at most 32 prefixes; use a common parent directory, or share \
             the directories with the key's holder",
        )
        .with("prefixes", prefixes.len()));
    }
    let prefixes: Option<Vec<_>> = prefixes.into_iter().collect();
    Ok(join_prefixes(prefixes.iter().flatten()))
}
