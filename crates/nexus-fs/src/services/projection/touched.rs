//! Works out which paths a sequence of commits may have changed.
//!
//! A change is located by its directory's inode, not by the logged path. If the directory has since
//! moved or been deleted, a later change records that and covers everything below it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use nexus_api::proposal_paths;
use nexus_kernel::Result;

use crate::cache::CachedInode;
use crate::history::log::{Change, ChangeKind, Record};
use crate::path;
use crate::types::Ino;
use crate::view::View;

/// The entries, inodes and snapshots that log records mention.
#[derive(Default)]
pub(super) struct Touched {
    /// The changed entries by directory and name, each with whether everything below it changed
    /// too.
    names: BTreeMap<(u64, String), bool>,
    inodes: BTreeSet<u64>,
    pub snapshots: BTreeSet<String>,
}

/// The current state of a changed path.
pub(super) struct Place {
    pub found: Option<(u64, Arc<CachedInode>)>,
    pub with_all_below: bool,
}

impl Touched {
    pub(super) fn by(records: &[Record]) -> Self {
        let mut touched = Self::default();
        touched.add_all(records);
        touched
    }

    pub(super) fn add_all(&mut self, records: &[Record]) {
        for change in records.iter().flat_map(|record| &record.changes) {
            self.add(change);
        }
    }

    pub(super) fn names(&self) -> usize {
        self.names.len()
    }

    fn add(&mut self, change: &Change) {
        use ChangeKind::{SnapshotCreate, SnapshotDelete, SnapshotUpdate};
        if matches!(
            change.kind,
            SnapshotCreate | SnapshotUpdate | SnapshotDelete
        ) {
            self.snapshots.extend(change.subject.clone());
        }
        if change.kind.leaves_files() || proposal_paths::contains(&change.path) {
            return;
        }
        self.inodes.insert(change.ino.0);
        let old = change.old_parent.zip(change.old_path.as_ref());
        for (parent, path) in old.into_iter().chain([(change.parent, &change.path)]) {
            if let Some((_, name)) = path::split(path) {
                let below = self.names.entry((parent.0, name.to_owned())).or_default();
                *below |= change.kind.is_of_a_tree();
            }
        }
    }

    /// Resolves the changes to paths in `view`, omitting paths below a tree that changed as a
    /// whole.
    pub(super) async fn places(mut self, view: View<'_>) -> Result<BTreeMap<String, Place>> {
        let mut directories = Directories(view, HashMap::new());
        let mut places = BTreeMap::new();
        for ((parent, name), with_all_below) in self.names {
            tokio::task::coop::consume_budget().await;
            let Some(path) = directories.path_in(parent, &name).await? else {
                continue;
            };
            let found = match view.dentry(parent, &name).await? {
                Some((dentry, _)) => Some(dentry.ino).zip(view.inode(dentry.ino).await?),
                None => None,
            };
            if let Some((ino, _)) = found.as_ref().filter(|(_, inode)| inode.record.links == 1) {
                self.inodes.remove(ino);
            }
            places.insert(
                path,
                Place {
                    found,
                    with_all_below,
                },
            );
        }
        // The remaining inodes have names that the log does not mention, or no name at all.
        for ino in self.inodes {
            tokio::task::coop::consume_budget().await;
            let Some(inode) = view.inode(ino).await? else {
                continue;
            };
            for path in directories.paths_of(ino, &inode).await? {
                places.entry(path).or_insert_with(|| Place {
                    found: Some((ino, Arc::clone(&inode))),
                    with_all_below: false,
                });
            }
        }
        let trees = places.iter().filter(|(_, place)| place.with_all_below);
        let trees: BTreeSet<String> = trees.map(|(path, _)| path.clone()).collect();
        places.retain(|path, _| {
            !path
                .match_indices('/')
                .any(|(end, _)| trees.contains(&path[..end]))
        });
        Ok(places)
    }
}

/// A cache of directory paths by inode number.
struct Directories<'v>(View<'v>, HashMap<u64, Option<String>>);

impl Directories<'_> {
    async fn path_in(&mut self, directory: u64, name: &str) -> Result<Option<String>> {
        if !self.1.contains_key(&directory) {
            let found = self.0.path_of(directory).await?;
            self.1.insert(directory, found.map(|(path, _)| path));
        }
        Ok(self.1[&directory]
            .as_ref()
            .map(|above| path::join(above, name)))
    }

    async fn paths_of(&mut self, ino: u64, inode: &CachedInode) -> Result<Vec<String>> {
        if ino == Ino::ROOT.0 {
            return Ok(vec!["/".to_owned()]);
        }
        let mut paths = Vec::new();
        for (parent, name) in self.0.names_of(ino, &inode.record).await? {
            paths.extend(self.path_in(parent, &name).await?);
        }
        Ok(paths)
    }
}
