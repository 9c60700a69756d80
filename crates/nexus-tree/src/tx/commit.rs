//! Sends a transaction to the metastore, and updates the caches and the quota according to the
//! result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{BoxFuture, OptionFuture};
use nexus_kernel::{Commit, Durability, Error, Outcome, Result, Revision, Txn};
use nexus_service_api::Context;
use tokio::runtime::Handle;
use tokio::sync::OwnedRwLockReadGuard;

use super::quotas::Reserved;
use super::{Slot, Tx};
use crate::cache::{Changing, MetaCache};
use crate::callbacks::Removal;
use crate::content::Pinned;
use crate::directory_leases::{Changed, Ticket};
use crate::forks::part_of;
use crate::keys;
use crate::quota::Reservation;
use crate::records::{DentryRecord, InodeRecord, unreadable};
use crate::tree::Tree;
use crate::view::View;

mod preparing;

pub(crate) use preparing::Preparation;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Commits the transaction, provided that the request's leases are still held. Returns `None`
    /// after a conflict, in which case the caller should retry.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped after the commit was sent, the commit continues in the background.
    pub fn commit(
        self,
        durability: Durability,
    ) -> impl Future<Output = Result<Option<Committed>>> + Send {
        self.commit_or_prepare(durability, None)
    }

    /// Works like [`commit`](Self::commit). With a preparation, the transaction is only stored.
    pub(crate) async fn commit_or_prepare(
        self,
        durability: Durability,
        preparation: Option<&Preparation<'_>>,
    ) -> Result<Option<Committed>> {
        let caller = self.caller;
        let leased = self.leased_by_others(self.logged_inos());
        if !leased.is_empty() {
            let leases = &caller.tree.subtree_leases;
            Box::pin(leases.recall(&caller.context, Some(leased.as_slice()))).await;
        }
        match self.try_commit(durability, preparation).await {
            // The transaction holds nothing any more, so the broker can commit.
            Err(error) => caller.tree.make_room_after(error).await.map(|()| None),
            committed => committed,
        }
    }

    async fn try_commit(
        mut self,
        durability: Durability,
        preparation: Option<&Preparation<'_>>,
    ) -> Result<Option<Committed>> {
        if !self.unconditional {
            self.check_conditions().await?;
        }
        let mounts = &self.tree().mounts;
        let unmounts = !mounts.is_empty() && Box::pin(self.check_mounts()).await?;
        let may_pause = !self.ignores_pause && !self.changes.is_empty();
        let interceptor = self.caller.interceptor(false);
        let intents = match interceptor {
            Some(interceptor) => Box::pin(self.intercept(&**interceptor, durability)).await?,
            None => Vec::new(),
        };
        let _removing = OptionFuture::from(unmounts.then(|| mounts.removals.read())).await;
        if unmounts && !Box::pin(self.subzones_are_empty()).await? {
            return Ok(None);
        }
        let mut room = self.reserve_in_zone().await?;
        self.admit().await?;
        let Some(held) = self.carry_out().await? else {
            return Ok(None);
        };
        // Keys and roles are service rows.
        let permissions = unmounts || !self.service_rows.is_empty();
        // Assembling takes the changes out of the transaction.
        let logged: Vec<u64> = self.logged_inos().collect();
        let txn = self.assemble(durability)?;
        let tree = Arc::clone(&self.caller.tree);
        if txn.ops.is_empty() {
            let revision = revision_found(&tree, durability).await?;
            return Ok(Some(Committed::new(revision, self.inodes)));
        }
        self.check_size(&txn)?;
        let debug = tracing::enabled!(tracing::Level::DEBUG);
        let guards = if debug { txn.guards.clone() } else { vec![] };
        let (view, author) = (self.view, &self.caller.context);
        let admitted = OptionFuture::from(may_pause.then(|| mounts.admit_commit())).await;
        let has_room = self.reserve_in_directories(&mut room).await?;
        // A subtree lease is either found here, or granted after this commit has ended.
        let ticket = tree.directory_leases.begin_commit(author);
        if !has_room || !self.leased_by_others(logged).is_empty() {
            return Ok(None);
        }
        let mut effect = self.into_effect(room, unmounts);
        effect.admitted = admitted;
        if let Some(preparation) = preparation {
            drop(ticket);
            return Box::pin(preparation.store(&tree, txn, effect, intents)).await;
        }
        effect.recall = Some((ticket, permissions));
        let (answer, mut effect) = InFlightCommit::new(&tree, txn, effect).answer().await;
        match answer? {
            Commit::Applied(revision) => {
                if let Some(held) = held {
                    held.committed();
                }
                if let Some(interceptor) = interceptor {
                    intents.into_iter().for_each(|done| interceptor.after(done));
                }
                if let Some((ticket, changed)) = effect.take_recall(&tree) {
                    Box::pin(tree.directory_leases.end_commit(ticket, author, &changed)).await;
                }
                Ok(Some(Committed::new(revision, effect.inodes)))
            }
            Commit::Conflict { guard } => {
                tree.counters.retries.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(guard = ?guards.get(guard), "the commit conflicted with another commit; retrying");
                refresh_topology(&view).await?;
                Ok(None)
            }
        }
    }

    /// Returns the inodes that the commit's changes name, and their directories.
    fn logged_inos(&self) -> impl Iterator<Item = u64> {
        self.changes.iter().flat_map(|it| [it.ino, it.parent])
    }

    /// Returns an inode of each other client whose subtree leases the commit must recall. Most
    /// requests have recalled them already, but not one that began before the lease, a write
    /// through an open file, a local mount or a service.
    fn leased_by_others(&self, logged: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let (leases, author) = (&self.caller.tree.subtree_leases, &self.caller.context);
        if !leases.are_held_by_others(author) {
            return Vec::new();
        }
        let (mut inos, mut unlinked) = (Vec::from_iter(logged), Vec::new());
        for ((parent, _), slot) in self.dentries.iter().filter(|(_, slot)| slot.is_changed()) {
            inos.push(*parent);
            unlinked.extend(slot.base.map(|(old, _)| old.ino));
        }
        leases.in_the_way(author, &inos, &unlinked)
    }

    /// Fails as soon as the steps so far cannot fit in one commit. Without this check, a short batch
    /// of copies could fill the memory before its rows are counted.
    pub(crate) fn check_rows_so_far(&self) -> Result<()> {
        let rows_max = self.tree().metastore.limits().txn_items_max;
        if self.inodes.len() + self.dentries.len() + self.metadata.len() > rows_max {
            return Err(self.too_large().with("rows_max", rows_max));
        }
        Ok(())
    }

    /// Fails if the inline contents of the new files alone are too large for one commit. Copies
    /// share these bytes only until their rows are encoded.
    pub(crate) fn check_inline_bytes(&self) -> Result<()> {
        let bytes_max = self.tree().metastore.limits().txn_bytes_max;
        let new = self.inodes.values().filter(|slot| slot.base.is_none());
        let sizes = new.filter_map(|slot| Some(slot.now.as_ref()?.inline.len()));
        if sizes.sum::<usize>() > bytes_max {
            return Err(self.too_large().with("commit_bytes_max", bytes_max));
        }
        Ok(())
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

    /// Returns the error for a transaction that exceeds the size of one commit.
    pub(super) fn too_large(&self) -> Error {
        Error::limit(self.too_large)
    }

    /// Checks the leases that the request is fenced by, and adds guards for them.
    pub async fn check_conditions(&mut self) -> Result<()> {
        let caller = self.caller;
        let conditions = { &caller.tree.hooks }
            .conditions(&caller.tree, &caller.context, self.now)
            .await?;
        self.guards.extend(conditions);
        Ok(())
    }

    /// Returns whether the commit may change the location of a current or former inode. An undo
    /// recreates inodes under their old numbers.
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

    fn into_effect(self, room: Reserved, unmounts: bool) -> CommitEffects {
        CommitEffects {
            unmounts,
            admitted: None,
            recall: None,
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
            updated: self.forked.updated.map_or_else(Vec::new, |it| it.numbers()),
            _removals: self.removals,
        }
    }
}

