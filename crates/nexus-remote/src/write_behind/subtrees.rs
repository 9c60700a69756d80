//! The mount's copy of its leased subtrees: all names, and the attributes that only deferred changes
//! have touched.
//!
//! A method that changes the copy returns `None`, and changes nothing, unless the node is certain to
//! accept the change as far as the tree is concerned.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::{Bound, Range};
use std::time::Instant;

use bytes::Bytes;
use nexus_fuse_engine::Name;
use nexus_kernel::Timestamp;
use nexus_types::{
    DeferredAction, DirEntry, EntryName, FileKind, Ino, NAME_BYTES_MAX, NewInode, NewKind, Replace,
    SetAttributes, SpecialFile, Stat,
};

/// The longest path below a leased directory that the node promises room for, and its most levels.
const PATH_BYTES_MAX: usize = 2048;
const LEVELS_MAX: usize = 100;

type Entry = (Ino, FileKind);

#[derive(Default)]
pub(super) struct Subtrees {
    directories: HashMap<Ino, Directory>,
    /// Every directory has attributes here. Those of a file leave when it is changed on the node.
    stats: HashMap<Ino, Stat>,
    /// The numbers of the inodes whose creation was deferred.
    made: Vec<Range<u64>>,
    /// How many inodes have come from the node's listings.
    adopted: usize,
    /// While a listing is on its way, the files whose attributes in it may be out of date.
    overtaken: Option<HashSet<Ino>>,
}

#[derive(Default)]
struct Directory {
    /// `None` for a directory that has a lease of its own, which the mount can move on the node.
    parent: Option<Ino>,
    entries: BTreeMap<Box<str>, Entry>,
    /// The length and the number of levels of the path from the top.
    path_bytes: usize,
    levels: usize,
    /// When the listing arrived, if this or a directory above it existed before its lease.
    adopted_at: Option<Instant>,
}

/// A change that was made to the copy.
#[derive(Clone)]
pub(super) struct Deferred {
    pub(super) ino: Ino,
    pub(super) action: DeferredAction,
    /// The resulting attributes, if the caller needs them.
    pub(super) stat: Option<Stat>,
    /// The version of the file that is removed or replaced, if the mount did not create that file.
    pub(super) removed_version: Option<u64>,
}

impl Subtrees {
    /// Adds an empty directory that has been leased.
    pub(super) fn add_top(&mut self, stat: Stat) {
        self.directories.insert(stat.ino, Directory::default());
        self.stats.insert(stat.ino, stat);
    }

    /// Notes that the listing of an existing directory is about to be requested.
    pub(super) fn expect_listing(&mut self) {
        self.overtaken = Some(HashSet::new());
    }

    /// Returns the files that were changed on the node since the listing was requested, or `None`
    /// if the copy was dropped meanwhile.
    pub(super) fn take_overtaken(&mut self) -> Option<HashSet<Ino>> {
        self.overtaken.take()
    }

    /// Adds an existing directory that has been leased, but not its subdirectories.
    pub(super) fn adopt(&mut self, stat: Stat, entries: Vec<DirEntry>) {
        self.adopted += 1 + entries.len();
        let mut directory = Directory {
            adopted_at: Some(Instant::now()),
            ..Directory::default()
        };
        for entry in entries {
            directory
                .entries
                .insert(entry.name().into(), (entry.ino, entry.kind));
            self.stats.extend(entry.stat.map(|stat| (stat.ino, stat)));
        }
        self.directories.insert(stat.ino, directory);
        self.stats.insert(stat.ino, stat);
    }

    /// Returns whether the copy has an existing directory, or is about to get one.
    pub(super) fn has_adopted(&self) -> bool {
        self.adopted > 0 || self.overtaken.is_some()
    }

    pub(super) fn adopted_at(&self, directory: Ino) -> Option<Instant> {
        self.directories.get(&directory)?.adopted_at
    }

    pub(super) fn len(&self) -> usize {
        self.stats.len().max(self.adopted)
    }

    pub(super) fn has_directory(&self, ino: Ino) -> bool {
        self.directories.contains_key(&ino)
    }

    pub(super) fn stat(&self, ino: Ino) -> Option<&Stat> {
        self.stats.get(&ino)
    }

    pub(super) fn entry(&self, (directory, name): Name<'_>) -> Option<Entry> {
        self.directories.get(&directory)?.entries.get(name).copied()
    }

    pub(super) fn parent_of(&self, directory: Ino) -> Option<Ino> {
        self.directories.get(&directory)?.parent
    }

