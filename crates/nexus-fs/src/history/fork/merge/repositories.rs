//! Keeps a merge from combining one side's `git gc` with the other side's commits.
//!
//! Git has two places for a reference, and prunes the objects that no reference needs. A merge of the files
//! could therefore override a branch, or leave it without its objects, although no file has a conflict.
//! In the reftable format, every change of a reference repacks. In the fork of a run, a reference that both sides
//! have moved makes the whole repository a conflict too, because keeping a run never overwrites a commit.
//! So does the removal of a git directory in which the target has worked, which would leave only the changed files.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_api::MergeStrategy;
use nexus_api::path::below;
use nexus_kernel::{Result, Revision};

use super::change::Planner;
use super::places::{DirectoryRef, name_in_fork, path_in_target};
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::path;
use crate::records::kind_code;
use crate::resolve::resolve;
use crate::types::FileKind;
use crate::view::View;

const PACKED: &str = "packed-refs";
/// The file that names the tables of a repository in the reftable format.
const TABLES: &str = "reftable/tables.list";
/// The number of names read from a directory at a time.
const PAGE: usize = 1_000;

impl Planner<'_, '_> {
    /// Takes out the changes in each git directory that the fork has removed or replaced while the target used
    /// it. `all` also has the silent changes. Returns the paths in the target, each with the inode of a change.
    pub(super) async fn take_removed_repositories(
        &self,
        all: &[TreeChange],
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<(String, u64)>> {
        let mut conflicts = Vec::new();
        for change in all {
            let Some((git, base, ino)) = self.lost_directory(change).await? else {
                continue;
            };
            let Some(target) = Box::pin(self.used_repository(base, ino)).await? else {
                continue;
            };
            let is_inside = |it: &TreeChange| {
                let mut paths = it.old_path.iter().chain([&it.path]);
                paths.any(|one| path::is_within(one, git))
            };
            let is_removal = |it: &TreeChange| it.kind == TreeChangeKind::Removed && is_inside(it);
            if changes.iter().any(is_removal) {
                changes.retain(|it| !is_inside(it));
                conflicts.push((target, change.stat().ino.0));
            }
        }
        Ok(conflicts)
    }

    /// Returns the path, base and inode of the directory that a change removes, replaces or leaves without `HEAD`.
    async fn lost_directory<'c>(
        &self,
        change: &'c TreeChange,
    ) -> Result<Option<(&'c str, Revision, u64)>> {
        let Some(old) = &change.old else {
            return Ok(None);
        };
        let (ino, base) = (old.ino.0, self.sides.history.base_of(old.ino.0));
        if old.is_dir() {
            let stays = change.new.as_ref().is_some_and(|new| new.ino == old.ino);
            return Ok((!stays).then_some((change.path.as_str(), base, ino)));
        }
        let (Some(git), None) = (change.path.strip_suffix("/HEAD"), &change.new) else {
            return Ok(None);
        };
        let name = name_in_fork(self.sides, &self.sides.at(base), &change.path, ino).await?;
        Ok(name.map(|(parent, _)| (git, base, parent)))
    }

    /// Returns the path in the target of a git directory of the base, if the target has changed its references.
    /// A changed index or configuration counts too, unless the fork is to win.
    async fn used_repository(&self, base: Revision, ino: u64) -> Result<Option<String>> {
        let (base, target) = (self.sides.at(base), self.tx.view());
        if base.dentry(ino, "HEAD").await?.is_none()
            || subdirectory(base, ino, "objects").await?.is_none()
        {
            return Ok(None);
        }
        let Some(ours) = self.sides.counterpart(ino).await? else {
            return Ok(None);
        };
        let Some(path) = path_in_target(self.tx, self.sides, ours).await? else {
            return Ok(None);
        };
        if target.dentry(ours, "HEAD").await?.is_none() {
            return Ok(None);
        }
        let mut is_used = references(base, ino).await? != references(target, ours).await?;
        if self.strategy_at(&path) != MergeStrategy::Theirs {
            for name in ["index", "config"] {
                is_used |= etag(base, ino, name).await? != etag(target, ours, name).await?;
            }
        }
        Ok(is_used.then_some(path))
    }

