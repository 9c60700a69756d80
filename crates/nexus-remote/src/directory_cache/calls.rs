//! Updates the cache from calls to the node. A response is cached only if nothing that it describes
//! has changed while the call was in progress.

use std::ops::Range;

use nexus_fuse_engine::Name;
use nexus_kernel::Timestamp;
use nexus_types::{DirEntry, FileKind, Ino, Stat};
use tokio::time::Instant;

use super::{Cached, DirectoryCache, Listing, Overtaken, Streak, is_cacheable};

/// A call to the node that is in progress until this value is dropped.
pub(crate) struct Call<'a> {
    cache: &'a DirectoryCache,
    number: u64,
    /// The inodes that the call changes.
    changes: Vec<Ino>,
    /// The attributes that the directories had before the change, as far as they were cached.
    directories: Vec<Stat>,
    /// Whether the first name is known to be the only name of its inode, or the others to be free.
    is_sole_name: bool,
}

impl DirectoryCache {
    /// Registers a call that only reads.
    pub(crate) fn begin_read(&self) -> Call<'_> {
        self.begin_change(&[], None)
    }

    /// Registers a call that changes names or an inode, and drops what that affects.
    pub(crate) fn begin_change(&self, names: &[Name<'_>], ino: Option<Ino>) -> Call<'_> {
        let mut cached = self.0.lock();
        let directories = names.iter().filter_map(|name| cached.stat(name.0).cloned());
        let directories: Vec<Stat> = directories.collect();
        let entry = |(directory, name): &Name<'_>| {
            let listing = cached.listing(*directory);
            listing.map(|listing| listing.entries.get(*name).copied())
        };
        let first = names.first().and_then(entry).flatten().flatten();
        let is_sole_name = first.is_some_and(|(ino, _)| cached.stat(ino).is_some())
            || names.iter().skip(1).all(|name| entry(name) == Some(None));
        let mut changes = Vec::from_iter(ino);
        for name in names {
            changes.push(name.0);
            changes.extend(cached.doubt(*name));
        }
        for ino in &changes {
            cached.drop_stat(*ino);
            *cached.changing.entry(*ino).or_default() += 1;
        }
        cached.next_call += 1;
        let number = cached.next_call;
        cached.calls.insert(number, Overtaken::default());
        Call {
            cache: self,
            number,
            changes,
            directories,
            is_sole_name,
        }
    }
}

impl Cached {
    /// Marks a name as unknown. Returns the inodes that it may lead to, as far as they are cached.
    fn doubt(&mut self, (directory, name): Name<'_>) -> Vec<Ino> {
        let listing = self.listings.get_mut(&directory);
        let inos = match listing.map(|listing| listing.entries.insert(name.into(), None)) {
            Some(None) => Vec::new(),
            Some(Some(Some((ino, _)))) => {
                self.inodes.remove(&ino);
                vec![ino]
            }
            // A subdirectory can have a lease of its own.
            None | Some(Some(None)) => {
                let listings = self.listings.iter();
                let below = listings.filter(|(_, it)| it.parent.is_none_or(|it| it == directory));
                below.map(|(ino, _)| *ino).collect()
            }
        };
        for ino in &inos {
            if let Some(listing) = self.listings.get_mut(ino) {
                listing.parent = None;
            }
        }
        inos
    }
}