    /// Returns a page of a directory, without attributes.
    pub(super) fn page(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
    ) -> Option<Vec<DirEntry>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = &self.directories.get(&directory)?.entries;
        let entries = entries.range::<str, _>((from, Bound::Unbounded));
        let entries = entries.take(limit).map(|(name, &(ino, kind))| DirEntry {
            path: format!("/{name}"),
            ino,
            kind,
            stat: None,
        });
        Some(entries.collect())
    }

    /// Forgets the attributes of a file or link, which the node will have from now on.
    pub(super) fn forget_file(&mut self, ino: Ino) {
        if !self.has_directory(ino) {
            self.stats.remove(&ino);
        }
        if let Some(overtaken) = &mut self.overtaken {
            overtaken.insert(ino);
        }
    }

    /// Records what the node has for a name and for its directory.
    pub(super) fn update(&mut self, name: Name<'_>, entry: Option<Entry>, directory: Stat) {
        self.set_entry(name, entry, directory.modified);
        if let Some(stat) = self.stats.get_mut(&name.0) {
            *stat = directory;
        }
    }

    /// Sets or removes a name, and forgets the inode that it led to.
    pub(super) fn set_entry(&mut self, name: Name<'_>, entry: Option<Entry>, now: Timestamp) {
        if let Some((before, _)) = self.swap_entry(name, entry, now)
            && entry.is_none_or(|(ino, _)| ino != before)
        {
            self.stats.remove(&before);
            self.directories.remove(&before);
        }
    }

    fn swap_entry(
        &mut self,
        (directory, name): Name<'_>,
        entry: Option<Entry>,
        now: Timestamp,
    ) -> Option<Entry> {
        let entries = &mut self.directories.get_mut(&directory)?.entries;
        if let Some(stat) = self.stats.get_mut(&directory) {
            (stat.modified, stat.changed) = (stat.modified.max(now), stat.changed.max(now));
        }
        match entry {
            Some(entry) => entries.insert(name.into(), entry),
            None => entries.remove(name),
        }
    }

    /// Returns an empty directory that would have this name, if the name is valid there.
    fn directory_at(&self, (parent, name): Name<'_>) -> Option<Directory> {
        let above = self.directories.get(&parent)?;
        let below = Directory {
            parent: Some(parent),
            entries: BTreeMap::new(),
            path_bytes: above.path_bytes + 1 + name.len(),
            levels: above.levels + 1,
            adopted_at: above.adopted_at,
        };
        let is_valid = name.len() <= NAME_BYTES_MAX
            && !matches!(name, "" | "." | "..")
            && !name.contains(['/', '\0']);
        let fits = below.path_bytes <= PATH_BYTES_MAX && below.levels <= LEVELS_MAX;
        (is_valid && fits).then_some(below)
    }

    pub(super) fn make(
        &mut self,
        at: Name<'_>,
        ino: Ino,
        new: &NewInode,
        now: Timestamp,
    ) -> Option<Deferred> {
        let directory = self.directory_at(at).filter(|_| self.entry(at).is_none())?;
        let (kind, mode, target) = match &new.kind {
            // The node decides at once whether it can store a pipe or socket.
            NewKind::File if SpecialFile::of_mode(new.mode).is_some() => return None,
            NewKind::File => (FileKind::File, new.mode, None),
            NewKind::Directory => (FileKind::Directory, new.mode, None),
            NewKind::Symlink(target) if is_valid_target(target) => {
                (FileKind::Symlink, 0o777, Some(target.clone()))
            }
            NewKind::Symlink(_) => return None,
        };
        let stat = Stat {
            ino,
            kind,
            size: target.as_ref().map_or(0, |target| target.len() as u64),
            version: u64::from(kind != FileKind::Directory),
            mode: mode & 0o7777,
            uid: new.uid,
            gid: new.gid,
            links: 1,
            created: now,
            accessed: now,
            modified: now,
            changed: now,
            target,
            ..self.stats.get(&at.0)?.clone()
        };
        if kind == FileKind::Directory {
            self.directories.insert(ino, directory);
        }
        match self.made.last_mut() {
            Some(last) if last.end == ino.0 => last.end += 1,
            _ => self.made.push(ino.0..ino.0 + 1),
        }
        self.stats.insert(ino, stat.clone());
        self.swap_entry(at, Some((ino, kind)), now);
        let action = DeferredAction::Make {
            at: owned(at),
            new: new.clone(),
            content: Bytes::new(),
            written: None,
        };
        let stat = Some(stat);
        Some(Deferred {
            ino,
            action,
            stat,
            removed_version: None,
        })
    }

    fn is_made(&self, ino: Ino) -> bool {
        self.made.iter().any(|range| range.contains(&ino.0))
    }

    /// Returns whether an entry is a regular file that the mount did not create. Its removal is
    /// deferred only if its version is known.
    fn is_foreign_file(&self, (ino, kind): Entry) -> bool {
        kind == FileKind::File && !self.is_made(ino)
    }

    /// Records a write to a new file. Returns false if its attributes are not in the copy.
    pub(super) fn written(&mut self, ino: Ino, size: u64, now: Timestamp) -> bool {
        let stat = self.stats.get_mut(&ino);
        stat.map(|stat| (stat.size, stat.modified, stat.changed) = (size, now, now))
            .is_some()
    }

    pub(super) fn remove(
        &mut self,
        at: Name<'_>,
        directory: bool,
        now: Timestamp,
    ) -> Option<Deferred> {
        let (ino, kind) = self.entry(at)?;
        let may_be_removed = match directory {
            true => self.directories.get(&ino)?.entries.is_empty(),
            false => kind != FileKind::Directory,
        };
        let removed_version = match self.is_foreign_file((ino, kind)) {
            true => Some(self.stat(ino)?.version),
            false => None,
        };
        may_be_removed.then(|| {
            self.set_entry(at, None, now);
            let (at, stat) = (owned(at), None);
            let action = DeferredAction::Remove { at, directory };
            Deferred {
                ino,
                action,
                stat,
                removed_version,
            }
        })
    }

    /// Renames a file or link whose attributes are in the copy.
    pub(super) fn rename(
        &mut self,
        from: Name<'_>,
        to: Name<'_>,
        replace: Replace,
        now: Timestamp,
    ) -> Option<Deferred> {
        let (ino, kind) = self.entry(from).filter(|it| it.1 != FileKind::Directory)?;
        self.directory_at(to)?;
        let replaced = match (self.entry(to), replace) {
            (None, Replace::Allow | Replace::Refuse) => None,
            (Some((other, FileKind::File | FileKind::Symlink)), Replace::Allow) if other != ino => {
                Some(other)
            }
            _ => return None,
        };
        let removed_version = match self.entry(to) {
            Some(other) if self.is_foreign_file(other) => Some(self.stat(other.0)?.version),
            _ => None,
        };
        self.stats.get_mut(&ino)?.changed = now;
        if self.is_foreign_file((ino, kind)) {
            // The node may renumber its versions, to continue the history of the new name.
            self.forget_file(ino);
        }
        self.swap_entry(from, None, now);
        self.set_entry(to, Some((ino, kind)), now);
        let (from, to, stat) = (owned(from), owned(to), None);
        let action = DeferredAction::Rename { from, to, replaced };
        Some(Deferred {
            ino,
            action,
            stat,
            removed_version,
        })
    }

    /// Returns whether a directory is a new one in the copy, and so is every directory below it.
    pub(super) fn is_new_throughout(&self, ino: Ino) -> bool {
        let Some(directory) = self.directories.get(&ino) else {
            return false;
        };
        let mut below = directory
            .entries
            .values()
            .filter(|it| it.1 == FileKind::Directory);
        (directory.adopted_at.is_none() || self.is_made(ino))
            && below.all(|it| self.is_made(it.0) && self.is_new_throughout(it.0))
    }

    /// Returns whether the copy can [follow](Self::follow_move) a rename of a directory.
    pub(super) fn can_follow_move(&self, from: Name<'_>, to: Name<'_>) -> bool {
        let is_new = |(ino, _): Entry| self.is_made(ino) && self.is_new_throughout(ino);
        self.has_directory(to.0) && self.entry(to).is_none() && self.entry(from).is_some_and(is_new)
    }

    /// Records that the node has renamed a directory. After `None`, the copy must be dropped.
    pub(super) fn follow_move(
        &mut self,
        from: Name<'_>,
        to: Name<'_>,
        now: Timestamp,
    ) -> Option<()> {
        if !self.can_follow_move(from, to) {
            return None;
        }
        let moved = self.swap_entry(from, None, now)?;
        self.swap_entry(to, Some(moved), now);
        self.stats.get_mut(&moved.0)?.changed = now;
        let mut left = vec![(owned(to), moved.0)];
        while let Some(((parent, name), ino)) = left.pop() {
            let place = self.directory_at((parent, name.as_str()))?;
            let directory = self.directories.get_mut(&ino)?;
            directory.parent = place.parent;
            (directory.path_bytes, directory.levels) = (place.path_bytes, place.levels);
            for (name, &(below, kind)) in &directory.entries {
                if kind == FileKind::Directory {
                    left.push((owned((ino, &**name)), below));
                }
            }
        }
        Some(())
    }

    pub(super) fn set_attributes(
        &mut self,
        ino: Ino,
        set: SetAttributes,
        now: Timestamp,
    ) -> Option<Deferred> {
        let stat = self.stats.get_mut(&ino).filter(|_| set.size.is_none())?;
        stat.mode = set.mode.map_or(stat.mode, |mode| mode & 0o7777);
        stat.uid = set.uid.unwrap_or(stat.uid);
        stat.gid = set.gid.unwrap_or(stat.gid);
        stat.accessed = set.accessed.unwrap_or(stat.accessed);
        stat.modified = set.modified.unwrap_or(stat.modified);
        stat.changed = stat.changed.max(now);
        let (action, stat) = (DeferredAction::SetAttributes(set), Some(stat.clone()));
        Some(Deferred {
            ino,
            action,
            stat,
            removed_version: None,
        })
    }
}

fn is_valid_target(target: &str) -> bool {
    (1..=PATH_BYTES_MAX).contains(&target.len()) && !target.contains('\0')
}

fn owned((directory, name): Name<'_>) -> EntryName {
    (directory, name.to_owned())
}
