//! The three trees that a pass compares: the base, the folder and the node's directory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::AtomicBool;

use nexus_types::Etag;

/// The entries by their `/`-separated paths, which are relative to the top. The top has no entry.
pub(crate) type Tree = BTreeMap<String, Entry>;

/// What the node has shown of each path.
pub(super) type Listing = BTreeMap<String, Remote>;

/// The inode number of a local directory, and its birth time in nanoseconds. Filesystems reuse the number,
/// and a new directory must not get the history and the roles of a deleted one.
pub(crate) type DiskId = (u64, i64);

pub(super) const DIRECTORY: Option<Item> = Some(Item::Directory);

/// An entry of the node. Times are in nanoseconds.
pub(super) struct Remote {
    pub(super) item: Item,
    pub(super) size: u64,
    pub(super) ino: u64,
    pub(super) created: i64,
    pub(super) changed: i64,
}

/// What is known of one path.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    /// What both sides had when they last agreed.
    pub(crate) base: Option<Item>,
    pub(crate) local: Option<Item>,
    /// What the node had at the stored revision of the path's zone. A push does not update it,
    /// because the next comparison starts from that revision.
    pub(crate) remote: Option<Item>,
    /// The size of `remote`.
    pub(crate) size: u64,
    /// The inode number of `remote`.
    pub(crate) ino: u64,
    /// When `remote` was created, if it is a directory.
    pub(crate) created: i64,
    /// The inode number of what `base` stands for on the node, or 0 if that is not known yet.
    pub(crate) origin: u64,
    /// The local directory that `base` stands for. It has no meaning unless `base` is a directory.
    pub(crate) base_id: Option<DiskId>,
    /// The local directory that the scan has found.
    pub(crate) local_id: Option<DiskId>,
    /// The attributes that the local file had when it was `local`.
    pub(crate) stamp: Option<Stamp>,
    /// Whether any later change of the local file must also change its stamp.
    pub(crate) is_settled: bool,
    /// Set by a scan that has found the stamp unchanged.
    pub(crate) is_seen: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Directory,
    File {
        etag: Etag,
        executable: bool,
    },
    /// A symbolic link, with the hash of its target.
    Link(Etag),
    /// Something that is not compared. It and everything below it stay as they are on both sides.
    Skipped(Reason),
}

/// The attributes by which a local file is recognised as unchanged. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) size: u64,
    pub(crate) inode: u64,
    pub(crate) modified: i64,
    pub(crate) changed: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Folder,
    Node,
}

/// Why a path is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Hidden,
    Closed,
    Special,
    LinkOutside,
    Unreadable,
    NotUnicode,
    Changing,
    Database,
    DataFolder,
    Ignored,
    Reserved,
    Forbidden,
    Collides,
    NoLinks,
}

impl Reason {
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Hidden => {
                "the node no longer shows it to this key; ask for access, or delete your copy"
            }
            Self::Closed => "this key cannot enter the zone that is mounted there",
            Self::Special => "it is a pipe, a socket or a device",
            Self::LinkOutside => "it is a symbolic link that may lead out of the folder",
            Self::Unreadable => "it cannot be read; check its permissions",
            Self::NotUnicode => "its name or target is not UTF-8; rename it",
            Self::Changing => "it kept changing while it was read",
            Self::Database => {
                "it belongs to an open SQLite database; close the database, or if a program has only \
                 left its log behind, run `sqlite3 DATABASE .tables`"
            }
            Self::DataFolder => "it is a node's data folder",
            Self::Ignored => "yours is ignored, and the node has another; move yours away",
            Self::Reserved => "`.git` and `.nexus-folder` are never transferred",
            Self::Forbidden => "Windows does not allow this name; rename it on the node",
            Self::Collides => {
                "this filesystem cannot tell its name from another one; rename it on the node"
            }
            Self::NoLinks => "symbolic links are not transferred on Windows",
        }
    }
}

impl Side {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Folder => Self::Node,
            Self::Node => Self::Folder,
        }
    }
}

impl Item {
    pub(super) const fn etag(self) -> Option<Etag> {
        match self {
            Self::File { etag, .. } | Self::Link(etag) => Some(etag),
            Self::Directory | Self::Skipped(_) => None,
        }
    }

    /// Returns the etag of a regular file.
    pub(super) const fn content(self) -> Option<Etag> {
        match self {
            Self::File { etag, .. } => Some(etag),
            _ => None,
        }
    }

    pub(super) const fn executable(self) -> Option<bool> {
        match self {
            Self::File { executable, .. } => Some(executable),
            _ => None,
        }
    }

    pub(super) const fn with_executable(self, executable: bool) -> Self {
        match self {
            Self::File { etag, .. } => Self::File { etag, executable },
            other => other,
        }
    }
}

