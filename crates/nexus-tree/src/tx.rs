//! [`Tx`], an open transaction on the tree, which tracks its reads, writes and guards.
//!
//! Steps read and change inodes, dentries and metadata through a [`Tx`], which keeps each row's old
//! and new state. Committing builds one atomic metastore transaction: guards that the rows read are
//! unchanged, the writes, history rows for superseded states, and one operation record. After a
//! conflict nothing has changed, and the steps run again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_kernel::{Guard, Op, Result, Revision, Timestamp};
use parking_lot::Mutex;

use crate::cache::{CachedDentry, Generation};
use crate::callbacks::Removal;
use crate::caller::Caller;
use crate::content::{Delta, Pinned};
use crate::forks::is_forked;
use crate::keys;
use crate::metadata::KEYS_MAX;
use crate::moments::Moment;
use crate::records::{
    ChangeRecord, DentryRecord, InodeRecord, ManifestPage, ServiceRowRecord, place, unreadable,
};
use crate::resolve::Names;
use crate::tree::Tree;
use crate::view::{Child, Overlay, View};

mod admission;
mod assemble;
mod commit;
mod contents;
mod erasing;
mod extensions;
mod external;
mod forked;
mod intercepted;
mod lineage;
mod log_record;
mod mounts;
mod outcome;
mod preload;
mod quotas;
mod replacing;

pub use commit::Committed;
pub(crate) use commit::Preparation;
use erasing::Erased;
pub use extensions::unchanged;
use forked::Forked;
use lineage::Derived;

/// The state of a row before and after the transaction.
struct Slot<T> {
    base: Option<(T, Revision)>,
    /// The revision of the stored row, if any. In a fork, an inherited value has no row, and a
    /// whiteout is a row without a value.
    row: Option<Revision>,
    now: Option<T>,
}

impl<T: Clone + PartialEq> Slot<T> {
    fn read(base: Option<(T, Revision)>) -> Self {
        let row = base.as_ref().map(|(_, revision)| *revision);
        Self::forked(base, row)
    }

    fn forked(base: Option<(T, Revision)>, row: Option<Revision>) -> Self {
        let now = base.as_ref().map(|(record, _)| record.clone());
        Self { base, row, now }
    }

    fn guard(&self, key: Bytes) -> Guard {
        unchanged(key, self.row)
    }

    /// Returns the old value if it was inherited from a fork's origin.
    fn shown(&self) -> Option<&T> {
        let base = self.base.as_ref().filter(|_| self.row.is_none());
        base.map(|(record, _)| record)
    }

    fn is_removed(&self) -> bool {
        self.base.is_some() && self.now.is_none()
    }

    fn is_changed(&self) -> bool {
        self.base.as_ref().map(|(record, _)| record) != self.now.as_ref()
    }
}

impl Slot<InodeRecord> {
    /// Returns the states whose content needs a new reference: the new state, and an inherited
    /// state that now becomes a history row.
    fn new_contents(&self) -> impl Iterator<Item = &InodeRecord> {
        let before = self.base.as_ref().map(|(record, _)| record);
        // Content that existed only in an attached store had no reference count.
        let counted = before.filter(|record| record.place != place::EXTERNAL);
        let counted = counted.map(|record| record.version);
        let now = self.now.as_ref();
        let now = now.filter(|record| Some(record.version) != counted);
        now.into_iter()
            .chain(self.shown().filter(|_| self.is_changed()))
    }
}

/// The chunk list of a content that a step has written.
enum Manifest {
    /// The store already has the manifest.
    Stored,
    /// The new pages, each with the offset of its first byte.
    New(Vec<(u64, ManifestPage)>),
}

