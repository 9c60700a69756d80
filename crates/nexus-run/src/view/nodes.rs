//! The table of the inodes that the kernel references in the view, with their paths and lookup
//! counts.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fuser::{Errno, FileAttr, FileType};

use crate::file_state::{FileState, Stamp};
use crate::paths::moved;

pub(super) type Ino = fuser::INodeNo;

pub(super) struct Node {
    /// Never empty, because an unlinked inode keeps its last path.
    names: Vec<Arc<Path>>,
    lookups: u64,
    pub(super) kind: FileType,
    /// How long the kernel may cache the attributes.
    pub(super) lasts: Duration,
    /// The state of the inode once it has no names left.
    pub(super) orphan: Option<Box<FileState>>,
    /// Whether it lost its name by a drop or by going back, which its writers do not know.
    pub(super) is_reverted: bool,
    /// The stamp of the real file when it was last read.
    pub(super) read: Option<Stamp>,
    /// The thread that made the inode, or last wrote to it.
    pub(super) writer: u32,
}

impl Node {
    fn new(kind: FileType, lasts: Duration) -> Self {
        Self {
            names: Vec::with_capacity(1),
            lookups: 0,
            kind,
            lasts,
            orphan: None,
            is_reverted: false,
            read: None,
            writer: 0,
        }
    }

    pub(super) fn path(&self) -> Arc<Path> {
        Arc::clone(&self.names[0])
    }
}

pub(super) struct Nodes {
    nodes: HashMap<Ino, Node>,
    /// The inodes by the bytes of their paths, which compare much faster than components.
    named: BTreeMap<Box<[u8]>, Ino>,
    /// The next fallback number, for an inode whose own number is in use.
    spare: u64,
}

fn bytes(path: &Path) -> &[u8] {
    path.as_os_str().as_bytes()
}

impl Nodes {
    pub(super) fn new() -> Self {
        let root = Node {
            lookups: 1,
            ..Node::new(FileType::Directory, super::WATCHED)
        };
        let mut nodes = Self {
            nodes: HashMap::from([(Ino::ROOT, root)]),
            named: BTreeMap::new(),
            spare: 1 << 63,
        };
        nodes.name(Ino::ROOT, Path::new("/"));
        nodes
    }

    pub(super) fn get(&self, ino: Ino) -> Result<&Node, Errno> {
        self.nodes.get(&ino).ok_or(Errno::ESTALE)
    }

    pub(super) fn get_mut(&mut self, ino: Ino) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(&ino).ok_or(Errno::ESTALE)
    }

    pub(super) fn at(&self, path: &Path) -> Option<Ino> {
        self.named.get(bytes(path)).copied()
    }

    pub(super) fn below(&self, top: &Path) -> Vec<(Arc<Path>, Ino)> {
        // Joining an empty name adds a final slash.
        let start = top.join("");
        let from = self
            .named
            .range::<[u8], _>((Bound::Excluded(bytes(&start)), Bound::Unbounded));
        let inside = from.take_while(|(path, _)| path.starts_with(bytes(&start)));
        let all = self
            .named
            .get_key_value(bytes(top))
            .into_iter()
            .chain(inside);
        all.map(|(path, ino)| (Path::new(OsStr::from_bytes(path)).into(), *ino))
            .collect()
    }

    /// Counts a lookup of the entry at `path`, whose hard links are `links`. A new inode keeps the
    /// number in its attributes if that is free, because git treats a different number as a change.
    pub(super) fn hold(
        &mut self,
        path: &Path,
        links: &[PathBuf],
        attributes: &FileAttr,
        lasts: Duration,
    ) -> Ino {
        let is_alike = |ino: &Ino| {
            self.nodes
                .get(ino)
                .is_some_and(|node| node.kind == attributes.kind)
        };
        let named = self.at(path).filter(is_alike);
        let linked = || links.iter().find_map(|link| self.at(link));
        let ino = named.or_else(linked).unwrap_or_else(|| {
            let mut ino = attributes.ino;
            while ino.0 == 0 || self.nodes.contains_key(&ino) {
                self.spare += 1;
                ino = fuser::INodeNo(self.spare);
            }
            ino
        });
        let node = self
            .nodes
            .entry(ino)
            .or_insert_with(|| Node::new(attributes.kind, lasts));
        (node.lookups, node.lasts) = (node.lookups + 1, lasts);
        if named.is_none() {
            self.name(ino, path);
        }
        ino
    }

    /// Decrements the lookup count. If it reaches zero, removes and returns the inode.
    pub(super) fn release(&mut self, ino: Ino, lookups: u64) -> Option<Node> {
        let node = self.nodes.get_mut(&ino).filter(|_| ino != Ino::ROOT)?;
        node.lookups = node.lookups.saturating_sub(lookups);
        if node.lookups > 0 {
            return None;
        }
        let node = self.nodes.remove(&ino)?;
        for name in &node.names {
            if self.at(name) == Some(ino) {
                self.named.remove(bytes(name));
            }
        }
        Some(node)
    }

    pub(super) fn name(&mut self, ino: Ino, path: &Path) {
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        if node.orphan.take().is_some() {
            node.names.clear();
        }
        node.names.push(path.into());
        self.named.insert(bytes(path).into(), ino);
    }

    /// Removes a path from its inode, and returns the inode if it has no names left.
    pub(super) fn unname(&mut self, path: &Path, was: FileState) -> Option<Ino> {
        let ino = self.named.remove(bytes(path))?;
        let node = self.nodes.get_mut(&ino)?;
        if node.names.len() > 1 {
            node.names.retain(|name| **name != *path);
            return None;
        }
        node.orphan = Some(Box::new(was));
        Some(ino)
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) {
        for (old, ino) in self.below(from) {
            self.named.remove(bytes(&old));
            self.name(ino, &moved(&old, from, to));
            if let Some(node) = self.nodes.get_mut(&ino) {
                node.names.retain(|name| *name != old);
                node.read = None;
            }
        }
    }
}
