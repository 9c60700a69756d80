//! Tells what restoring the files of a git repository does to its branches and tags, which git moves between files
//! of their own and `packed-refs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::files::contents::Contents;
use crate::files::real;
use crate::git;
use crate::stage::Change;

const PACKED: &str = "packed-refs";

/// A reference with its value before some changes, in the real repository, and after the changes.
pub(super) struct Reference {
    repository: PathBuf,
    name: String,
    from: Option<String>,
    found: Option<String>,
    to: Option<String>,
    /// Whether the changes would remove its file, but `git gc` has packed it since.
    is_stuck: bool,
}

impl Reference {
    pub(super) fn path(&self) -> PathBuf {
        self.repository.join(&self.name)
    }

    /// Returns whether the changes move it, and nobody else has.
    pub(super) fn moves_cleanly(&self) -> bool {
        self.found == self.from && self.found != self.to
    }

    /// Returns the command that gives it a value.
    fn command(&self, value: Option<&str>) -> String {
        let repository = quoted(&self.repository.to_string_lossy());
        let name = quoted(&self.name);
        match value {
            Some(value) => format!("git -C {repository} update-ref {name} {value}"),
            None => format!("git -C {repository} update-ref -d {name}"),
        }
    }

    /// Describes a change that was not made, and how to make it.
    pub(super) fn left(&self) -> Option<String> {
        (self.from != self.to && self.found != self.to).then(|| {
            let (name, command) = (&self.name, self.command(self.to.as_deref()));
            let found = self.found.as_deref().unwrap_or("absent");
            format!(
                "{name} stays {found}; to restore it, run `{command}`, and then `git reset` if it is checked out"
            )
        })
    }

    /// Describes a later change by the user that restoring overwrites.
    pub(super) fn lost(&self, verb: &str) -> Option<String> {
        (self.found != self.from && self.found != self.to).then(|| {
            let (name, command) = (&self.name, self.command(self.found.as_deref()));
            format!("--force {verb} your change to {name}; `{command}` brings it back")
        })
    }

    pub(super) fn stuck(&self) -> Option<String> {
        let (name, found) = (&self.name, self.found.as_deref()?);
        self.is_stuck.then(|| {
            format!(
                "{name} was not restored and stays {found}, because `git gc` has packed it; move it with \
                 `git reset COMMIT` if it is checked out, or delete it with `{}`",
                self.command(None)
            )
        })
    }
}

fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

fn object_name(text: &str) -> Option<String> {
    let text = text.trim_end();
    let is_name = text.len() >= 40 && text.bytes().all(|it| it.is_ascii_hexdigit());
    is_name.then(|| text.to_owned())
}

fn parse_packed(text: &str) -> BTreeMap<String, String> {
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    pairs
        .filter(|(_, name)| name.starts_with("refs/"))
        .filter_map(|(value, name)| Some((name.to_owned(), object_name(value)?)))
        .collect()
}

/// Returns the references that the changes affect. A file that cannot be read as text names none.
pub(super) fn affected<'a>(
    contents: &Contents,
    changes: impl Iterator<Item = &'a Change>,
) -> Vec<Reference> {
    let mut repositories = BTreeMap::<&Path, BTreeMap<&str, &Change>>::new();
    for change in changes {
        if let Some(top) = git::directory_of(&change.path)
            && let Some(name) = change.path.strip_prefix(top).ok().and_then(Path::to_str)
            && (name == PACKED || name.starts_with("refs/"))
        {
            repositories.entry(top).or_default().insert(name, change);
        }
    }
    let mut references = Vec::new();
    for (top, files) in repositories {
        let texts = |name: &str| -> [Option<String>; 3] {
            let path = top.join(name);
            let found = real::thing(&path).ok().flatten();
            let states = match files.get(name) {
                Some(change) => [change.from.as_ref(), found.as_ref(), change.to.as_ref()],
                None => [found.as_ref(); 3],
            };
            states.map(|state| String::from_utf8(contents.mergeable(&path, state?).ok()??).ok())
        };
        let packed = texts(PACKED).map(|text| parse_packed(&text.unwrap_or_default()));
        let mut names: BTreeSet<&str> = files.keys().copied().collect();
        if names.remove(PACKED) {
            names.extend(packed.iter().flat_map(BTreeMap::keys).map(String::as_str));
        }
        for name in names {
            let loose = texts(name);
            let [from, found, to] = [0_usize, 1, 2].map(|side| match &loose[side] {
                Some(text) => object_name(text),
                None => packed[side].get(name).cloned(),
            });
            references.push(Reference {
                repository: top.to_owned(),
                name: name.to_owned(),
                is_stuck: matches!(loose, [Some(_), None, None]) && from == to,
                from,
                found,
                to,
            });
        }
    }
    references
}
