//! Caches the entries and attributes of the directories on which the mount holds a lease.
//!
//! The node recalls what other clients change. The mount's own changes are not recalled, so each of
//! them removes what it affects from the cache before it is sent, and may put the result back.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;
use std::time::Duration;

use nexus_fuse_engine::{Coverage, Name};
use nexus_types::{DirEntry, FileKind, Ino, Stat};
use parking_lot::Mutex;
use tokio::time::Instant;

mod calls;
mod small_files;

pub(crate) use calls::Call;
pub(crate) use small_files::OpenedAhead;
use small_files::{Content, Streak};

/// How long the node lets a commit wait for the confirmation of a recall. A mount that has had no
/// news for that long may have missed one, and does not use its cache.
pub(crate) const RECALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct DirectoryCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    listings: HashMap<Ino, Listing>,
    /// The inodes that a lease covers.
    inodes: HashMap<Ino, Covered>,
    /// The calls in progress, by number.
    calls: HashMap<u64, Overtaken>,
    next_call: u64,
    /// The number of the mount's own changes that are in progress on each inode.
    changing: HashMap<Ino, usize>,
    /// Every recall that began before this time has been applied.
    heard: Option<Instant>,
    /// When a listing was last recalled. It may have given outdated answers until then.
    recalled: Option<Instant>,
}

struct Listing {
    /// `None` if the directory may have moved.
    parent: Option<Ino>,
    /// Every name that may exist, with `None` if the node must be asked about it.
    entries: BTreeMap<Box<str>, Option<(Ino, FileKind)>>,
    /// The named pipes and sockets, which every page lists with their attributes.
    special: HashSet<Ino>,
    /// When the lease was requested, when it arrived, and when it ends.
    requested: Instant,
    arrived: Instant,
    ends: Instant,
    opens: Streak,
}

struct Covered {
    stat: Option<Stat>,
    /// The directory whose lease covers the inode, which may be the inode itself.
    by: Ino,
    content: Content,
}

/// The inodes that changed while a call was in progress, so that its response may be out of date.
#[derive(Default)]
struct Overtaken {
    inos: HashSet<Ino>,
    everything: bool,
}

/// What the cache knows about a name.
pub(crate) enum Found {
    Stat(Box<Stat>),
    Missing,
    /// The directory is cached, but the node must be asked about this entry.
    Unknown,
    /// The directory is not cached.
    NoListing,
}

impl DirectoryCache {
    pub(crate) fn lookup(&self, (directory, name): Name<'_>) -> Found {
        let cached = self.0.lock();
        let Some(listing) = cached.listing(directory) else {
            return Found::NoListing;
        };
        let Some(entry) = listing.entries.get(name) else {
            return Found::Missing;
        };
        let stat = entry.and_then(|(ino, _)| cached.stat(ino));
        stat.map_or(Found::Unknown, |stat| Found::Stat(Box::new(stat.clone())))
    }

    pub(crate) fn coverage(&self, (directory, name): Name<'_>) -> Option<Coverage> {
        let cached = self.0.lock();
        let listing = cached.listing(directory)?;
        let since = cached.recalled.unwrap_or(listing.arrived);
        let entry = listing.entries.get(name).copied().flatten();
        Some(Coverage {
            since: since.max(listing.arrived).into_std(),
            top: Ino::ROOT,
            entry: entry.map(|(ino, _)| ino),
        })
    }

    /// Notes that the recalls have been applied which the node sent for a call that began at `asked`.
    pub(crate) fn note_answer(&self, asked: Instant) {
        self.0.lock().heard = Some(asked);
    }

    /// Leaves out symbolic links, because the node decides for each read of one whether to allow it.
    pub(crate) fn attributes(&self, ino: Ino) -> Option<Stat> {
        let stat = self.0.lock().stat(ino).cloned();
        stat.filter(|stat| stat.kind != FileKind::Symlink)
    }

    pub(crate) fn has_listing(&self, directory: Ino) -> bool {
        self.0.lock().listing(directory).is_some()
    }

