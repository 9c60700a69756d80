//! Reads the files of branches and tags. Git moves a reference between `packed-refs` and a *loose* file of its own,
//! which takes precedence.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::files::real;

pub(crate) const PACKED: &str = "packed-refs";
/// The maximum length of a reference's name, and of its value.
const TEXT_BYTES_MAX: usize = 1024;

/// The values in `packed-refs`, by the full names of the references.
pub(crate) struct Packed(BTreeMap<String, String>);

impl Packed {
    pub(crate) fn parse(file: Option<&[u8]>) -> Self {
        let lines = file.unwrap_or_default().split(|byte| *byte == b'\n');
        let pairs = lines.filter_map(name_and_value);
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self(pairs.collect())
    }

    /// Returns the value of a reference, given its loose file.
    pub(crate) fn value(&self, name: &str, loose: Option<&[u8]>) -> Option<String> {
        let Some(bytes) = loose else {
            return self.0.get(name).cloned();
        };
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]);
        Some(text.trim_end().to_owned())
    }

    /// Returns the names that have another value, or none, in `other`.
    pub(crate) fn differences(&self, other: &Self) -> BTreeSet<String> {
        let names = self.0.keys().chain(other.0.keys());
        let names = names.filter(|name| self.0.get(*name) != other.0.get(*name));
        names.cloned().collect()
    }
}

/// Parses a line of `packed-refs`. A command may have written it, and the name is used as a path.
fn name_and_value(line: &[u8]) -> Option<(&str, &str)> {
    let (value, name) = str::from_utf8(line).ok()?.trim_end().split_once(' ')?;
    let is_plain = |part: &str| (1..=255).contains(&part.len()) && !part.starts_with('.');
    let is_valid = name.starts_with("refs/")
        && name.len().max(value.len()) <= TEXT_BYTES_MAX
        && !name.contains('\0')
        && name.split('/').all(is_plain);
    is_valid.then_some((name, value))
}

/// Returns a `packed-refs` file without some references.
pub(crate) fn without(file: &[u8], names: &BTreeSet<String>) -> Vec<u8> {
    let (mut rest, mut goes) = (Vec::new(), false);
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        // Such a line belongs to the tag above it.
        if !line.starts_with(b"^") {
            goes = name_and_value(line).is_some_and(|(name, _)| names.contains(name));
        }
        if !goes {
            rest.extend_from_slice(line);
        }
    }
    rest
}

/// Returns the name that a loose reference or `packed-refs` has in the git directory `top`.
pub(crate) fn name_in<'a>(top: &Path, path: &'a Path) -> Option<&'a str> {
    let name = path.strip_prefix(top).ok()?.to_str()?;
    let is_reference = name == PACKED || name.starts_with("refs/");
    (is_reference && !super::is_lock(path)).then_some(name)
}

/// Returns whether a real checkout is on a branch. Only those count for whose `HEAD` file `stays` holds.
pub(crate) fn has_checkout(repository: &Path, name: &Path, stays: impl Fn(&Path) -> bool) -> bool {
    let linked = real::names(&repository.join("worktrees")).unwrap_or_default();
    let linked = linked
        .iter()
        .map(|name| repository.join("worktrees").join(name));
    let mut heads = linked
        .chain([repository.to_owned()])
        .map(|git_dir| git_dir.join("HEAD"));
    let names_it = |head: &Path| {
        std::fs::read_to_string(head)
            .is_ok_and(|text| text.trim_end().strip_prefix("ref: ").map(Path::new) == Some(name))
    };
    heads.any(|head| stays(&head) && names_it(&head))
}
