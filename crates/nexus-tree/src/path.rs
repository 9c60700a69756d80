//! Validation and manipulation of zone paths, which are absolute, `/`-separated and UTF-8.

pub use nexus_api::path::{is_within, join, shown};
use nexus_kernel::{Error, Result};
pub use nexus_types::NAME_BYTES_MAX;

/// The maximum length of a path in bytes.
pub const PATH_BYTES_MAX: usize = 4096;
/// The maximum number of components in a path.
pub const DEPTH_MAX: usize = 1000;

/// Validates a path and removes a trailing slash. The root is `/`.
///
/// # Errors
///
/// `InvalidArgument` for a relative path, an empty name, `.`, `..` or a NUL. `LimitExceeded` if a
/// name, the path or its depth exceeds the limit.
pub fn normalize(path: &str) -> Result<&str> {
    if path.len() > PATH_BYTES_MAX {
        return Err(Error::limit(
            "a path can have at most 4096 bytes; use shorter names or fewer levels",
        )
        .with("bytes", path.len()));
    }
    let Some(rest) = path.strip_prefix('/') else {
        return Err(bad_path("a path must begin with /", path));
    };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    if rest.is_empty() {
        return if path.len() <= 1 {
            Ok("/")
        } else {
            Err(bad_path("the path contains an empty name", path))
        };
    }
    let mut depth = 0;
    for name in rest.split('/') {
        check_name(name).map_err(|error| error.with("path", shown(path)))?;
        depth += 1;
    }
    if depth > DEPTH_MAX {
        return Err(Error::limit("a path can have at most 1000 levels").with("levels", depth));
    }
    Ok(&path[..=rest.len()])
}

/// Validates one component of a path.
///
/// # Errors
///
/// The errors of [`normalize`].
pub fn check_name(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::limit("a name can have at most 255 bytes").with("bytes", name.len()));
    }
    match name {
        "" => Err(Error::invalid(
            "a name must not be empty; use single slashes in a path",
        )),
        "." | ".." => Err(Error::invalid(
            "the names . and .. are not allowed; give the full path without them",
        )),
        _ if name.as_bytes().contains(&b'/') || name.as_bytes().contains(&0) => {
            Err(Error::invalid("a name must not contain a slash or NUL").with("name", shown(name)))
        }
        _ => Ok(()),
    }
}

fn bad_path(why: &'static str, path: &str) -> Error {
    Error::invalid(why).with("path", shown(path))
}

/// Returns the components of a normalised path, starting at the root.
pub fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !name.is_empty())
}

/// Splits a normalised path into its parent directory and last component. Returns `None` for the
/// root.
pub fn split(path: &str) -> Option<(&str, &str)> {
    let (parent, name) = path.rsplit_once('/')?;
    if name.is_empty() {
        return None;
    }
    Some((if parent.is_empty() { "/" } else { parent }, name))
}

/// Returns the absolute path that results from following a symbolic link in `dir` to `target` and
/// appending `rest`. `..` is resolved lexically.
pub fn follow(dir: &str, target: &str, rest: &str) -> Result<String> {
    // The links in a proposal stay in it.
    let floor = usize::from(nexus_api::proposal_paths::id_of(dir).is_some());
    let mut parts: Vec<&str> = names(dir).collect();
    if target.starts_with('/') {
        parts.truncate(floor);
    }
    for part in target.split('/').chain(rest.split('/')) {
        match part {
            "" | "." => {}
            ".." => parts.truncate(parts.len().saturating_sub(1).max(floor)),
            name => parts.push(name),
        }
    }
    let path = format!("/{}", parts.join("/"));
    normalize(&path).map(str::to_owned)
}

/// Returns whether a relative link in `dir` climbs above the root, where [`follow`] stops it.
pub fn leaves_root(dir: &str, target: &str) -> bool {
    let step = |depth: usize, name| match name {
        "." => Some(depth),
        ".." => depth.checked_sub(1),
        _ => Some(depth + 1),
    };
    !target.starts_with('/') && names(target).try_fold(names(dir).count(), step).is_none()
}

#[cfg(test)]
mod tests;
