//! Helper functions that join, compare and print the paths of a zone.

/// Returns the path of `name` in the directory `parent`.
#[must_use]
pub fn join(parent: &str, name: &str) -> String {
    [parent.trim_end_matches('/'), "/", name].concat()
}

/// Returns the directory that contains a normalised path. The root is its own parent.
#[must_use]
pub fn parent(path: &str) -> &str {
    match path.rsplit_once('/') {
        None | Some(("", _)) => "/",
        Some((parent, _)) => parent,
    }
}

/// Returns `path` relative to `directory`, or `None` if it is outside. The result is empty for the
/// directory itself.
#[must_use]
pub fn below<'p>(path: &'p str, directory: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(directory.trim_end_matches('/'))?;
    rest.strip_prefix('/').or(rest.is_empty().then_some(rest))
}

/// Returns whether a normalised path is `dir` or below it.
#[must_use]
pub fn is_within(path: &str, dir: &str) -> bool {
    match path.strip_prefix(dir) {
        Some(rest) => rest.is_empty() || rest.starts_with('/') || dir == "/",
        None => false,
    }
}

/// Returns the target for a symbolic link in `directory` that leads to `inside`, which is given
/// relative to the root.
#[must_use]
pub fn relative(directory: &str, inside: &str) -> String {
    let up = directory.split('/').filter(|name| !name.is_empty());
    let names = up
        .map(|_| "..")
        .chain(Some(inside).filter(|path| !path.is_empty()));
    let target = names.collect::<Vec<_>>().join("/");
    if target.is_empty() {
        ".".to_owned()
    } else {
        target
    }
}

/// Truncates and escapes untrusted text so that it is safe to print.
#[must_use]
pub fn shown(text: &str) -> String {
    text.chars()
        .take(200)
        .collect::<String>()
        .escape_debug()
        .to_string()
}