/// Returns the revision for a transaction that has nothing to write. The state that it has found may
/// not be durable yet.
async fn revision_found(tree: &Tree, durability: Durability) -> Result<Revision> {
    match durability {
        Durability::Sync => tree.metastore.sync().await,
        Durability::Relaxed => tree.revision().await,
    }
}

/// Reloads the topology revision after directories have moved. The caches need no update, because
/// the entries that an in-flight commit moves are already evicted.
async fn refresh_topology(view: &View<'_>) -> Result<()> {
    // The read would wait for this part, which updates the revision itself.
    if view
        .tree
        .prepared
        .part()
        .is_some_and(|part| part.writes(keys::TOPOLOGY))
    {
        return Ok(());
    }
    let found = view.get(keys::TOPOLOGY).await?;
    let found = found.ok_or_else(|| unreadable("topology"))?;
    let topology = &view.tree.topology;
    topology.fetch_max(found.revision.0, Ordering::AcqRel);
    Ok(())
}

/// A transaction that has been sent. If it is dropped before the result arrives, it continues in
/// the background, because the store may still apply it. The caches must then be updated, including
/// those of mounts.
struct InFlightCommit {
    tree: Arc<Tree>,
    commit: BoxFuture<'static, Result<Commit>>,
    /// The work to do when the result arrives. It is `None` once that work is done.
    todo: Option<(CommitEffects, Changing)>,
}

