//! Resolves the paths of files and directories, either as they are now or as they would be after an
//! undo plan.

use std::collections::{BTreeMap, HashMap};

use nexus_kernel::{Result, Revision};

use super::plan::Plan;
use crate::history::identity::Name;
use crate::keys;
use crate::path;
use crate::records::{DentryRecord, kind_of, unreadable};
use crate::types::{FileKind, Ino};
use crate::view::View;

/// The maximum number of a file's names that are examined.
const NAMES: usize = 1_000;

/// A path and the inodes along it.
pub(super) type Found = (String, Vec<u64>);

#[derive(Clone, Debug, PartialEq)]
pub(super) enum DirectoryLocation {
    InTree(Found),
    /// The directory, or one of its ancestors, has no name in the tree.
    Gone,
    /// The directory would be its own ancestor. Holds the revision of the newest name in the cycle.
    Circle(Revision),
}

impl DirectoryLocation {
    pub(super) fn found(&self) -> Option<&Found> {
        match self {
            Self::InTree(found) => Some(found),
            _ => None,
        }
    }
}

/// Resolves the paths of directories and caches the results.
pub(super) struct DirectoryPaths<'p> {
    view: View<'p>,
    /// The plan to assume, or `None` for the current state.
    plan: Option<&'p Plan>,
    homes: BTreeMap<u64, Name>,
    known: HashMap<u64, DirectoryLocation>,
}

impl<'p> DirectoryPaths<'p> {
    pub(super) fn now(view: View<'p>) -> Self {
        Self {
            view,
            plan: None,
            homes: BTreeMap::new(),
            known: HashMap::new(),
        }
    }

    pub(super) fn after(view: View<'p>, plan: &'p Plan) -> Self {
        let homes = plan.names.iter().filter_map(|(name, dentry)| {
            let dentry = dentry.filter(is_dir)?;
            Some((dentry.ino, name.clone()))
        });
        Self {
            view,
            homes: homes.collect(),
            plan: Some(plan),
            known: HashMap::new(),
        }
    }

    pub(super) async fn directory(&mut self, ino: u64) -> Result<DirectoryLocation> {
        let stores = self.view.tree.external();
        if stores.is_some_and(|stores| !stores.holds(ino)) && !self.known.contains_key(&ino) {
            // Resolving the path also records whether the directory is in an attached store.
            self.view.path_of(ino).await?;
        }
        let (mut here, mut newest) = (ino, Revision::ZERO);
        let mut way: Vec<(u64, String)> = Vec::new();
        let end = loop {
            if here == Ino::ROOT.0 {
                break DirectoryLocation::InTree(("/".to_owned(), vec![here]));
            }
            if let Some(known) = self.known.get(&here) {
                break known.clone();
            }
            if way.iter().any(|(ino, _)| *ino == here) {
                break DirectoryLocation::Circle(newest);
            }
            let Some(((parent, name), since)) = self.home(here).await? else {
                break DirectoryLocation::Gone;
            };
            newest = newest.max(since);
            way.push((here, name));
            here = parent;
        };
        Ok(self.remember(way, end))
    }

    fn remember(&mut self, way: Vec<(u64, String)>, end: DirectoryLocation) -> DirectoryLocation {
        let mut here = end;
        for (ino, name) in way.into_iter().rev() {
            if let DirectoryLocation::InTree((path, chain)) = &mut here {
                *path = path::join(path, &name);
                chain.push(ino);
            }
            self.known.insert(ino, here.clone());
        }
        here
    }

    /// Returns the name of a directory, and the revision at which it got that name.
    async fn home(&self, ino: u64) -> Result<Option<(Name, Revision)>> {
        if let Some(home) = self.homes.get(&ino) {
            return Ok(Some((home.clone(), Revision::ZERO)));
        }
        let Some(inode) = self.view.inode(ino).await? else {
            return Ok(None);
        };
        let name = (inode.record.parent, inode.record.name.clone());
        if self.plan.is_some_and(|plan| plan.names.contains_key(&name)) {
            return Ok(None);
        }
        let dentry = self.view.dentry(name.0, &name.1).await?;
        let dentry = dentry.filter(|(dentry, _)| dentry.ino == ino);
        Ok(dentry.map(|(_, since)| (name, since)))
    }

    /// Returns the path that a name has, or would have.
    pub(super) async fn name(&mut self, (parent, name): &Name, ino: u64) -> Result<Option<Found>> {
        let directory = self.directory(*parent).await?;
        Ok(directory.found().map(|(path, chain)| {
            let mut chain = chain.clone();
            chain.push(ino);
            (path::join(path, name), chain)
        }))
    }

    /// Returns the path that a file or directory has, or would have.
    pub(super) async fn file(&mut self, ino: u64) -> Result<Option<Found>> {
        let moves = self.plan.and_then(|plan| plan.moves.get(&ino));
        if let Some(name) = moves.and_then(|moves| moves.gained.first()) {
            let name = name.clone();
            return self.name(&name, ino).await;
        }
        Ok(self.kept_paths(ino, 1).await?.pop())
    }

    /// Returns the paths that a file or directory has and keeps, up to [`NAMES`] of them.
    pub(super) async fn all_paths(&mut self, ino: u64) -> Result<Vec<Found>> {
        self.kept_paths(ino, NAMES).await
    }

    async fn kept_paths(&mut self, ino: u64, limit: usize) -> Result<Vec<Found>> {
        let Some(inode) = self.view.inode(ino).await? else {
            return Ok(Vec::new());
        };
        if inode.record.is_dir() {
            return Ok(Vec::from_iter(self.directory(ino).await?.found().cloned()));
        }
        let moves = self.plan.and_then(|plan| plan.moves.get(&ino));
        let lost: Vec<Name> = moves.map_or_else(Vec::new, |moves| moves.lost.clone());
        let first = (inode.record.parent, inode.record.name.clone());
        let others = self.other_names(ino).await?;
        let mut paths = Vec::new();
        for name in [first].into_iter().chain(others) {
            let dentry = self.view.dentry(name.0, &name.1).await?;
            if dentry.is_some_and(|(dentry, _)| dentry.ino == ino) && !lost.contains(&name) {
                paths.extend(self.name(&name, ino).await?);
            }
            if paths.len() == limit {
                break;
            }
        }
        Ok(paths)
    }

    async fn other_names(&self, ino: u64) -> Result<Vec<Name>> {
        let page = self.view.scan(keys::extra_names(ino), NAMES).await?;
        let names = page.entries.iter().map(|entry| {
            let name = keys::parse_extra_name(&entry.key);
            let (parent, name) = name.ok_or_else(|| unreadable("name of an inode"))?;
            Ok((parent, name.to_owned()))
        });
        let mut names: Vec<Name> = names.collect::<Result<_>>()?;
        if let Some(preview) = self.view.overlay {
            names.extend_from_slice(preview.names_of(ino));
        }
        Ok(names)
    }
}

pub(super) fn is_dir(dentry: &DentryRecord) -> bool {
    kind_of(dentry.kind).ok() == Some(FileKind::Directory)
}
