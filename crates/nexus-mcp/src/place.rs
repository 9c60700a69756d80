//! Paths as programs write them: relative ones, too, and with `.` and `..`.

use nexus_api::path::{below, is_within};
use nexus_dispatch::{SYSTEM_DIRECTORY, ZoneClient};
use nexus_fs::PathPattern;

/// The directory that the caller's key is for; the first, if there are several.
pub(crate) fn home(files: &ZoneClient) -> &str {
    files.context().principal.prefixes().next().unwrap_or("/")
}

/// The absolute path that a caller means. A relative path, and `~`, begin at [`home`].
pub(crate) fn resolve(files: &ZoneClient, path: &str) -> String {
    let path = match path {
        "~" => ".",
        _ => path.strip_prefix("~/").unwrap_or(path),
    };
    absolute(path, home(files))
}

/// Where a search begins, and the glob relative to that. Without a `directory`, a glob that names directories begins
/// at [`home`], and any other search covers all that the caller may see.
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
    // A longer glob is refused by the search.
    while glob.len() <= PathPattern::BYTES_MAX
        && let Some((step @ ("." | ".."), rest)) = glob.split_once('/')
    {
        (directory, glob) = (absolute(step, &directory), rest);
    }
    (directory, glob.to_owned())
}

/// Whether `path` has a component `.git` below `directory`. Recursive listings skip those.
pub(crate) fn is_in_git(path: &str, directory: &str) -> bool {
    names_git(below(path, directory).unwrap_or(path))
}

pub(crate) fn names_git(path: &str) -> bool {
    path.split('/').any(|name| name == ".git")
}

/// `path` seen from the directory `base`, with each `..` taken back as text.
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
