//! Merges the restoration of git repositories with what git has done in them since the run.
//!
//! A file that has not changed since is restored like any other, which needs no git and also repairs a repository.
//! Otherwise references are merged by their values, wherever git stores them now, and an index as in any keep.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;

use super::plan::PendingChange;
use super::references::Reference;
use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::files::real;
use crate::git;
use crate::git::layout::Repository;
use crate::git::references::{PACKED, Packed, has_checkout, name_in, without};
use crate::paths::{parent, subtree};
use crate::run::Run;
use crate::stage::Change;

const MOVED: &str = "it was also moved outside the run";
const IN_REFTABLE: &str = "the branches and tags are in the reftable format, and git has rewritten them outside the run; \
     not even --force restores them, so leave the repository as it is and move them with git";
/// The file that names the tables of a repository in the reftable format.
const TABLES: &str = "reftable/tables.list";
/// What git rewrites in passing. These files hold no work, so they stay as they are if they have changed since.
const INCIDENTAL: [&str; 9] = [
    "logs",
    "AUTO_MERGE",
    "COMMIT_EDITMSG",
    "FETCH_HEAD",
    "ORIG_HEAD",
    "gc.log",
    "objects/info/commit-graph",
    "objects/info/packs",
    "objects/pack/multi-pack-index",
];
/// This log is the list of stashes.
const STASHES: &str = "logs/refs/stash";

pub(super) type Pending = BTreeMap<PathBuf, PendingChange>;

struct Merge<'a> {
    run: &'a Run,
    /// The git directory, which may be a submodule's, and its real state.
    top: &'a Path,
    directory: FileState,
    pending: &'a mut Pending,
    conflicts: &'a mut Vec<(PathBuf, String)>,
}

impl Run {
    /// Adapts the pending changes of a restoration to the real repositories, and returns the conflicts.
    pub(super) fn merge_later_git_use(
        &self,
        pending: &mut Pending,
        references: &[Reference],
    ) -> Result<Vec<(PathBuf, String)>> {
        let mut tops = BTreeSet::<PathBuf>::new();
        for path in pending.keys() {
            tops.extend(git::repository_of(path).map(Path::to_owned));
        }
        tops.extend(references.iter().map(|it| it.repository.clone()));
        let mut conflicts = Vec::new();
        for top in &tops {
            let comes_or_goes = pending.get(top).is_some_and(|it| {
                !is_directory(it.change.from.as_ref()) || !is_directory(it.change.to.as_ref())
            });
            let found = real::thing(top).could_not("inspect a directory", top)?;
            let Some(directory) = found.filter(|it| it.is_directory() && !comes_or_goes) else {
                continue;
            };
            let mut merge = Merge {
                run: self,
                top,
                directory,
                pending: &mut *pending,
                conflicts: &mut conflicts,
            };
            merge
                .all(references)
                .could_not("merge a git repository", top)?;
        }
        Ok(conflicts)
    }
}

