//! Sending a transaction, and what follows from its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use nexus_kernel::{Commit, Durability, Error, Outcome, Result, Revision, Txn};
use tokio::runtime::Handle;

use super::{Slot, Tx};
use crate::cache::{Changing, MetaCache};
use crate::content::Pinned;
use crate::hooks::Removal;
use crate::keys;
use crate::quota::{Load, Reservation};
use crate::records::{DentryRecord, InodeRecord, place, unreadable};
use crate::tree::Tree;
use crate::view::View;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Commits, if the leases hold that the request stands on; `None` after a lost race.
    ///
    /// # Cancel safety
    ///
    /// Dropped, the commit goes on in the background.
    pub async fn commit(mut self, durability: Durability) -> Result<Option<Committed>> {
        if !self.unconditional {
            self.check_conditions().await?;
        }
        let interceptor = self.caller.interceptor(false);
        let intents = match interceptor {
            Some(interceptor) => Box::pin(self.intercept(&**interceptor, durability)).await?,
            None => Vec::new(),
        };
        let room = self.reserve()?;
        self.admit().await?;
        let Some(held) = self.carry_out().await? else {
            return Ok(None);
        };
        let txn = self.assemble(durability)?;
        let tree = Arc::clone(&self.caller.tree);
        if txn.ops.is_empty() {
            let revision = match durability {
                // What it found done may not be durable yet.
                Durability::Sync => tree.metastore.sync().await?,
                Durability::Relaxed => tree.revision().await?,
            };
            return Ok(Some(Committed::new(revision, self.inodes)));
        }
        self.check_size(&txn)?;
        let debug = tracing::enabled!(tracing::Level::DEBUG);
        let guards = if debug { txn.guards.clone() } else { vec![] };
        let view = self.view;
        let (answer, effect) = Sent::new(&tree, txn, self.into_effect(room)).answer().await;
        match answer? {
            Commit::Applied(revision) => {
                if let Some(held) = held {
                    held.committed();
                }
                if let Some(interceptor) = interceptor {
                    intents.into_iter().for_each(|done| interceptor.after(done));
                }
                Ok(Some(Committed::new(revision, effect.inodes)))
            }
            Commit::Conflict { guard } => {
                tree.counters.retries.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(guard = ?guards.get(guard), "lost a race, trying again");
                refresh_topology(&view).await?;
                Ok(None)
            }
        }
    }

    fn reserve(&self) -> Result<Option<Reservation>> {
        let Some(meter) = &self.tree().meter else {
            return Ok(None);
        };
        let (mut stored, mut shown) = (Load::default() - self.erased.load, Load::default());
        let mut fetched = Load::default();
        for slot in self.inodes.values().filter(|slot| slot.is_changed()) {
            let before = slot.base.as_ref().map(|(record, _)| record);
            let change = Load::of(slot.now.as_ref()) - Load::of(before);
            // What a mounted store has is read in before it is removed or replaced.
            if before.is_some_and(|record| record.place == place::EXTERNAL) {
                fetched = fetched + change;
            }
            shown = shown + change;
            stored = stored + change + Load::of(slot.shown());
        }
        // In a fork a removal writes rows, and must pass all the same.
        let removes = shown.is_fewer_files() || self.detaches || !self.orphans.is_empty();
        meter
            .reserve(stored, if removes { shown } else { stored - fetched })
            .map(Some)
    }

    fn check_size(&self, txn: &Txn) -> Result<()> {
        let limits = self.tree().metastore.limits();
        let rows = txn.ops.len() + txn.guards.len();
        if rows > limits.txn_items_max {
            let error = self.too_large().with("rows", rows);
            return Err(error.with("rows_max", limits.txn_items_max));
        }
        let bytes = txn.bytes();
        if bytes > limits.txn_bytes_max {
            let error = self.too_large().with("commit_bytes", bytes);
            return Err(error.with("commit_bytes_max", limits.txn_bytes_max));
        }
        Ok(())
    }

    /// That one commit cannot hold it, and how to go on.
    pub(super) fn too_large(&self) -> Error {
        Error::limit(self.too_large)
    }

    /// Insists on what the request stands on.
    pub async fn check_conditions(&mut self) -> Result<()> {
        let caller = self.caller;
        let conditions = { &caller.tree.hooks }
            .conditions(&caller.tree, &caller.context, self.now)
            .await?;
        self.guards.extend(conditions);
        Ok(())
    }

    /// Whether an inode that was there before, or once, may come to lie elsewhere. An undo makes inodes
    /// under their old numbers.
    fn moves(&self) -> bool {
        let mut named = self.dentries.values().filter(|slot| slot.is_changed());
        let mut parents = self
            .inodes
            .values()
            .filter_map(|slot| Some((slot.base.as_ref()?.0.parent, slot.now.as_ref()?.parent)));
        self.moves_directory
            || named.any(|slot| {
                slot.now
                    .is_some_and(|now| self.operation.is_some() || !self.is_new(now.ino))
            })
            || parents.any(|(before, now)| before != now)
    }

    fn into_effect(self, room: Option<Reservation>) -> Effect {
        Effect {
            moves: self.moves(),
            room,
            inodes: self.inodes,
            dentries: self.dentries,
            touched: &self.touched | &self.timed,
            moves_directory: self.moves_directory,
            detaches: self.detaches,
            pinned: self.pinned,
            orphans: self.orphans,
            erased: self.erased.inodes,
            _removals: self.removals,
        }
    }
}

/// Takes note that directories have moved. The caches know it already: what a commit on its
/// way moves is not in them.
async fn refresh_topology(view: &View<'_>) -> Result<()> {
    let found = view.get(keys::TOPOLOGY).await?;
    let found = found.ok_or_else(|| unreadable("topology"))?;
    let topology = &view.tree.topology;
    topology.fetch_max(found.revision.0, Ordering::AcqRel);
    Ok(())
}