impl Call<'_> {
    /// Returns whether the response still describes an inode.
    fn is_current(&self, cached: &Cached, ino: Ino) -> bool {
        let overtaken = &cached.calls[&self.number];
        let own = self.changes.iter().filter(|own| **own == ino).count();
        let changing = cached.changing.get(&ino).copied().unwrap_or(0);
        !overtaken.everything && !overtaken.inos.contains(&ino) && changing == own
    }

    /// Caches a directory for the term of its lease, which begins with the request.
    pub(crate) fn leased(
        &self,
        stat: Stat,
        parent: Ino,
        entries: Vec<DirEntry>,
        term: Range<Instant>,
    ) {
        let (mut cached, directory) = (self.cache.0.lock(), stat.ino);
        if !self.is_current(&cached, directory) {
            return;
        }
        cached.remove_listing(directory);
        let names = entries.iter();
        let names = names.map(|entry| (entry.name().into(), Some((entry.ino, entry.kind))));
        let stats = entries.iter().filter_map(|entry| entry.stat.as_ref());
        let special = stats.filter_map(|stat| stat.special.map(|_| stat.ino));
        let listing = Listing {
            parent: Some(parent),
            entries: names.collect(),
            special: special.collect(),
            requested: term.start,
            arrived: Instant::now(),
            ends: term.end,
            opens: Streak::default(),
        };
        cached.listings.insert(directory, listing);
        cached.cover(directory, directory, Some(stat));
        for entry in entries {
            if self.is_current(&cached, entry.ino) {
                cached.cover(entry.ino, directory, entry.stat);
            }
        }
    }

    /// Caches the attributes of an inode, if a lease covers it.
    pub(crate) fn told(&self, stat: &Stat) {
        let mut cached = self.cache.0.lock();
        if self.is_current(&cached, stat.ino)
            && is_cacheable(stat)
            && let Some(covered) = cached.inodes.get_mut(&stat.ino)
        {
            covered.stat = Some(stat.clone());
        }
    }

    /// Records that the call has created an inode under the name that it changes.
    pub(crate) fn made(&self, name: Name<'_>, new: &Stat) {
        self.named(name, new, true);
        self.changed_entries(new.created);
    }

    /// Records that the call has added a hard link under the name that it changes.
    pub(crate) fn linked(&self, name: Name<'_>, linked: &Stat) {
        self.named(name, linked, false);
        self.changed_entries(linked.changed);
    }

    /// Records that the call has renamed the first name that it changes to the second. `moved` is
    /// what the commit left in the inode, if that is known.
    pub(crate) fn renamed(&self, from: Name<'_>, to: Name<'_>, moved: Option<&Stat>) {
        // If both names lead to the same inode, both stay.
        if !self.is_sole_name || from == to {
            return;
        }
        self.removed(from);
        if let Some(moved) = moved.filter(|moved| !moved.mount) {
            // Unless a lease covered the file before, the node may not have recalled its next change.
            let is_exact = moved.kind == FileKind::File && self.changes.contains(&moved.ino);
            self.named(to, moved, is_exact);
            self.changed_entries(moved.changed);
        }
    }

    /// Records the inode that a name leads to, and its attributes if they are exact.
    fn named(&self, (directory, name): Name<'_>, stat: &Stat, is_exact: bool) {
        let mut cached = self.cache.0.lock();
        if self.is_current(&cached, directory)
            && let Some(listing) = cached.listings.get_mut(&directory)
        {
            listing
                .entries
                .insert(name.into(), Some((stat.ino, stat.kind)));
            listing.special.extend(stat.special.map(|_| stat.ino));
            if self.is_current(&cached, stat.ino) {
                cached.cover(stat.ino, directory, is_exact.then(|| stat.clone()));
            }
        }
    }

    /// Puts back the attributes of the directories. A commit gives them the same time as the inode
    /// whose name it changes.
    fn changed_entries(&self, time: Timestamp) {
        let mut cached = self.cache.0.lock();
        for before in &self.directories {
            if self.is_current(&cached, before.ino)
                && let Some(covered) = cached.inodes.get_mut(&before.ino)
            {
                covered.stat = Some(Stat {
                    changed: before.changed.max(time),
                    modified: before.modified.max(time),
                    ..before.clone()
                });
            }
        }
    }

    /// Records that the call has removed a name that it changes.
    pub(crate) fn removed(&self, (directory, name): Name<'_>) {
        let mut cached = self.cache.0.lock();
        if self.is_current(&cached, directory)
            && let Some(listing) = cached.listings.get_mut(&directory)
        {
            listing.entries.remove(name);
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let mut cached = self.cache.0.lock();
        cached.calls.remove(&self.number);
        for ino in &self.changes {
            cached.overtake(*ino);
            let count = cached.changing.get_mut(ino).expect("the call was counted");
            *count -= 1;
            if *count == 0 {
                cached.changing.remove(ino);
            }
        }
    }
}
