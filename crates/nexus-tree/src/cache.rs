//! The metadata cache. It holds dentries (including negative ones), inodes and directory
//! modification times. It is bounded and sharded, and never returns stale entries.
//!
//! A hit is a single lookup, and no lock is held across an await. Two rules prevent stale entries.
//! First, the entries that a commit changes are evicted before the commit is sent ([`Changing`])
//! and are cached again only when its outcome is known, so the cache never lags behind the store.
//! Second, each shard records the newest revision that touched it, called its floor. A reader notes
//! the floor before it reads the store, and may cache the result only if the floor has not moved.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;

use nexus_kernel::Revision;
use nexus_resources::memory::Cache;
use parking_lot::Mutex;
use quick_cache::{Equivalent, UnitWeighter, Weighter};

use crate::forks::part_of;
use crate::records::{DentryRecord, InodeRecord};

mod forks;

use forks::ForkCache;
pub use forks::Generation;

const SHARDS: usize = 64;

/// A cached inode: the stored record and the revision that wrote it.
#[derive(Debug)]
pub struct CachedInode {
    pub record: InodeRecord,
    pub revision: Revision,
}

/// A cached dentry. `None` means that the name is known not to exist.
pub type CachedDentry = Option<(DentryRecord, Revision)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct InodeKey(u64, Generation);

#[derive(Debug, PartialEq, Eq, Hash)]
struct NameKey {
    parent: InodeKey,
    name: Box<str>,
}

#[derive(Hash)]
struct NameRef<'a> {
    parent: InodeKey,
    name: &'a str,
}

