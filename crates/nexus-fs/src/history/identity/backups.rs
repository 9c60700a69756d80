//! What the new name of a moved file says about it.

use crate::path;

/// Returns whether a name contains the former name of its file.
pub(super) fn is_named_after(name: &str, former: &str) -> bool {
    name.contains(former)
}

/// Returns whether a name ends with a number or a date, as that of a rotated log does.
#[must_use]
pub fn is_rotated(path: &str) -> bool {
    path.ends_with(|it: char| it.is_ascii_digit())
}

/// Returns whether a file that moves from `old` to `new` looks like an editor's backup. This is for
/// callers that must answer before the later steps of a save are known.
#[must_use]
pub fn is_backup(new: &str, old: &str) -> bool {
    let places = path::split(new).zip(path::split(old));
    !is_rotated(new)
        && places.is_some_and(|(new, old)| new.0 == old.0 && is_named_after(new.1, old.1))
}