/// A transaction on its way. Dropped before the answer, it goes on in the background: the
/// store may apply it all the same, and then the caches must hear of it.
struct Sent {
    tree: Arc<Tree>,
    commit: BoxFuture<'static, Result<Commit>>,
    /// What is to be done with the answer, until it has been.
    todo: Option<(Effect, Changing)>,
}

impl Sent {
    fn new(tree: &Arc<Tree>, txn: Txn, effect: Effect) -> Self {
        let changing = effect.begin(&tree.cache);
        let metastore = Arc::clone(&tree.metastore);
        Self {
            tree: Arc::clone(tree),
            commit: Box::pin(async move { metastore.commit(txn).await }),
            todo: Some((effect, changing)),
        }
    }

    async fn answer(mut self) -> (Result<Commit>, Effect) {
        let answer = self.commit.as_mut().await;
        let (mut effect, changing) = self.todo.take().expect("an answer comes once");
        effect.settle(&self.tree, changing, &answer);
        (answer, effect)
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        let Some((mut effect, changing)) = self.todo.take() else {
            return;
        };
        // Without a runtime the process is about to end, and the caches with it.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let tree = Arc::clone(&self.tree);
        let commit = std::mem::replace(&mut self.commit, Box::pin(std::future::pending()));
        runtime.spawn(async move { effect.settle(&tree, changing, &commit.await) });
    }
}

/// What a transaction does besides changing the store.
struct Effect {
    inodes: BTreeMap<u64, Slot<InodeRecord>>,
    dentries: BTreeMap<(u64, String), Slot<DentryRecord>>,
    touched: BTreeSet<u64>,
    moves: bool,
    moves_directory: bool,
    detaches: bool,
    room: Option<Reservation>,
    /// Holds the collector off until the outcome is known.
    pinned: Vec<Arc<Pinned>>,
    /// Inodes that lose their last name and were open when this was decided.
    orphans: Vec<u64>,
    erased: BTreeSet<u64>,
    /// Keep those that are removed from being opened until there is an answer.
    _removals: Vec<Removal>,
}

impl Effect {
    /// Drops from the cache what is about to change.
    fn begin(&self, cache: &MetaCache) -> Changing {
        let mut changing = Changing::default();
        for (parent, name) in changed(&self.dentries) {
            cache.change_dentry(&mut changing, *parent, name);
        }
        for ino in self.changed_inodes() {
            cache.change_inode(&mut changing, *ino);
        }
        for dir in &self.touched {
            cache.change_time(&mut changing, *dir);
        }
        changing
    }

    fn changed_inodes(&self) -> impl Iterator<Item = &u64> {
        let others = changed(&self.inodes).filter(|ino| !self.erased.contains(ino));
        others.chain(&self.erased)
    }

    fn settle(&mut self, tree: &Arc<Tree>, changing: Changing, answer: &Result<Commit>) {
        let room = self.room.take().into_iter();
        match answer {
            Ok(Commit::Applied(revision)) => {
                room.for_each(Reservation::applied);
                self.applied(tree, *revision);
            }
            // It may be applied at any time from now on. What it changes stays out of the
            // cache, and what it refers to is not collected, until a restart.
            Err(error) if error.outcome() == Outcome::Unknown => {
                room.for_each(Reservation::in_doubt);
                std::mem::forget(std::mem::take(&mut self.pinned));
            }
            _ => tree.cache.unchanged(changing),
        }
        if self.moves {
            tree.counters.moves.fetch_add(1, Ordering::AcqRel);
        }
        if self.detaches {
            tree.detached.notify_one();
        }
    }

    fn applied(&self, tree: &Arc<Tree>, revision: Revision) {
        tree.counters.commits.fetch_add(1, Ordering::Relaxed);
        for (parent, name) in changed(&self.dentries) {
            let now = self.dentries[&(*parent, name.clone())].now;
            tree.cache.changed_dentry(revision, *parent, name, now);
        }
        for ino in self.changed_inodes() {
            // What a fork shows is worked out again, with the revision of the fork.
            let now = self.inodes[ino]
                .now
                .clone()
                .filter(|_| !self.erased.contains(ino));
            tree.cache.changed_inode(revision, *ino, now);
        }
        for dir in &self.touched {
            tree.cache.changed_time(revision, *dir);
        }
        for ino in &self.orphans {
            tree.hooks.lost_its_names(tree, *ino);
        }
        if self.moves_directory {
            tree.topology.fetch_max(revision.0, Ordering::AcqRel);
        }
    }
}

fn changed<K, T: Clone + PartialEq>(slots: &BTreeMap<K, Slot<T>>) -> impl Iterator<Item = &K> {
    let changed = slots.iter().filter(|(_, slot)| slot.is_changed());
    changed.map(|(key, _)| key)
}

/// What a commit left behind.
pub struct Committed {
    pub revision: Revision,
    inodes: BTreeMap<u64, (InodeRecord, Revision)>,
}

impl Committed {
    fn new(revision: Revision, slots: BTreeMap<u64, Slot<InodeRecord>>) -> Self {
        let inodes = slots.into_iter().filter_map(|(ino, slot)| {
            let unchanged = slot.base.as_ref().filter(|_| !slot.is_changed());
            let since = unchanged.map_or(revision, |(_, since)| *since);
            Some((ino, (slot.now?, since)))
        });
        Self {
            revision,
            inodes: inodes.collect(),
        }
    }

    /// An inode as the commit left it, with the revision that wrote it.
    pub fn inode(&self, ino: u64) -> Option<&(InodeRecord, Revision)> {
        self.inodes.get(&ino)
    }
}