#[derive(nexus_macros::SendSync)]
pub struct Tx<'a> {
    pub caller: &'a Caller,
    pub now: Timestamp,
    /// The warnings of the step that is being applied.
    pub warnings: Vec<String>,
    moment: Moment,
    view: View<'a>,
    topology: Revision,
    /// Whether a directory moves, which invalidates paths that were resolved earlier.
    moves_directory: bool,
    /// Whether a tree is detached and must be purged after the commit.
    detaches: bool,
    /// Whether a name was read whose inode was missing, because of a concurrent commit.
    torn: bool,
    /// The generation of the forks when the transaction began.
    updates: Generation,
    /// Whether the change was requested by path, so that the path must still resolve in the same
    /// way.
    by_path: bool,
    /// The first lookup of each name. A changed name is guarded by this state, because the step's
    /// decisions were based on it.
    looked_up: Mutex<BTreeMap<(u64, String), CachedDentry>>,
    inodes: BTreeMap<u64, Slot<InodeRecord>>,
    dentries: BTreeMap<(u64, String), Slot<DentryRecord>>,
    metadata: BTreeMap<(u64, String), Slot<Bytes>>,
    /// The metadata keys of inodes after this transaction, loaded on demand.
    metadata_keys: BTreeMap<u64, BTreeSet<String>>,
    touched: BTreeSet<u64>,
    /// Directories whose modification time is set explicitly, overriding earlier entry changes.
    timed: BTreeSet<u64>,
    present: BTreeSet<u64>,
    empty: BTreeSet<u64>,
    /// Added (true) or removed (false) additional names, by inode, directory and name.
    other_names: BTreeMap<(u64, u64, String), bool>,
    /// The manifests of written contents, by etag.
    manifests: BTreeMap<Bytes, Manifest>,
    /// The deltas of written contents by id, each with whether the store lacks its row.
    deltas: BTreeMap<Bytes, (Arc<Delta>, bool)>,
    pinned: Vec<Arc<Pinned>>,
    removals: Vec<Removal>,
    /// Open inodes that lose their last name.
    orphans: Vec<u64>,
    erased: Erased,
    /// The sources of contents, by inode.
    derived: BTreeMap<u64, Derived>,
    ops: Vec<Op>,
    /// Guards in addition to those for the rows that were read.
    guards: Vec<Guard>,
    /// The idempotency receipt, which is written only if the transaction changes something.
    pub(crate) receipt: Option<([Guard; 3], Op)>,
    forked: Forked,
    changes: Vec<ChangeRecord>,
    service_rows: Vec<ServiceRowRecord>,
    /// Whether to commit even if the request's leases are no longer held.
    unconditional: bool,
    /// Whether a hook may rewrite the writes, which requires whole-file writes without a handle.
    pub(crate) may_be_rewritten: bool,
    /// The number that the one new inode of a step gets, if a client or a merge has reserved it.
    pub reserved_ino: Option<u64>,
    /// The time that the directories get whose entries change, if it is earlier than `now`.
    pub entries_changed: Option<Timestamp>,
    /// Whether the transaction may be committed on a full disk.
    makes_room: bool,
    /// Whether the transaction may exceed the quotas of the directories below the root.
    exceeds_quotas: bool,
    /// The name of the overall operation, and the revisions that it refers to.
    operation: Option<(&'static str, Vec<u64>)>,
    partly: bool,
    authors: Vec<String>,
    ignores_pause: bool,
    /// Whether a content stays in an attached store.
    has_external: bool,
    /// The error message for a transaction that exceeds the size of one commit.
    too_large: &'static str,
}

#[nexus_macros::declare_send]
impl<'a> Tx<'a> {
    /// Starts a transaction. `attempt` counts from 0, and retries bypass the cache.
    pub fn begin(caller: &'a Caller, attempt: usize) -> Self {
        let tree: &Tree = &caller.tree;
        let moment = tree.moments.next();
        Self {
            caller,
            now: moment.time,
            warnings: Vec::new(),
            moment,
            view: View {
                fresh: attempt > 0,
                ..View::latest(tree)
            },
            topology: Revision(tree.topology.load(Ordering::Acquire)),
            moves_directory: false,
            detaches: false,
            torn: false,
            updates: tree.cache.forks.updates(),
            by_path: false,
            looked_up: Mutex::default(),
            inodes: BTreeMap::new(),
            dentries: BTreeMap::new(),
            metadata: BTreeMap::new(),
            metadata_keys: BTreeMap::new(),
            touched: BTreeSet::new(),
            timed: BTreeSet::new(),
            present: BTreeSet::new(),
            empty: BTreeSet::new(),
            other_names: BTreeMap::new(),
            manifests: BTreeMap::new(),
            deltas: BTreeMap::new(),
            pinned: Vec::new(),
            removals: Vec::new(),
            orphans: Vec::new(),
            erased: Erased::default(),
            receipt: None,
            derived: BTreeMap::new(),
            ops: Vec::new(),
            guards: Vec::new(),
            forked: Forked::default(),
            changes: Vec::new(),
            service_rows: Vec::new(),
            unconditional: false,
            may_be_rewritten: false,
            reserved_ino: None,
            entries_changed: None,
            makes_room: false,
            exceeds_quotas: false,
            operation: None,
            partly: false,
            authors: Vec::new(),
            ignores_pause: false,
            has_external: false,
            too_large: "the change is too large for one atomic commit; split it into smaller changes",
        }
    }

