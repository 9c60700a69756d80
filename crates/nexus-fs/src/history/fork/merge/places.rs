//! Maps the directories and names of a fork to their locations in the target of a merge.

use std::collections::HashMap;

use nexus_kernel::Result;

use super::sides::Sides;
use crate::path;
use crate::records::{DentryRecord, kind_of};
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::View;

/// A directory of the target, as it is before the merge.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub path: String,
    pub is: DirectoryRef,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirectoryRef {
    There(u64),
    /// The merge creates the directory from this inode of the fork.
    New(u64),
}

/// A name in a directory of the target, and its current entry, if any.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub directory: Directory,
    pub name: String,
    pub found: Option<DentryRecord>,
}

impl Location {
    /// Returns the path as it is before the merge.
    pub(super) fn path(&self) -> String {
        path::join(&self.directory.path, &self.name)
    }

    /// Returns the path of the entry that has this name before the merge, if there is one. A name in
    /// a new directory has none, even if a directory that moves away has an entry at the same path.
    pub(super) fn occupant(&self) -> Option<String> {
        self.found.map(|_| self.path())
    }
}

/// The names that a merge assigns. Two of them may have the same path, if one is in a directory
/// that moves away and the other is in the new directory that takes its place. Each path
/// maps to the directories in which it is taken, where `None` stands for any directory.
#[derive(Clone, Default)]
pub(super) struct TakenNames(HashMap<String, Vec<Option<DirectoryRef>>>);

impl TakenNames {
    /// Takes a name in a directory. Returns `false` if it was taken already.
    pub(super) fn take(&mut self, at: &Location) -> bool {
        let directories = self.0.entry(at.path()).or_default();
        let directory = Some(at.directory.is);
        let is_free = !directories.contains(&directory) && !directories.contains(&None);
        directories.push(directory);
        is_free
    }

    /// Takes a path, in whichever directory it leads to.
    pub(super) fn take_path(&mut self, path: String) {
        self.0.entry(path).or_default().push(None);
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }
}

/// A cache of the target's directories, keyed by their inode numbers in the fork.
#[derive(Default)]
pub(super) struct TargetDirectories {
    known: HashMap<u64, Option<Directory>>,
    /// For each new directory, the path of its nearest ancestor that exists before the merge.
    ancestors: HashMap<u64, String>,
}

impl TargetDirectories {
    /// Records a directory that will be created.
    pub(super) fn made(&mut self, ino: u64, at: &Location) {
        let (path, is) = (at.path(), DirectoryRef::New(ino));
        self.known.insert(ino, Some(Directory { path, is }));
        self.ancestors
            .insert(ino, self.existing_above(at).to_owned());
    }

    pub(super) fn is_made(&self, ino: u64) -> bool {
        self.ancestors.contains_key(&ino)
    }

    /// Records that a new directory of the fork gets no place in the target.
    pub(super) fn left_out(&mut self, ino: u64) {
        self.known.insert(ino, None);
    }

    /// Returns the path of the nearest directory above a name that exists before the merge.
    pub(super) fn existing_above<'a>(&'a self, at: &'a Location) -> &'a str {
        match at.directory.is {
            DirectoryRef::There(_) => &at.directory.path,
            DirectoryRef::New(ino) => &self.ancestors[&ino],
        }
    }

    /// Returns the target's directory for a directory of the fork: its counterpart, wherever that
    /// is now, or else the directory that now has its name.
    pub(super) async fn directory(
        &mut self,
        tx: &mut Tx<'_>,
        sides: &Sides<'_>,
        ino: u64,
    ) -> Result<Option<Directory>> {
        // Walk up to a known directory, then back down.
        let mut above = Vec::new();
        let mut here = ino;
        let mut found = loop {
            if let Some(known) = self.known.get(&here) {
                break known.clone();
            }
            let base = sides.base_with(here).await?;
            if base.is_some()
                && let Some(counterpart) = sides.counterpart(here).await?
                // A partial merge that kept the target's file in a conflict records that as the counterpart.
                && let Some(inode) = tx.view().inode(counterpart).await?
                && inode.record.is_dir()
                && let Some(path) = path_in_target(tx, sides, counterpart).await?
            {
                let is = DirectoryRef::There(counterpart);
                let found = Some(Directory { path, is });
                self.known.insert(here, found.clone());
                break found;
            }
            let fork = sides.at(base.unwrap_or(sides.merged));
            let Some(inode) = fork.inode(here).await?.filter(|_| here != sides.root()) else {
                break None;
            };
            above.push((here, inode.record.name.clone()));
            here = inode.record.parent;
        };
        while let Some((ino, name)) = above.pop() {
            found = match found {
                Some(parent) => by_name(tx, &parent, &name).await?,
                None => None,
            };
            self.known.insert(ino, found.clone());
        }
        Ok(found)
    }

    /// Returns the location in the target for a name in a directory of the fork, or `None` if the
    /// target has no such directory.
    pub(super) async fn spot(
        &mut self,
        tx: &mut Tx<'_>,
        sides: &Sides<'_>,
        (parent, name): (u64, &str),
    ) -> Result<Option<Location>> {
        let Some(parent) = self.directory(tx, sides, parent).await? else {
            return Ok(None);
        };
        let found = match parent.is {
            DirectoryRef::There(ino) => tx.name(ino, name).await?,
            DirectoryRef::New(_) => None,
        };
        Ok(Some(Location {
            directory: parent,
            name: name.to_owned(),
            found,
        }))
    }
}

/// Returns the current path of an inode, if it is inside the target.
pub(super) async fn path_in_target(
    tx: &Tx<'_>,
    sides: &Sides<'_>,
    ino: u64,
) -> Result<Option<String>> {
    let found = tx.view().path_within(ino, sides.target.ino).await?;
    Ok(found.map(|(path, _)| path))
}

async fn by_name(tx: &mut Tx<'_>, parent: &Directory, name: &str) -> Result<Option<Directory>> {
    let DirectoryRef::There(ino) = parent.is else {
        return Ok(None);
    };
    let found = tx.name(ino, name).await?;
    let directory = found.filter(|found| kind_of(found.kind).ok() == Some(FileKind::Directory));
    Ok(directory.map(|found| Directory {
        path: path::join(&parent.path, name),
        is: DirectoryRef::There(found.ino),
    }))
}

/// Returns the parent and name of a file in one state of the fork. Uses `path`, which starts with
/// the fork's current path, if it leads to the file. Otherwise uses the name recorded in the inode.
pub(super) async fn name_in_fork(
    sides: &Sides<'_>,
    view: &View<'_>,
    path: &str,
    ino: u64,
) -> Result<Option<(u64, String)>> {
    let below = path.strip_prefix(&*sides.fork_path).unwrap_or_default();
    let (directory, last) = path::split(below).unzip();
    let mut parent = Some(sides.root());
    for name in path::names(directory.unwrap_or_default()) {
        parent = match parent {
            Some(parent) => view.dentry(parent, name).await?.map(|(found, _)| found.ino),
            None => None,
        };
    }
    if let (Some(parent), Some(name)) = (parent, last) {
        let found = view.dentry(parent, name).await?;
        if found.is_some_and(|(found, _)| found.ino == ino) {
            return Ok(Some((parent, name.to_owned())));
        }
    }
    let inode = view.inode(ino).await?;
    Ok(inode.map(|inode| (inode.record.parent, inode.record.name.clone())))
}