impl Equivalent<NameKey> for NameRef<'_> {
    fn equivalent(&self, key: &NameKey) -> bool {
        self.parent == key.parent && *self.name == *key.name
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<InodeKey, Arc<CachedInode>> for ByBytes {
    fn weight(&self, _: &InodeKey, inode: &Arc<CachedInode>) -> u64 {
        let record = &inode.record;
        (256 + record.inline.len() + record.name.len() + record.owner.len()) as u64
    }
}

impl Weighter<NameKey, CachedDentry> for ByBytes {
    fn weight(&self, key: &NameKey, _: &CachedDentry) -> u64 {
        (96 + key.name.len()) as u64
    }
}

/// Records a shard's floor at the start of a store read. See the module documentation.
pub struct Ticket {
    key: u64,
    floor: Revision,
    inode: InodeKey,
}

/// The entries that an in-flight commit changes. If this value is dropped without an outcome, those
/// entries are never cached again.
#[derive(Debug, Default)]
pub struct Changing {
    keys: Vec<u64>,
    /// The parts of the fork that the commit updates.
    updated: Vec<u64>,
    /// The parts in which another process's commit changes something.
    parts: Vec<u64>,
}

impl Changing {
    pub(crate) fn note_inode(&mut self, ino: u64) {
        self.parts.push(part_of(ino));
    }
}

#[derive(Default)]
struct Shard {
    floor: Revision,
    /// The hashes of the entries that in-flight commits change, each with the number of such
    /// commits.
    changing: HashMap<u64, usize>,
}

pub struct MetaCache {
    dentries: Arc<Cache<NameKey, CachedDentry, ByBytes>>,
    inodes: Arc<Cache<InodeKey, Arc<CachedInode>, ByBytes>>,
    times: Arc<Cache<InodeKey, i64>>,
    pub(crate) forks: ForkCache,
    shards: Box<[Mutex<Shard>]>,
    hasher: RandomState,
}

impl MetaCache {
    /// Creates a cache of about `bytes` bytes, two thirds of which are for inodes.
    pub fn new(bytes: u64) -> Self {
        let entries = |bytes: u64| usize::try_from(bytes / 300).unwrap_or(usize::MAX);
        let (inodes, dentries) = (bytes / 3 * 2, bytes / 3);
        let times = entries(bytes / 4).max(64);
        Self {
            dentries: Cache::new(entries(dentries), dentries, ByBytes),
            inodes: Cache::new(entries(inodes), inodes, ByBytes),
            times: Cache::new(times, times as u64, UnitWeighter),
            forks: ForkCache::new(),
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    pub fn dentry(&self, parent: u64, name: &str) -> Option<CachedDentry> {
        let parent = self.key(parent);
        self.dentries.get(&NameRef { parent, name })
    }

    pub fn inode(&self, ino: u64) -> Option<Arc<CachedInode>> {
        self.inodes.get(&self.key(ino))
    }

    pub fn time(&self, ino: u64) -> Option<i64> {
        self.times.get(&self.key(ino))
    }

    pub fn dentry_ticket(&self, parent: u64, name: &str) -> Ticket {
        self.ticket(self.name_hash(parent, name), parent)
    }

    pub fn inode_ticket(&self, ino: u64) -> Ticket {
        self.ticket(self.inode_hash(ino), ino)
    }

    pub fn time_ticket(&self, ino: u64) -> Ticket {
        self.ticket(self.time_hash(ino), ino)
    }

    pub fn fill_dentry(&self, ticket: &Ticket, parent: u64, name: &str, dentry: CachedDentry) {
        self.fill(ticket, parent, |key| self.insert_dentry(key, name, dentry));
    }

    pub fn fill_inode(&self, ticket: &Ticket, ino: u64, inode: &Arc<CachedInode>) {
        self.fill(ticket, ino, |key| {
            self.inodes.insert(key, Arc::clone(inode));
        });
    }

    pub fn fill_time(&self, ticket: &Ticket, ino: u64, time: i64) {
        self.fill(ticket, ino, |key| self.times.insert(key, time));
    }

    /// Evicts a dentry that a commit is about to change.
    pub fn change_dentry(&self, changing: &mut Changing, parent: u64, name: &str) {
        self.change(changing, self.name_hash(parent, name), || {
            let parent = self.key(parent);
            self.dentries.remove(&NameRef { parent, name });
        });
    }

    /// Evicts an inode that a commit is about to change.
    pub fn change_inode(&self, changing: &mut Changing, ino: u64) {
        self.change(changing, self.inode_hash(ino), || {
            self.inodes.remove(&self.key(ino));
        });
    }

    /// Evicts a directory's modification time that a commit is about to change.
    pub fn change_time(&self, changing: &mut Changing, ino: u64) {
        self.change(changing, self.time_hash(ino), || {
            self.times.remove(&self.key(ino));
        });
    }

    /// Evicts all entries of a fork that a commit is about to update.
    pub(crate) fn change_parts(&self, changing: &mut Changing, parts: &[u64]) {
        parts.iter().for_each(|part| self.forks.begin_update(*part));
        changing.updated.extend(parts);
    }

    /// Records that a commit has updated a fork. Call this after its other changes are recorded.
    pub(crate) fn changed_parts(&self, revision: Revision, parts: &[u64]) {
        if parts.is_empty() {
            return;
        }
        // An older commit that is reported later must not cache its values.
        for shard in &self.shards {
            let mut shard = shard.lock();
            shard.floor = revision.max(shard.floor);
        }
        parts.iter().for_each(|part| self.forks.end_update(*part));
        self.forks.note_changes(revision, parts.iter().copied());
    }

    /// Releases the entries of a commit that was not applied and never will be.
    pub fn unchanged(&self, changing: Changing) {
        for key in changing.keys {
            self.shard(key).lock().end_change(key);
        }
        for part in changing.updated {
            self.forks.end_update(part);
        }
    }

    /// Records the state of a dentry after a commit.
    pub fn changed_dentry(
        &self,
        revision: Revision,
        parent: u64,
        name: &str,
        now: Option<DentryRecord>,
    ) {
        self.changed(self.name_hash(parent, name), revision, || {
            if let Some(parent) = self.settled_key(parent) {
                self.insert_dentry(parent, name, now.map(|record| (record, revision)));
            }
        });
    }

    /// Records the state of an inode after a commit.
    pub fn changed_inode(&self, revision: Revision, ino: u64, now: Option<InodeRecord>) {
        self.changed(self.inode_hash(ino), revision, || {
            if let Some((key, record)) = self.settled_key(ino).zip(now) {
                let inode = CachedInode { record, revision };
                self.inodes.insert(key, Arc::new(inode));
            }
        });
    }

    /// Records that a commit changed the entries of a directory.
    pub fn changed_time(&self, revision: Revision, ino: u64) {
        // The new time is the maximum of several writes, so only the store knows it.
        self.changed(self.time_hash(ino), revision, || {});
    }

    /// Releases the entries of another process's commit. The next read loads their new values.
    pub fn changed_elsewhere(&self, revision: Revision, changing: Changing) {
        for key in changing.keys {
            self.changed(key, revision, || {});
        }
        self.changed_parts(revision, &changing.updated);
        self.forks.note_changes(revision, changing.parts);
    }

    pub fn entries(&self) -> usize {
        self.dentries.entries() + self.inodes.entries()
    }

    fn key(&self, ino: u64) -> InodeKey {
        InodeKey(ino, self.forks.generation(part_of(ino)))
    }

    /// Returns the key under which to cache an entry, unless its fork is being updated.
    fn settled_key(&self, ino: u64) -> Option<InodeKey> {
        Some(self.key(ino)).filter(|key| key.1.is_settled())
    }

    fn insert_dentry(&self, parent: InodeKey, name: &str, dentry: CachedDentry) {
        let name = name.into();
        self.dentries.insert(NameKey { parent, name }, dentry);
    }

    fn name_hash(&self, parent: u64, name: &str) -> u64 {
        self.hasher.hash_one((parent, name))
    }

    fn inode_hash(&self, ino: u64) -> u64 {
        self.hasher.hash_one((b'i', ino))
    }

    fn time_hash(&self, ino: u64) -> u64 {
        self.hasher.hash_one((b't', ino))
    }

    fn shard(&self, key: u64) -> &Mutex<Shard> {
        let shard = usize::try_from(key % SHARDS as u64).expect("below SHARDS");
        &self.shards[shard]
    }

    fn ticket(&self, key: u64, ino: u64) -> Ticket {
        let (floor, inode) = (self.shard(key).lock().floor, self.key(ino));
        Ticket { key, floor, inode }
    }

    fn fill(&self, ticket: &Ticket, ino: u64, insert: impl FnOnce(InodeKey)) {
        let shard = self.shard(ticket.key).lock();
        if shard.floor == ticket.floor
            && !shard.changing.contains_key(&ticket.key)
            && self.settled_key(ino) == Some(ticket.inode)
        {
            insert(ticket.inode);
        }
    }

    fn change(&self, changing: &mut Changing, key: u64, remove: impl FnOnce()) {
        let mut shard = self.shard(key).lock();
        *shard.changing.entry(key).or_default() += 1;
        changing.keys.push(key);
        remove();
    }

    fn changed(&self, key: u64, revision: Revision, insert: impl FnOnce()) {
        let mut shard = self.shard(key).lock();
        // An older commit's value must not replace that of a newer commit that was reported first.
        let newest = revision >= shard.floor;
        shard.floor = revision.max(shard.floor);
        if shard.end_change(key) && newest {
            insert();
        }
    }
}

impl Shard {
    /// Ends one commit's change to an entry. Returns true if no other in-flight commit changes it.
    fn end_change(&mut self, key: u64) -> bool {
        let left = self.changing.get_mut(&key).map_or(0, |count| {
            *count -= 1;
            *count
        });
        if left == 0 {
            self.changing.remove(&key);
        }
        left == 0
    }
}