impl Entry {
    pub(super) const fn on(&self, side: Side) -> Option<Item> {
        match side {
            Side::Folder => self.local,
            Side::Node => self.remote,
        }
    }

    /// Records what the folder has. `now` is a time of its filesystem after which the file still
    /// had this content. A file that is not older could change again and keep its stamp.
    pub(super) fn set_local(&mut self, local: Option<Item>, stamp: Option<Stamp>, now: i64) {
        self.local = local;
        self.stamp = stamp;
        self.is_settled = stamp.is_some_and(|it| it.modified.min(it.changed) < now);
    }

    /// Records what the folder has, so that the next scan reads it again.
    pub(super) fn set_unstamped(&mut self, local: Option<Item>) {
        self.set_local(local, None, 0);
    }

    /// Returns whether the node has another directory in the place of the base's.
    pub(super) fn is_replaced(&self) -> bool {
        self.origin != self.ino
            && self.origin != 0
            && self.base == DIRECTORY
            && self.remote == DIRECTORY
    }

    /// Returns whether the base is a directory that the node no longer has at this path.
    pub(super) fn is_lost(&self) -> bool {
        self.base == DIRECTORY && (self.remote != DIRECTORY || self.is_replaced())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.base.is_none() && self.local.is_none() && self.remote.is_none()
    }
}

/// Returns whether a path is at or below a directory that is [lost](Entry::is_lost).
pub(super) fn is_in_lost(tree: &Tree, path: &str) -> bool {
    upwards(path).any(|it| tree.get(it).is_some_and(Entry::is_lost))
}

/// Returns whether the scan has skipped a path, or a directory above it.
pub(super) fn is_in_skipped(tree: &Tree, path: &str) -> bool {
    upwards(path).any(|it| matches!(tree.get(it).and_then(|it| it.local), Some(Item::Skipped(_))))
}

/// Records a rename: the bases at and below `from` move, and so do the items of `side`.
pub(super) fn move_subtree(tree: &mut Tree, from: &str, to: &str, side: Option<Side>) {
    let inside = tree.range(below(from)).map(|(path, _)| path.clone());
    let paths: Vec<String> = inside.chain([from.to_owned()]).collect();
    for path in paths {
        let new = format!("{to}{}", &path[from.len()..]);
        let old = tree.entry(path).or_default();
        let (base, origin, ino) = (old.base.take(), old.origin, old.ino);
        let (base_id, local_id) = (old.base_id, old.local_id);
        let item = side.and_then(|side| old.on(side));
        match side {
            Some(Side::Folder) => {
                old.set_unstamped(None);
                old.local_id = None;
            }
            Some(Side::Node) => old.remote = None,
            None => {}
        }
        let entry = tree.entry(new).or_default();
        if base.is_some() {
            (entry.base, entry.base_id, entry.origin) = (base, base_id, origin);
        }
        match side {
            Some(Side::Folder) => {
                entry.set_unstamped(item);
                entry.local_id = local_id;
            }
            Some(Side::Node) => (entry.remote, entry.ino) = (item, ino),
            None => {}
        }
    }
}

/// Returns the range of the paths below a directory.
pub(super) fn below(top: &str) -> (Bound<String>, Bound<String>) {
    if top.is_empty() {
        return (Bound::Unbounded, Bound::Unbounded);
    }
    // `0` is the character after `/`.
    (
        Bound::Included(format!("{top}/")),
        Bound::Excluded(format!("{top}0")),
    )
}

/// Returns the directories above a path, innermost first and without the top.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(move |(at, _)| &path[..at])
}

/// Returns a path, followed by its ancestors.
pub(super) fn upwards(path: &str) -> impl Iterator<Item = &str> {
    std::iter::once(path).chain(ancestors(path))
}

pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

pub(super) fn name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

pub(super) fn child(directory: &str, name: &str) -> String {
    match directory {
        "" => name.to_owned(),
        _ => [directory, "/", name].concat(),
    }
}

/// Returns an unused path beside `path` for a version that has lost a conflict.
pub(super) fn conflict_copy(tree: &Tree, path: &str, loser: Option<Item>) -> String {
    let (stem, ending) = match name(path).rfind('.') {
        Some(at) if at > 0 && name(path).len() - at <= 20 => name(path).split_at(at),
        _ => (name(path), ""),
    };
    let mut stem = stem.to_owned();
    while stem.len() > 180 {
        stem.pop();
    }
    let hash = loser.and_then(Item::etag).map_or([0; 32], |it| it.hash);
    let mut mark = hex::encode(&hash[..4]);
    loop {
        let copy = child(parent(path), &format!("{stem}.conflict-{mark}{ending}"));
        if !tree.contains_key(&copy) {
            return copy;
        }
        mark.push('x');
    }
}
