//! [`Reference`]: a branch or tag that restoring a run in place would move, and what to tell the user about it.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use nexus_kernel::Result;

use super::plan::PendingChange;
use crate::failure::Context;
use crate::git::references::{PACKED, Packed, name_in};
use crate::paths::{parent, quoted};
use crate::run::Run;
use crate::stage::{Change, Entry, Set};

const PACKED_SINCE: &str =
    "`git gc` or `git pack-refs` has since moved it to packed-refs; move or delete it with git";

/// A reference with its value before a restoration, in the real repository, and after the restoration.
pub(super) struct Reference {
    pub(super) repository: PathBuf,
    pub(super) name: String,
    from: Option<String>,
    pub(super) found: Option<String>,
    to: Option<String>,
    /// Whether `from` may include the user's work.
    is_stale: bool,
}

impl Reference {
    /// Returns whether the user has moved it too. One that the user has deleted stays deleted.
    pub(super) fn has_conflict(&self) -> bool {
        self.found != self.to && self.found.is_some() && (self.is_stale || self.found != self.from)
    }

    /// Returns the value that it gets if there is no conflict.
    pub(super) fn merged(&self) -> Option<String> {
        match self.found == self.from {
            true => self.to.clone(),
            false => self.found.clone(),
        }
    }

    /// Returns the command that gives it a value.
    fn command(&self, value: Option<&str>) -> String {
        let git = format!("git -C {}", quoted(&self.repository.to_string_lossy()));
        let name = quoted(&self.name);
        let Some(value) = value else {
            return format!("{git} update-ref --no-deref -d {name}");
        };
        match value.strip_prefix("ref: ") {
            Some(target) => format!("{git} symbolic-ref {name} {}", quoted(target)),
            None => format!("{git} update-ref {name} {}", quoted(value)),
        }
    }

    /// Describes a change that was not made, and how to make it.
    pub(super) fn left(&self) -> Option<String> {
        (self.found != self.to).then(|| {
            let (name, command) = (&self.name, self.command(self.to.as_deref()));
            let found = self.found.as_deref().unwrap_or("absent");
            format!(
                "{name} stays {found}; to restore it, run `{command}`, and then `git reset` if it is checked out"
            )
        })
    }

    /// Describes a later change by the user that `--force` overwrites.
    pub(super) fn lost(&self, verb: &str) -> Option<String> {
        self.has_conflict().then(|| {
            let (name, command) = (&self.name, self.command(self.found.as_deref()));
            format!("--force {verb} your change to {name}; `{command}` brings it back")
        })
    }
}

impl Run {
    /// Returns the references that updates of the stage move. With `is_approved`, none counts as stale.
    pub(super) fn references(&self, sets: &[Set], is_approved: bool) -> Result<Vec<Reference>> {
        let (mut all, none) = (Vec::new(), Entry::default());
        let read = |path: PathBuf| {
            let bytes = self.contents.read_real(&path);
            bytes.could_not("read a git repository", &path)
        };
        for Set(top, then) in sets {
            let now = self.state.stage.get(top).unwrap_or(&none);
            let then = then.as_ref().unwrap_or(&none);
            if now.moves == then.moves {
                continue;
            }
            let packed = Packed::parse(read(top.join(PACKED))?.as_deref());
            let names: BTreeSet<&String> = now.moves.keys().chain(then.moves.keys()).collect();
            for name in names {
                let (from, to) = (value(name, now, then), value(name, then, now));
                if from != to {
                    all.push(Reference {
                        repository: top.clone(),
                        name: name.clone(),
                        found: packed.value(name, read(top.join(name))?.as_deref()),
                        from,
                        to,
                        is_stale: !is_approved && now.stale && !then.stale,
                    });
                }
            }
        }
        Ok(all)
    }

    /// Returns a conflict for each loose reference that would be removed, but that git has packed since. Its file is
    /// gone, so it would count as restored while it still has the run's value.
    pub(super) fn packed_since<'a>(
        &self,
        pending: impl Iterator<Item = &'a PendingChange>,
    ) -> Result<Vec<(PathBuf, String)>> {
        let mut conflicts = Vec::new();
        for PendingChange { change, .. } in pending {
            let is_packed = self.is_packed(change);
            if is_packed.could_not("read a git repository", &change.path)? {
                conflicts.push((change.path.clone(), PACKED_SINCE.to_owned()));
            }
        }
        Ok(conflicts)
    }

    fn is_packed(&self, Change { path, from, to }: &Change) -> io::Result<bool> {
        let tops = path.ancestors().filter(|it| it.ends_with("refs"));
        for top in tops.map(parent).filter(|_| to.is_none()) {
            let Some(name) = name_in(top, path).filter(|_| !path.exists()) else {
                continue;
            };
            let packed = Packed::parse(self.contents.read_real(&top.join(PACKED))?.as_deref());
            if let Some(value) = packed.value(name, None)
                && let Some(loose) = self.contents.read(path, from.as_ref())?
                && loose.trim_ascii_end() == value.as_bytes()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the value of a reference under one entry of its repository. If only the other has moved it, that knows.
fn value(name: &str, one: &Entry, other: &Entry) -> Option<String> {
    match one.moves.get(name) {
        Some(moved) => moved.now.clone(),
        None => other.moves.get(name)?.before.clone(),
    }
}