impl Merge<'_> {
    fn all(&mut self, references: &[Reference]) -> io::Result<()> {
        let (mut names, mut indexes) = (BTreeSet::<String>::new(), Vec::new());
        for Change { path, .. } in self.changes().into_iter().filter(Change::is_of_file) {
            if git::repository_of(&path) != Some(self.top) {
                continue;
            }
            if path.ends_with(TABLES) {
                self.tables(&path)?;
                continue;
            }
            let inside = path.strip_prefix(self.top).unwrap_or(&path);
            let is_incidental =
                !inside.starts_with(STASHES) && INCIDENTAL.iter().any(|it| inside.starts_with(it));
            let name = name_in(self.top, &path).map(str::to_owned);
            if !is_incidental && name.is_none() {
                indexes.extend(git::is_index(&path).then_some(path));
            } else if self.has_changed(&path)? {
                self.pending.remove(&path);
            }
            names.extend(name.filter(|it| it != PACKED));
        }
        self.references(names, references)?;
        indexes.iter().try_for_each(|index| self.index(index))
    }

    fn changes(&self) -> Vec<Change> {
        let below = subtree(&*self.pending, self.top);
        below.map(|(_, wish)| wish.change.clone()).collect()
    }

    /// Returns whether the real file has changed since the run. One with an objection is a conflict in any case.
    fn has_changed(&self, path: &Path) -> io::Result<bool> {
        let Some(wish) = self.pending.get(path).filter(|it| it.objection.is_none()) else {
            return Ok(false);
        };
        let (found, from) = (real::thing(path)?, wish.change.from.as_ref());
        Ok(!self.run.contents.are_same(path, found.as_ref(), from)?)
    }

    /// Returns the bytes that a file will have.
    fn planned(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match self.pending.get(path) {
            Some(wish) => self.run.contents.read(path, wish.change.to.as_ref()),
            None => self.run.contents.read_real(path),
        }
    }

    /// Plans to give a file these bytes, or to remove it.
    fn write(&mut self, path: PathBuf, bytes: Option<Vec<u8>>) -> io::Result<()> {
        let content = bytes.map(|it| self.run.contents.create_with(it));
        let to = content.transpose()?.map(|content| FileState {
            mode: self.directory.mode & 0o666,
            ..self.directory.with(Body::Staged(content))
        });
        for above in parent(&path).ancestors().filter(|_| to.is_some()) {
            let goes = |it: &PendingChange| it.change.reversed().creates_directory();
            if self.pending.get(above).is_some_and(goes) {
                self.pending.remove(above);
            }
        }
        let wish = PendingChange {
            objection: self.pending.get(&path).and_then(|it| it.objection),
            change: Change {
                path: path.clone(),
                from: real::thing(&path)?,
                to,
            },
        };
        self.pending.insert(path, wish);
        Ok(())
    }

    fn refuse(&mut self, path: PathBuf, reason: String) {
        self.pending.remove(&path);
        self.conflicts.push((path, reason));
    }

    /// Refuses to restore a list of tables that has changed since, or that would name a missing table.
    fn tables(&mut self, list: &Path) -> io::Result<()> {
        let (contents, directory) = (&self.run.contents, parent(list));
        let Some(Change { from, to, .. }) = self.pending.get(list).map(|it| &it.change) else {
            return Ok(());
        };
        let found = real::thing(list)?;
        let is_known = contents.are_same(list, found.as_ref(), from.as_ref())?
            || contents.are_same(list, found.as_ref(), to.as_ref())?;
        let names = self.planned(list)?.unwrap_or_default();
        let is_complete = String::from_utf8_lossy(&names).lines().all(|name| {
            let table = directory.join(name);
            let planned = self.pending.get(&table);
            planned.map_or_else(|| table.exists(), |it| it.change.to.is_some())
        });
        if !is_known || !is_complete {
            // A forced drop adopts the files that have conflicts, so this one is the directory's.
            self.pending.retain(|path, _| !path.starts_with(directory));
            self.refuse(directory.to_owned(), IN_REFTABLE.to_owned());
        }
        Ok(())
    }

    /// Gives each reference that the run has moved its merged value, and leaves every other its real one. `names` are
    /// those whose loose files the run has changed.
    fn references(&mut self, mut names: BTreeSet<String>, all: &[Reference]) -> io::Result<()> {
        let (contents, packed) = (&self.run.contents, self.top.join(PACKED));
        let moved = all.iter().filter(|it| it.repository == self.top);
        let moved: BTreeMap<&str, &Reference> = moved.map(|it| (it.name.as_str(), it)).collect();
        names.extend(moved.keys().copied().map(str::to_owned));
        if names.is_empty() && !self.pending.contains_key(&packed) {
            return Ok(());
        }
        let old = Packed::parse(contents.read_real(&packed)?.as_deref());
        let bytes = self.planned(&packed)?;
        let new = Packed::parse(bytes.as_deref());
        names.extend(old.differences(&new));
        let mut unpacked = BTreeSet::<String>::new();
        for name in names {
            let (path, reference) = (self.top.join(&name), moved.get(name.as_str()).copied());
            if let Some(reason) = reference.and_then(|it| self.objection(it)) {
                self.refuse(path, reason);
                continue;
            }
            let wanted = match reference {
                Some(reference) => reference.merged(),
                None => old.value(&name, contents.read_real(&path)?.as_deref()),
            };
            if new.value(&name, self.planned(&path)?.as_deref()) == wanted {
                continue;
            }
            if wanted.is_none() && new.value(&name, None).is_some() {
                unpacked.insert(name);
            }
            self.write(path, wanted.map(|it| format!("{it}\n").into_bytes()))?;
        }
        match unpacked.is_empty() {
            true => Ok(()),
            false => self.write(packed, bytes.map(|it| without(&it, &unpacked))),
        }
    }

    fn objection(&self, reference: &Reference) -> Option<String> {
        // If the log of a `HEAD` is restored, the user has not switched to the branch since.
        let stays = |head: &Path| {
            let log = parent(head).join("logs/HEAD");
            !self.pending.contains_key(head) && !self.pending.contains_key(&log)
        };
        let goes = reference.found.is_some() && reference.merged().is_none();
        if reference.has_conflict() {
            Some(MOVED.to_owned())
        } else if goes && has_checkout(self.top, Path::new(&reference.name), stays) {
            Some(super::CHECKED_OUT.to_owned())
        } else {
            None
        }
    }

    /// Merges an index, also that of a linked worktree.
    fn index(&mut self, path: &Path) -> io::Result<()> {
        let (directory, found) = (parent(path), real::thing(path)?);
        let to = self.pending.get(path).and_then(|it| it.change.to.as_ref());
        if !self.has_changed(path)? || self.run.contents.are_same(path, found.as_ref(), to)? {
            return Ok(());
        }
        let Some(repository) = Repository::at(directory).map(|it| it.directory) else {
            return Ok(());
        };
        let Ok(git_dir) = directory.strip_prefix(&repository) else {
            return Ok(());
        };
        match self.run.merge_index(&repository, git_dir, &self.changes()) {
            Ok(merged) => {
                // The merged index may still need the shared part of a split one.
                let is_shared = |it: &Path| it.file_stem().is_some_and(|it| it == "sharedindex");
                let is_merged = |it: &Path| it == path || parent(it) == directory && is_shared(it);
                self.pending.retain(|it, _| !is_merged(it));
                for change in merged {
                    self.pending.insert(change.path.clone(), change.into());
                }
            }
            Err(error) => self.refuse(path.to_owned(), error.to_string()),
        }
        Ok(())
    }
}