    pub fn tree(&self) -> &'a Arc<Tree> {
        &self.caller.tree
    }

    /// Overlays deleted trees on the view, for a dry run that must not be committed.
    pub fn show(&mut self, overlay: &'a dyn Overlay) {
        self.view.overlay = Some(overlay);
    }

    pub fn view(&self) -> View<'a> {
        self.view
    }

    /// Returns whether the reads were inconsistent, so that a retry may succeed.
    pub fn is_torn(&self) -> bool {
        // The inodes of forks have the highest numbers.
        let dir = self.looked_up.lock().keys().next_back().map(|it| it.0);
        let last = dir.max(self.inodes.keys().next_back().copied());
        self.torn || last.is_some_and(|ino| self.view.may_be_updated(ino, self.updates))
    }

    /// Marks the reads as inconsistent.
    pub fn tear(&mut self) {
        self.torn = true;
    }

    /// Requires that paths still resolve in the same way at commit time.
    pub fn depends_on_path(&mut self) {
        self.by_path = true;
    }

    /// Notes that a directory is moved or removed, which invalidates previously resolved paths.
    pub fn moves_directory(&mut self) {
        self.moves_directory = true;
    }

    /// Returns an inode, and guards it against changes until the commit.
    pub async fn inode(&mut self, ino: u64) -> Result<Option<&InodeRecord>> {
        self.load_inode(ino).await?;
        Ok(self.inodes[&ino].now.as_ref())
    }

    /// Returns an inode for modification. The inode must exist.
    pub async fn inode_mut(&mut self, ino: u64) -> Result<&mut InodeRecord> {
        self.load_inode(ino).await?;
        let slot = self.inodes.get_mut(&ino).expect("just loaded");
        slot.now
            .as_mut()
            .ok_or_else(|| unreadable("inode of a name"))
    }

    /// Returns the new state of an inode that this transaction has read or created.
    pub fn loaded_inode(&self, ino: u64) -> Option<&InodeRecord> {
        self.inodes.get(&ino)?.now.as_ref()
    }

    async fn load_inode(&mut self, ino: u64) -> Result<()> {
        if !self.inodes.contains_key(&ino) {
            let found = self.view.inode(ino).await?;
            self.torn |= found.is_none();
            let base = found.map(|inode| (inode.record.clone(), inode.revision));
            let slot = self.inode_slot(ino, base).await?;
            self.inodes.insert(ino, slot);
        }
        Ok(())
    }

    /// Creates an inode with an unused number.
    pub fn create_inode(&mut self, ino: u64, record: InodeRecord) {
        let slot = self.inodes.entry(ino).or_insert(Slot::read(None));
        slot.now = Some(record);
    }

    pub async fn remove_inode(&mut self, ino: u64) -> Result<()> {
        self.load_inode(ino).await?;
        self.inodes.get_mut(&ino).expect("just loaded").now = None;
        Ok(())
    }

    /// Returns the dentry of a name, and guards it against changes until the commit.
    pub async fn name(&mut self, parent: u64, name: &str) -> Result<Option<DentryRecord>> {
        let key = (parent, name.to_owned());
        if !self.dentries.contains_key(&key) {
            let base = self.look_up(&key).await?;
            let slot = self.dentry_slot(&key, base).await?;
            self.dentries.insert(key.clone(), slot);
        }
        Ok(self.dentries[&key].now)
    }

    /// Returns the stored dentry of a name. Repeated lookups return the same result.
    async fn look_up(&self, key: &(u64, String)) -> Result<CachedDentry> {
        if let Some(found) = self.looked_up.lock().get(key) {
            return Ok(*found);
        }
        let found = self.view.dentry(key.0, &key.1).await?;
        Ok(*self.looked_up.lock().entry(key.clone()).or_insert(found))
    }

    /// Points a name at an inode, or removes it. The directory must exist at the commit.
    pub async fn set_name(
        &mut self,
        parent: u64,
        name: &str,
        dentry: Option<DentryRecord>,
    ) -> Result<()> {
        self.name(parent, name).await?;
        self.dentries
            .get_mut(&(parent, name.to_owned()))
            .expect("just loaded")
            .now = dentry;
        self.touched.insert(parent);
        if is_forked(parent) {
            // The parent may have no row, or a whiteout.
            self.load_inode(parent).await?;
        }
        if !self.is_made_here(parent) {
            self.present.insert(parent);
        }
        if let Some(dentry) = dentry {
            self.lead_into_fork(parent, dentry).await?;
        }
        Ok(())
    }

    /// Makes the modification time in a directory's inode apply until its entries change again.
    pub fn set_directory_time(&mut self, dir: u64) {
        self.touched.remove(&dir);
        self.timed.insert(dir);
    }

    /// Returns whether this transaction created an inode and has not removed it.
    fn is_made_here(&self, ino: u64) -> bool {
        let slot = self.inodes.get(&ino);
        slot.is_some_and(|slot| slot.base.is_none() && slot.now.is_some())
    }

    /// Returns whether this transaction created an inode.
    fn is_new(&self, ino: u64) -> bool {
        self.inodes
            .get(&ino)
            .is_some_and(|slot| slot.base.is_none())
    }

    /// Sets or removes a custom metadata value.
    pub async fn set_metadata(&mut self, ino: u64, key: &str, value: Option<Bytes>) -> Result<()> {
        let there = value.is_some();
        self.metadata_slot(ino, key).await?.now = value;
        match self.metadata_keys.get_mut(&ino) {
            Some(keys) if there => _ = keys.insert(key.to_owned()),
            Some(keys) => _ = keys.remove(key),
            None => {}
        }
        Ok(())
    }

    /// Returns a custom metadata value, and guards it against changes until the commit.
    pub async fn metadata(&mut self, ino: u64, key: &str) -> Result<Option<&Bytes>> {
        Ok(self.metadata_slot(ino, key).await?.now.as_ref())
    }

    async fn metadata_slot(&mut self, ino: u64, key: &str) -> Result<&mut Slot<Bytes>> {
        let slot = (ino, key.to_owned());
        if !self.metadata.contains_key(&slot) {
            let base = match self.shown_metadata(ino).await? {
                Some(shown) => {
                    Slot::forked(shown.get(key).cloned().zip(Some(Revision::ZERO)), None)
                }
                None => {
                    let found = self.view.get(&keys::metadata(ino, key)).await?;
                    Slot::read(found.map(|value| (value.bytes, value.revision)))
                }
            };
            self.metadata.insert(slot.clone(), base);
        }
        Ok(self.metadata.get_mut(&slot).expect("just loaded"))
    }

    /// Requires that a directory outside any fork has no entries at the commit.
    pub fn must_be_empty(&mut self, dir: u64) {
        assert!(!is_forked(dir), "a fork may show names without rows");
        self.empty.insert(dir);
    }

    /// Returns the names in a directory that this transaction tracks, and whether each exists.
    pub fn pending_names(&self, dir: u64) -> impl Iterator<Item = (&str, bool)> {
        let range = (dir, String::new())..(dir + 1, String::new());
        self.dentries
            .range(range)
            .map(|((_, name), slot)| (name.as_str(), slot.now.is_some()))
    }

    /// Adds or removes an additional name of an inode.
    pub fn set_other_name(&mut self, ino: u64, parent: u64, name: &str, there: bool) {
        let key = (ino, parent, name.to_owned());
        self.other_names.insert(key, there);
    }

    /// Returns the first additional name of an inode.
    pub async fn other_name(&self, ino: u64) -> Result<Option<(u64, String)>> {
        let range = (ino, 0, String::new())..(ino + 1, 0, String::new());
        let mut names: BTreeMap<_, _> = self
            .other_names
            .range(range)
            .map(|((_, parent, name), there)| ((*parent, name.clone()), *there))
            .collect();
        if let Some(shown) = self.forked.names.get(&ino) {
            for name in shown {
                names.entry(name.clone()).or_insert(true);
            }
        } else {
            // Read one more row than this transaction can have removed.
            let range = keys::extra_names(ino);
            for entry in &self.view.scan(range, names.len() + 1).await?.entries {
                let name = keys::parse_extra_name(&entry.key);
                let (parent, name) = name.ok_or_else(|| unreadable("name of an inode"))?;
                names.entry((parent, name.to_owned())).or_insert(true);
            }
        }
        let mut names = names.into_iter().filter(|(_, there)| *there);
        Ok(names.next().map(|(name, _)| name))
    }

    /// Returns up to `limit` stored names of a directory after `after`, with this transaction's
    /// changes applied. Also returns the name to resume after, if there may be more.
    pub async fn children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let (stored, last) = self.view.children(dir, after, limit).await?;
        let mut names: BTreeMap<String, DentryRecord> = stored
            .into_iter()
            .map(|child| (child.name, child.dentry))
            .collect();
        let after = (dir, after.unwrap_or_default().to_owned());
        let end = match &last {
            Some(last) => Bound::Included((dir, last.clone())),
            None => Bound::Excluded((dir + 1, String::new())),
        };
        for ((_, name), slot) in self.dentries.range((Bound::Excluded(after), end)) {
            match slot.now {
                Some(dentry) => names.insert(name.clone(), dentry),
                None => names.remove(name),
            };
        }
        let children = names
            .into_iter()
            .map(|(name, dentry)| Child { name, dentry });
        Ok((children.collect(), last))
    }

    /// Returns the custom metadata keys that an inode will have.
    pub async fn metadata_keys(&mut self, ino: u64) -> Result<&BTreeSet<String>> {
        if !self.metadata_keys.contains_key(&ino) {
            let keys = self.read_metadata_keys(ino).await?;
            self.metadata_keys.insert(ino, keys);
        }
        Ok(&self.metadata_keys[&ino])
    }

    async fn read_metadata_keys(&mut self, ino: u64) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        if let Some(shown) = self.shown_metadata(ino).await? {
            names.extend(shown.keys().cloned());
        } else if !self.is_new(ino) {
            let range = keys::all_metadata(ino);
            for entry in self.view.scan(range, KEYS_MAX).await?.entries {
                let name = std::str::from_utf8(&entry.key[9..]);
                names.insert(name.map_err(|_| unreadable("metadata key"))?.to_owned());
            }
        }
        let pending = (ino, String::new())..(ino + 1, String::new());
        for ((_, name), slot) in self.metadata.range(pending) {
            if slot.now.is_some() {
                names.insert(name.clone());
            } else {
                names.remove(name);
            }
        }
        Ok(names)
    }

    /// Queues a directory that has left the namespace, and everything below it, for purging.
    pub fn detach(&mut self, dir: u64) {
        self.moves_directory = true;
        self.detaches = true;
        self.ops
            .push(Op::PutStamped(keys::purge_entry(dir), Bytes::new()));
    }

    /// Protects content from collection until the commit has finished.
    pub fn pin(&mut self, pinned: &[Arc<Pinned>]) {
        self.pinned.extend_from_slice(pinned);
    }

    /// Prevents an inode from being opened until the commit has finished. Returns false if the
    /// inode is open and so cannot be removed.
    pub fn begin_removal(&mut self, ino: u64) -> bool {
        let removal = self.tree().hooks.begin_removal(ino);
        let begun = removal.is_some();
        self.removals.extend(removal);
        begun
    }

    /// Keeps an unlinked inode for as long as it is open.
    pub async fn leave_orphan(&mut self, ino: u64) -> Result<()> {
        self.outlives_fork(ino).await?;
        self.ops.push(Op::Put(keys::orphan(ino), Bytes::new()));
        self.orphans.push(ino);
        Ok(())
    }
}

impl Names for Tx<'_> {
    async fn dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        let key = (parent, name.to_owned());
        match self.dentries.get(&key) {
            Some(slot) => Ok(slot.now.map(|record| (record, Revision::ZERO))),
            None => self.look_up(&key).await,
        }
    }

    async fn link_target(&self, ino: u64) -> Result<Option<String>> {
        match self.inodes.get(&ino).and_then(|slot| slot.now.as_ref()) {
            Some(record) => Ok(Some(String::from_utf8_lossy(&record.inline).into_owned())),
            None => self.view.link_target(ino).await,
        }
    }
}
