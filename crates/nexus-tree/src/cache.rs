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

use crate::records::{DentryRecord, InodeRecord};

const SHARDS: usize = 64;

/// A cached inode: the stored record and the revision that wrote it.
#[derive(Debug)]
pub struct CachedInode {
    pub record: InodeRecord,
    pub revision: Revision,
}

/// A cached dentry. `None` means that the name is known not to exist.
pub type CachedDentry = Option<(DentryRecord, Revision)>;

#[derive(Debug, PartialEq, Eq, Hash)]
struct NameKey {
    parent: u64,
    name: Box<str>,
}

#[derive(Hash)]
struct NameRef<'a> {
    parent: u64,
    name: &'a str,
}

impl Equivalent<NameKey> for NameRef<'_> {
    fn equivalent(&self, key: &NameKey) -> bool {
        self.parent == key.parent && *self.name == *key.name
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<u64, Arc<CachedInode>> for ByBytes {
    fn weight(&self, _: &u64, inode: &Arc<CachedInode>) -> u64 {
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
}

/// The entries that an in-flight commit changes. If this value is dropped without an outcome, those
/// entries are never cached again.
#[derive(Debug, Default)]
pub struct Changing(Vec<u64>);

#[derive(Default)]
struct Shard {
    floor: Revision,
    /// The hashes of the entries that in-flight commits change, each with the number of such
    /// commits.
    changing: HashMap<u64, usize>,
}

pub struct MetaCache {
    dentries: Arc<Cache<NameKey, CachedDentry, ByBytes>>,
    inodes: Arc<Cache<u64, Arc<CachedInode>, ByBytes>>,
    times: Arc<Cache<u64, i64>>,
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
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    pub fn dentry(&self, parent: u64, name: &str) -> Option<CachedDentry> {
        self.dentries.get(&NameRef { parent, name })
    }

    pub fn inode(&self, ino: u64) -> Option<Arc<CachedInode>> {
        self.inodes.get(&ino)
    }

    pub fn time(&self, ino: u64) -> Option<i64> {
        self.times.get(&ino)
    }

    pub fn dentry_ticket(&self, parent: u64, name: &str) -> Ticket {
        self.ticket(self.name_hash(parent, name))
    }

    pub fn inode_ticket(&self, ino: u64) -> Ticket {
        self.ticket(self.inode_hash(ino))
    }

    pub fn time_ticket(&self, ino: u64) -> Ticket {
        self.ticket(self.time_hash(ino))
    }

    pub fn fill_dentry(&self, ticket: &Ticket, parent: u64, name: &str, dentry: CachedDentry) {
        self.fill(ticket, || self.insert_dentry(parent, name, dentry));
    }

    pub fn fill_inode(&self, ticket: &Ticket, ino: u64, inode: &Arc<CachedInode>) {
        self.fill(ticket, || self.inodes.insert(ino, Arc::clone(inode)));
    }

    pub fn fill_time(&self, ticket: &Ticket, ino: u64, time: i64) {
        self.fill(ticket, || self.times.insert(ino, time));
    }

    /// Evicts a dentry that a commit is about to change.
    pub fn change_dentry(&self, changing: &mut Changing, parent: u64, name: &str) {
        self.change(changing, self.name_hash(parent, name), || {
            self.dentries.remove(&NameRef { parent, name });
        });
    }

    /// Evicts an inode that a commit is about to change.
    pub fn change_inode(&self, changing: &mut Changing, ino: u64) {
        self.change(changing, self.inode_hash(ino), || {
            self.inodes.remove(&ino);
        });
    }

    /// Evicts a directory's modification time that a commit is about to change.
    pub fn change_time(&self, changing: &mut Changing, ino: u64) {
        self.change(changing, self.time_hash(ino), || {
            self.times.remove(&ino);
        });
    }

    /// Releases the entries of a commit that was not applied and never will be.
    pub fn unchanged(&self, changing: Changing) {
        for key in changing.0 {
            self.shard(key).lock().end_change(key);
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
            let now = now.map(|record| (record, revision));
            self.insert_dentry(parent, name, now);
        });
    }

    /// Records the state of an inode after a commit.
    pub fn changed_inode(&self, revision: Revision, ino: u64, now: Option<InodeRecord>) {
        self.changed(self.inode_hash(ino), revision, || {
            if let Some(record) = now {
                let inode = CachedInode { record, revision };
                self.inodes.insert(ino, Arc::new(inode));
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
        for key in changing.0 {
            self.changed(key, revision, || {});
        }
    }

    pub fn entries(&self) -> usize {
        self.dentries.entries() + self.inodes.entries()
    }

    fn insert_dentry(&self, parent: u64, name: &str, dentry: CachedDentry) {
        let name = name.into();
        self.dentries.insert(NameKey { parent, name }, dentry);
    }

    fn name_hash(&self, parent: u64, name: &str) -> u64 {
        self.hasher.hash_one(NameRef { parent, name })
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

    fn ticket(&self, key: u64) -> Ticket {
        let floor = self.shard(key).lock().floor;
        Ticket { key, floor }
    }

    fn fill(&self, ticket: &Ticket, insert: impl FnOnce()) {
        let shard = self.shard(ticket.key).lock();
        if shard.floor == ticket.floor && !shard.changing.contains_key(&ticket.key) {
            insert();
        }
    }

    fn change(&self, changing: &mut Changing, key: u64, remove: impl FnOnce()) {
        let mut shard = self.shard(key).lock();
        *shard.changing.entry(key).or_default() += 1;
        changing.0.push(key);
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