    /// Finds each git directory that one side has repacked while the other changed a reference. There, the
    /// target keeps its references and objects, and gains the fork's new objects. Returns the paths of the
    /// conflicts in the target, each with its inode in the fork.
    pub(super) async fn take_repacked_repositories(
        &mut self,
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<(String, u64)>> {
        let mut conflicts = Vec::new();
        for git in candidates(changes, &self.sides.fork_path) {
            let found = Box::pin(self.find_repacked(&git, changes)).await?;
            let Some((target, ino)) = found else { continue };
            conflicts.push((target.clone(), ino));
            changes.retain(|change| {
                let Some(name) = below(&change.path, &git) else {
                    return true;
                };
                if is_reference(name) && !change.stat().is_dir() {
                    conflicts.push((path::join(&target, name), change.stat().ino.0));
                }
                !is_left_to_target(name, change)
            });
            self.object_stores
                .push(self.path_by_name(&path::join(&git, "objects")));
        }
        Ok(conflicts)
    }

    /// Returns whether a new entry is added even if the target's `git gc` has removed its directory.
    pub(super) fn is_needed_object(&self, target: &str) -> bool {
        let mut stores = self.object_stores.iter();
        stores.any(|store| path::is_within(target, store))
    }

    /// Returns the path in the target and the inode in the fork, if `git` is such a directory.
    async fn find_repacked(
        &mut self,
        git: &str,
        changes: &[TreeChange],
    ) -> Result<Option<(String, u64)>> {
        let (sides, mut since, mut fork_prunes) = (self.sides, self.sides.history.base, false);
        for change in changes {
            if let Some(name) = below(&change.path, git) {
                let state = change.old.as_ref().unwrap_or_else(|| change.stat());
                since = since.max(sides.history.base_of(state.ino.0));
                fork_prunes |= change.kind == TreeChangeKind::Removed && is_object(name);
            }
        }
        let (base, fork, target) = (sides.at(since), sides.theirs(), self.tx.view());
        let Ok(git) = path::normalize(git) else {
            return Ok(None);
        };
        let Ok(entry) = Box::pin(resolve(&fork, git, false)).await?.found() else {
            return Ok(None);
        };
        let ino = entry.ino;
        if entry.kind != kind_code(FileKind::Directory)
            || fork.dentry(ino, "HEAD").await?.is_none()
            || !sides.contains(since, ino).await?
        {
            return Ok(None);
        }
        let Some(directory) = self.places.directory(self.tx, sides, ino).await? else {
            return Ok(None);
        };
        let DirectoryRef::There(ours) = directory.is else {
            return Ok(None);
        };
        let (Some(old_store), Some(store)) = (
            subdirectory(base, ino, "objects").await?,
            subdirectory(target, ours, "objects").await?,
        ) else {
            return Ok(None);
        };
        let before = references(base, ino).await?;
        let in_fork = references(fork, ino).await?;
        let in_target = references(target, ours).await?;
        if in_fork == in_target {
            return Ok(None);
        }
        let differs = |name: &str| in_fork.get(name) != before.get(name);
        let fork_repacks = fork_prunes || differs(PACKED) || differs(TABLES);
        let has_diverged = |name: &String| {
            let ours = in_target.get(name);
            differs(name) && ours != before.get(name) && ours != in_fork.get(name)
        };
        // The acceptance of a proposal keeps the losing commit on a branch of its own.
        let is_run = sides.part.record.is_run_fork() && !sides.part.record.is_proposal();
        let is_contested = is_run && in_fork.keys().chain(before.keys()).any(has_diverged)
            || fork_repacks && in_target != before
            || in_fork != before
                && (in_target.get(PACKED) != before.get(PACKED)
                    || lacks_objects((base, old_store), (target, store)).await?);
        Ok(is_contested.then_some((directory.path, ino)))
    }
}

/// Returns the directories of a fork that, judging by the changed names, may be git directories.
fn candidates(changes: &[TreeChange], fork: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for change in changes {
        for (at, _) in change.path.match_indices('/') {
            let (git, name) = (&change.path[..at], &change.path[at + 1..]);
            if (is_reference(name) || is_object(name)) && path::is_within(git, fork) {
                found.insert(git.to_owned());
            }
        }
    }
    found
}

fn is_reference(name: &str) -> bool {
    matches!(name, "HEAD" | PACKED) || name.starts_with("refs/") || name.starts_with("reftable/")
}

/// Returns whether a name in a git directory is that of a pack or a loose object. Temporary files are neither.
fn is_object(name: &str) -> bool {
    let rest = name.strip_prefix("objects/");
    match rest.and_then(|rest| rest.split_once('/')) {
        Some(("pack", file)) => file.starts_with("pack-") && file.ends_with(".pack"),
        Some((_, file)) => {
            matches!(file.len(), 38 | 62) && file.bytes().all(|it| it.is_ascii_hexdigit())
        }
        None => false,
    }
}

/// Returns whether a change concerns the references, removes objects, or describes either of them.
fn is_left_to_target(name: &str, change: &TreeChange) -> bool {
    is_reference(name)
        || name == "index"
        || name.starts_with("logs/")
        || name.starts_with("objects/") && change.kind == TreeChangeKind::Removed
        || name.starts_with("objects/info/") && !name.ends_with("alternates")
        || name.starts_with("objects/pack/multi-pack-index")
}

async fn subdirectory(view: View<'_>, parent: u64, name: &str) -> Result<Option<u64>> {
    let entry = view.dentry(parent, name).await?.map(|it| it.0);
    let directory = entry.filter(|it| it.kind == kind_code(FileKind::Directory));
    Ok(directory.map(|it| it.ino))
}

async fn etag(view: View<'_>, parent: u64, name: &str) -> Result<Option<Bytes>> {
    let Some((entry, _)) = view.dentry(parent, name).await? else {
        return Ok(None);
    };
    let inode = view.inode(entry.ino).await?;
    Ok(inode.map(|it| it.record.etag.clone()))
}

/// Returns the inode of each name in a directory, and whether it is a directory.
async fn names(view: View<'_>, directory: u64) -> Result<BTreeMap<String, (u64, bool)>> {
    let (mut pages, mut found) = (view.child_pages(directory, PAGE), BTreeMap::new());
    while let Some(children) = pages.next_page().await? {
        for child in children {
            let is_directory = child.dentry.kind == kind_code(FileKind::Directory);
            found.insert(child.name, (child.dentry.ino, is_directory));
        }
    }
    Ok(found)
}

/// Returns the etag of each file of references in a git directory.
async fn references(view: View<'_>, git: u64) -> Result<BTreeMap<String, Bytes>> {
    let (mut found, mut work) = (BTreeMap::new(), vec![(String::new(), git)]);
    while let Some((prefix, directory)) = work.pop() {
        for (name, (ino, is_directory)) in names(view, directory).await? {
            let name = format!("{prefix}{name}");
            if is_directory && (name == "refs" || name == "reftable" || is_reference(&name)) {
                work.push((format!("{name}/"), ino));
            } else if is_reference(&name)
                && !name.ends_with(".lock")
                && let Some(inode) = view.inode(ino).await?
            {
                found.insert(name, inode.record.etag.clone());
            }
        }
    }
    Ok(found)
}

/// Returns whether the second object store lacks a pack or a loose object of the first.
async fn lacks_objects(old: (View<'_>, u64), new: (View<'_>, u64)) -> Result<bool> {
    let directories = names(new.0, new.1).await?;
    for (directory, (ino, is_directory)) in names(old.0, old.1).await? {
        if !is_directory {
            continue;
        }
        let present = match directories.get(&directory).copied() {
            Some((ours, true)) => names(new.0, ours).await?,
            _ => BTreeMap::new(),
        };
        for file in names(old.0, ino).await?.into_keys() {
            if !present.contains_key(&file) && is_object(&format!("objects/{directory}/{file}")) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