    pub(crate) fn parent_of(&self, directory: Ino) -> Option<Ino> {
        self.0.lock().listing(directory)?.parent
    }

    /// Returns a page of a directory, if all of it is cached.
    pub(crate) fn page(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Option<Vec<DirEntry>> {
        let cached = self.0.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let listing = cached.listing(directory)?;
        let entries = listing
            .entries
            .range::<str, _>((from, Bound::Unbounded))
            .take(limit);
        let entries = entries.map(|(name, entry)| {
            let (ino, kind) = (*entry)?;
            let stat = match details || listing.special.contains(&ino) {
                true => Some(cached.stat(ino)?.clone()),
                false => None,
            };
            let path = format!("/{name}");
            Some(DirEntry {
                path,
                ino,
                kind,
                stat,
            })
        });
        entries.collect()
    }

    /// Stops caching inodes, as when another client has changed them. Returns the directories that were affected.
    pub(crate) fn recall(&self, inos: impl IntoIterator<Item = Ino>) -> Vec<Ino> {
        let mut cached = self.0.lock();
        let mut affected = Vec::new();
        for ino in inos {
            cached.overtake(ino);
            affected.extend(cached.inodes.remove(&ino).map(|covered| covered.by));
            if cached.remove_listing(ino) {
                cached.recalled = Some(Instant::now());
                affected.push(ino);
            }
        }
        affected
    }

    pub(crate) fn clear(&self) {
        let mut cached = self.0.lock();
        (cached.listings, cached.inodes) = Default::default();
        cached
            .calls
            .values_mut()
            .for_each(|call| call.everything = true);
    }

    /// Removes the directories whose leases have ended.
    pub(crate) fn sweep(&self) {
        let (mut cached, now) = (self.0.lock(), Instant::now());
        let Cached {
            listings, inodes, ..
        } = &mut *cached;
        listings.retain(|_, listing| listing.ends > now);
        inodes.retain(|_, covered| listings.contains_key(&covered.by));
    }
}

impl Cached {
    fn listing(&self, directory: Ino) -> Option<&Listing> {
        let listing = self.listings.get(&directory);
        listing.filter(|it| {
            let heard = it.requested.max(self.heard.unwrap_or(it.requested));
            it.ends.min(heard + RECALL_TIMEOUT) > Instant::now()
        })
    }

    fn stat(&self, ino: Ino) -> Option<&Stat> {
        let covered = self.inodes.get(&ino)?;
        self.listing(covered.by).and(covered.stat.as_ref())
    }

    /// Tells the calls in progress that an inode has changed.
    fn overtake(&mut self, ino: Ino) {
        for call in self.calls.values_mut() {
            call.inos.insert(ino);
        }
    }

    fn drop_stat(&mut self, ino: Ino) {
        self.overtake(ino);
        if let Some(covered) = self.inodes.get_mut(&ino) {
            (covered.stat, covered.content) = (None, Content::Seen);
        }
    }

    /// Removes a directory's listing and what only its lease covers. Returns whether there was one.
    fn remove_listing(&mut self, directory: Ino) -> bool {
        let Some(listing) = self.listings.remove(&directory) else {
            return false;
        };
        let inos = listing.entries.into_values().flatten().map(|(ino, _)| ino);
        for ino in inos.chain([directory]) {
            if self.inodes.get(&ino).is_some_and(|it| it.by == directory) {
                self.inodes.remove(&ino);
            }
        }
        true
    }

    /// Records that the lease of `by` covers an inode. A leased directory covers itself.
    fn cover(&mut self, ino: Ino, by: Ino, stat: Option<Stat>) {
        let by = if self.listing(ino).is_some() { ino } else { by };
        let stat = stat.filter(is_cacheable);
        let content = Content::Unread;
        self.inodes.insert(ino, Covered { stat, by, content });
    }
}

/// Returns whether attributes may be cached. A file with several names can be changed through a
/// directory that is not cached.
fn is_cacheable(stat: &Stat) -> bool {
    stat.is_dir() || stat.links == 1
}
