//! Resolves the paths in tool arguments, which may be relative and may contain `.`, `..` or `~`.

use nexus_api::path::{below, is_within};
use nexus_dispatch::{SYSTEM_DIRECTORY, ZoneClient};
use nexus_fs::PathPattern;

/// Returns the caller's home directory: the first directory that its key is restricted to, or the
/// root.
pub(crate) fn home(files: &ZoneClient) -> &str {
    files.context().principal.prefixes().next().unwrap_or("/")
}

/// Returns the absolute form of a caller's path. Relative paths and `~` start at [`home`].
pub(crate) fn resolve(files: &ZoneClient, path: &str) -> String {
    let path = match path {
        "~" => ".",
        _ => path.strip_prefix("~/").unwrap_or(path),
    };
    absolute(path, home(files))
}

/// Returns the directory in which a search starts, and the glob relative to that directory. Without
/// a `directory`, a relative glob starts at [`home`] unless it matches at any depth, and any other
/// search covers everything that is visible to the caller.
pub(crate) fn search_base(
    files: &ZoneClient,
    directory: Option<String>,
    mut glob: &str,
    matches_at_any_depth: bool,
) -> (String, String) {
    let is_anywhere = matches_at_any_depth || glob.starts_with('/') || glob.starts_with("**");
    let usual = match is_anywhere {
        // A search is routed by its directory.
        true if is_within(glob, SYSTEM_DIRECTORY) => SYSTEM_DIRECTORY,
        true => "/",
        false => home(files),
    };
    let mut directory = directory.unwrap_or_else(|| usual.to_owned());
    // A longer glob is left unchanged, because the search rejects it.
    while glob.len() <= PathPattern::BYTES_MAX
        && let Some((step @ ("." | ".."), rest)) = glob.split_once('/')
    {
        (directory, glob) = (absolute(step, &directory), rest);
    }
    (directory, glob.to_owned())
}

/// Returns whether `path` has a `.git` component below `directory`. Recursive listings skip such
/// paths.
pub(crate) fn is_in_git(path: &str, directory: &str) -> bool {
    names_git(below(path, directory).unwrap_or(path))
}

pub(crate) fn names_git(path: &str) -> bool {
    path.split('/').any(|name| name == ".git")
}

/// Resolves `path` against the directory `base`. `..` is resolved lexically, without following
/// symbolic links.
pub(crate) fn absolute(path: &str, base: &str) -> String {
    let base = if path.starts_with('/') { "" } else { base };
    let mut names = Vec::new();
    for name in base.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop(),
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}
