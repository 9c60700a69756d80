//! Paths as programs write them: relative ones, too, and with `.` and `..`.

use nexus_fs::Session;

/// The directory that the caller's key is for; the first, if there are several.
pub(crate) fn home(files: &Session) -> &str {
    files.context().principal.prefixes().next().unwrap_or("/")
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

/// Whether `path` is the directory or below it, both without a slash at their end.
pub(crate) fn is_within(path: &str, directory: &str) -> bool {
    let below = path.strip_prefix(directory.trim_end_matches('/'));
    below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}