impl InFlightCommit {
    fn new(tree: &Arc<Tree>, txn: Txn, effect: CommitEffects) -> Self {
        let changing = effect.begin(&tree.cache);
        let metastore = Arc::clone(&tree.metastore);
        Self {
            tree: Arc::clone(tree),
            commit: Box::pin(async move { metastore.commit(txn).await }),
            todo: Some((effect, changing)),
        }
    }

    async fn answer(mut self) -> (Result<Commit>, CommitEffects) {
        let answer = self.commit.as_mut().await;
        let (mut effect, changing) = self.todo.take().expect("an answer comes once");
        effect.finalise(&self.tree, changing, &answer);
        (answer, effect)
    }
}

impl Drop for InFlightCommit {
    fn drop(&mut self) {
        let Some((mut effect, changing)) = self.todo.take() else {
            return;
        };
        // Without a runtime the process is about to exit, so the caches no longer matter.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let tree = Arc::clone(&self.tree);
        let commit = std::mem::replace(&mut self.commit, Box::pin(std::future::pending()));
        runtime.spawn(async move {
            let answer = commit.await;
            effect.finalise(&tree, changing, &answer);
            let is_applied = matches!(answer, Ok(Commit::Applied(_)));
            let recall = effect.take_recall(&tree).filter(|_| is_applied);
            drop(effect);
            if let Some((ticket, changed)) = recall {
                // The author gets no response, so its own leases are recalled too.
                let (leases, nobody) = (&tree.directory_leases, Context::system());
                Box::pin(leases.end_commit(ticket, &nobody, &changed)).await;
            }
        });
    }
}

/// The in-memory effects of a transaction.
struct CommitEffects {
    inodes: BTreeMap<u64, Slot<InodeRecord>>,
    dentries: BTreeMap<(u64, String), Slot<DentryRecord>>,
    touched: BTreeSet<u64>,
    moves: bool,
    moves_directory: bool,
    detaches: bool,
    unmounts: bool,
    /// Makes a pause of commits wait for this one.
    admitted: Option<OwnedRwLockReadGuard<()>>,
    /// The commit's place among those that recall directory leases, and whether it may change
    /// permissions. A prepared part has none, because it recalls them when it is stored.
    recall: Option<(Ticket, bool)>,
    room: Reserved,
    /// Protects content from the collector until the outcome is known.
    pinned: Vec<Arc<Pinned>>,
    /// Inodes that lose their last name and were open when the step was applied.
    orphans: Vec<u64>,
    erased: BTreeSet<u64>,
    /// The parts of the fork that is updated.
    updated: Vec<u64>,
    /// Guards that prevent removed inodes from being opened until the result arrives.
    _removals: Vec<Removal>,
}

impl CommitEffects {
    /// Evicts the entries that are about to change from the cache.
    fn begin(&self, cache: &MetaCache) -> Changing {
        let mut changing = Changing::default();
        cache.change_parts(&mut changing, &self.updated);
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

    /// Returns what the commit must recall, unless there are no directory leases.
    fn take_recall(&mut self, tree: &Tree) -> Option<(Ticket, Changed)> {
        let (ticket, permissions) = self.recall.take()?;
        (!tree.directory_leases.is_empty()).then(|| (ticket, self.for_leases(permissions)))
    }

    fn for_leases(&self, permissions: bool) -> Changed {
        let dentries = self.dentries.iter().filter(|(_, slot)| slot.is_changed());
        let parents = dentries.clone().map(|((parent, _), _)| parent);
        let unlinked = dentries
            .clone()
            .filter_map(|(_, slot)| Some(slot.base?.0.ino));
        let entries = dentries.filter_map(|((parent, _), slot)| Some((*parent, slot.now?.ino)));
        let inos = self.changed_inodes().chain(parents).chain(&self.touched);
        Changed {
            inos: inos.copied().chain(unlinked).collect(),
            entries: entries.collect(),
            moves_directory: self.moves_directory || self.detaches,
            permissions,
            parts: self.updated.clone(),
        }
    }

    fn finalise(&mut self, tree: &Arc<Tree>, changing: Changing, answer: &Result<Commit>) {
        // The rest of `reserved` is released last, when the caches show the outcome.
        let mut reserved = std::mem::take(&mut self.room);
        let room = reserved.directories.drain(..).chain(reserved.zone.take());
        match answer {
            Ok(Commit::Applied(revision)) => {
                room.for_each(Reservation::applied);
                self.pinned.iter().for_each(|pinned| pinned.committed());
                self.applied(tree, *revision);
            }
            // The commit may still be applied at any time. Until a restart, its entries stay out of
            // the cache and its contents are not collected.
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
        if self.unmounts {
            tree.mounts.note_removal();
        }
        self.admitted = None;
    }

    fn applied(&self, tree: &Arc<Tree>, revision: Revision) {
        tree.counters.commits.fetch_add(1, Ordering::Relaxed);
        for (parent, name) in changed(&self.dentries) {
            let now = self.dentries[&(*parent, name.clone())].now;
            tree.cache.changed_dentry(revision, *parent, name, now);
        }
        for ino in self.changed_inodes() {
            // An erased inode is not cached. If it is inherited, the next read recomputes it with
            // the fork's revision.
            let now = self.inodes[ino]
                .now
                .clone()
                .filter(|_| !self.erased.contains(ino));
            tree.cache.changed_inode(revision, *ino, now);
        }
        for dir in &self.touched {
            tree.cache.changed_time(revision, *dir);
        }
        tree.cache.changed_parts(revision, &self.updated);
        // A name counts for the part that it leads into, so that placing a fork changes no origin.
        let names = self.dentries.values().filter(|slot| slot.is_changed());
        let named = names.flat_map(|slot| [slot.base.map(|(old, _)| old), slot.now]);
        let inos = named
            .flatten()
            .map(|it| it.ino)
            .chain(changed(&self.inodes).copied());
        tree.cache.forks.note_changes(revision, inos.map(part_of));
        for ino in &self.orphans {
            let last = self.inodes.get(ino).and_then(|slot| slot.now.as_ref());
            if last.is_some_and(|it| it.departure(*ino).is_some()) {
                tree.hooks.left_zone(*ino);
            }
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

/// The result of a successful commit.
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

    /// Returns an inode's state after the commit, with the revision that wrote it.
    pub fn inode(&self, ino: u64) -> Option<&(InodeRecord, Revision)> {
        self.inodes.get(&ino)
    }
}
