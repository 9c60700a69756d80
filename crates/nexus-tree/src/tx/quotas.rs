//! Works out what a transaction adds to each quota, and reserves it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::Result;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

use super::{Slot, Tx};
use crate::forks::part_of;
use crate::log::ChangeKind;
use crate::quota::{Load, Marks, Reservation, StorageHold};
use crate::records::{ChangeRecord, InodeRecord, place};
use crate::types::Ino;

mod proposed;

/// About what one change adds to the log, the history and the names, apart from contents.
const CHANGE_BYTES: usize = 256;
/// Ends the search for ancestors in a transaction whose outdated reads form a cycle.
const ANCESTORS_MAX: usize = 1 << 16;

/// What a commit holds of the quotas until its outcome is known.
#[derive(Default)]
pub(super) struct Reserved {
    /// Decided before the transaction is assembled, which moves its changes into the log.
    is_always_allowed: bool,
    pub zone: Option<Reservation>,
    pub directories: Vec<Reservation>,
    storage: Option<StorageHold>,
    shared_gate: Option<OwnedRwLockReadGuard<()>>,
    exclusive_gate: Option<OwnedRwLockWriteGuard<()>>,
}

/// The state before or after the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum When {
    Before,
    After,
}

impl When {
    fn of<T>(self, slot: &Slot<T>) -> Option<&T> {
        match self {
            Self::Before => slot.base.as_ref().map(|(record, _)| record),
            Self::After => slot.now.as_ref(),
        }
    }
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    pub(super) fn nothing_reserved(&self) -> Reserved {
        Reserved {
            is_always_allowed: self.is_always_allowed(),
            ..Reserved::default()
        }
    }

    /// Reserves the quota that was imposed on the zone, and its storage quota.
    pub(super) async fn reserve_in_zone(&self) -> Result<Reserved> {
        let (tree, mut reserved) = (self.tree(), self.nothing_reserved());
        if let Some(meter) = &tree.meter {
            let (stored, judged) = self.zone_load();
            reserved.zone = Some(meter.reserve(stored, judged)?);
        }
        if tree.quotas.storage.is_on() && !reserved.is_always_allowed {
            reserved.storage = Some(tree.quotas.storage.reserve(self.row_bytes()).await?);
        }
        Ok(reserved)
    }

    /// Returns the change of the zone's usage, and the part of it for which a quota may refuse it.
    fn zone_load(&self) -> (Load, Load) {
        let erased = self.erased.loads.values();
        let mut stored = erased.fold(Load::default(), |sum, load| sum - *load);
        let (mut shown, mut fetched) = (Load::default(), Load::default());
        for (ino, slot) in self.inodes.iter().filter(|(_, slot)| slot.is_changed()) {
            let before = When::Before.of(slot);
            let change = Load::of(slot.now.as_ref()) - Load::of(before);
            // Content in an attached store is imported before it is removed or replaced.
            if before.is_some_and(|record| record.place == place::EXTERNAL) {
                fetched += change;
            }
            // An update writes the first row of an inherited file that it removes while it is open.
            if before.is_some() || !self.orphans.contains(ino) {
                shown += change;
            }
            stored += change + Load::of(slot.shown());
        }
        // In a fork a removal writes rows, but it must succeed even if the quota is full.
        let removes = shown.is_fewer_files() || self.detaches || !self.orphans.is_empty();
        (stored, if removes { shown } else { stored - fetched })
    }

    /// Returns whether the transaction only removes, administers, or mirrors an attached store.
    fn is_always_allowed(&self) -> bool {
        use ChangeKind::*;
        let is_allowed = |change: &ChangeRecord| match ChangeKind::of_code(change.kind) {
            Some(FileDelete | DirDelete) => true,
            Some(FileWrite | DirCreate) => self
                .loaded_inode(change.ino)
                .is_some_and(Load::is_elsewhere),
            Some(SnapshotCreate | WorkspaceRegister) | None => false,
            Some(kind) => kind.leaves_files(),
        };
        // A write to an open file without a name is not in the log.
        let writes_orphan = |slot: &Slot<InodeRecord>| match (&slot.base, &slot.now) {
            (Some((before, _)), Some(now)) => before.links == 0 && before.version != now.version,
            _ => false,
        };
        self.makes_room
            || self.changes.iter().all(is_allowed) && !self.inodes.values().any(writes_orphan)
    }

    /// Estimates by how much the metastore grows.
    fn row_bytes(&self) -> u64 {
        let inodes = self.inodes.values().filter(|slot| slot.is_changed());
        let inodes = inodes.filter_map(|slot| Some(slot.now.as_ref()?.inline.len() + CHANGE_BYTES));
        let values = self.metadata.values().filter(|slot| slot.is_changed());
        let values = values.filter_map(|slot| Some(slot.now.as_ref()?.len()));
        let deltas = self.deltas.values().map(|(delta, _)| delta.row.len());
        (CHANGE_BYTES + inodes.chain(values).chain(deltas).sum::<usize>()) as u64
    }

    /// Reserves the quotas of directories. Returns false if the transaction must restart. No other
    /// commit may be awaited while `reserved` is held.
    pub(super) async fn reserve_in_directories(&self, reserved: &mut Reserved) -> Result<bool> {
        if self.inodes.is_empty() && self.dentries.is_empty() {
            return Ok(true);
        }
        let quotas = &self.tree().quotas.directories;
        loop {
            let gate = Arc::clone(&quotas.gate).read_owned().await;
            let marks = quotas.marks();
            if marks.depend_on_place() && !self.moved_directories().is_empty() {
                drop(gate);
                Box::pin(self.note_removal_from_proposal()).await?;
                return Box::pin(self.reserve_for_move(reserved)).await;
            }
            if !marks.is_empty() {
                let mut charges = Charges::new(self, Arc::clone(&marks));
                Box::pin(charges.add_inodes()).await?;
                if charges.touch_frozen() {
                    drop(gate);
                    drop(quotas.turn().await);
                    continue;
                }
                reserved.directories = charges.reserve(reserved.is_always_allowed)?;
                let proposed = Box::pin(self.reserve_at_origin(&marks)).await?;
                reserved.directories.extend(proposed);
            }
            reserved.shared_gate = Some(gate);
            return Ok(true);
        }
    }

    async fn reserve_for_move(&self, reserved: &mut Reserved) -> Result<bool> {
        let (tree, quotas) = (self.tree(), &self.tree().quotas.directories);
        let turn = quotas.turn().await;
        // The previous move may still be in flight.
        drop(quotas.gate.read().await);
        if self.moves_directory && tree.topology.load(Ordering::Acquire) != self.topology.0 {
            return Ok(false);
        }
        let (mut charges, moved) = (Charges::new(self, quotas.marks()), self.moved_directories());
        let mut crossing = BTreeSet::new();
        for dir in &moved {
            if charges.above(When::Before, *dir).await? != charges.above(When::After, *dir).await? {
                crossing.insert(*dir);
            }
        }
        if !crossing.is_empty() {
            turn.freeze(crossing.clone()).await;
            // A mount may defer changes only outside the directories that have quotas.
            tree.subtree_leases.recall_own(&self.caller.context);
        }
        let changed = self.charged_inodes();
        for dir in crossing {
            let mut load = tree.load_below(dir, &changed, &moved).await?;
            if !changed.contains(&dir) {
                load += Load::of(tree.inode_rows(&[dir]).await?[0].as_ref());
            }
            charges.add(dir, load, load).await?;
        }
        reserved.exclusive_gate = Some(Arc::clone(&quotas.gate).write_owned().await);
        charges.add_inodes().await?;
        reserved.directories = charges.reserve(reserved.is_always_allowed)?;
        Ok(true)
    }

    /// Returns the directories that gain or lose a name, and may have entries.
    fn moved_directories(&self) -> BTreeSet<u64> {
        let names = self.dentries.values().filter(|slot| slot.is_changed());
        let named = names.flat_map(|slot| [When::Before.of(slot), When::After.of(slot)]);
        let lasts = |slot: &Slot<InodeRecord>| slot.base.is_some() && slot.now.is_some();
        let dirs = named.flatten().filter(|it| it.is_dir()).map(|it| it.ino);
        dirs.filter(|dir| self.inodes.get(dir).is_none_or(lasts))
            .collect()
    }

    /// Returns the inodes whose rows change.
    fn charged_inodes(&self) -> BTreeSet<u64> {
        let changed = self.inodes.iter().filter(|(_, slot)| slot.is_changed());
        let changed = changed.map(|(ino, _)| ino).chain(self.erased.loads.keys());
        changed.copied().collect()
    }

    /// Returns the directory that has an inode's primary name, if that name exists.
    async fn directory_of(&self, when: When, ino: u64) -> Result<Option<u64>> {
        // The view does not show the directories that an update brings.
        if let Some(fork) = &self.forked.updated
            && fork.is_with(part_of(ino))
        {
            return Ok(match ino == fork.root() {
                true => self.view.directory_above(ino).await?,
                false => Some(fork.root()),
            });
        }
        let name_of = |record: &InodeRecord| (record.parent, record.name.clone());
        let name = match self.inodes.get(&ino) {
            Some(slot) => when.of(slot).map(name_of),
            None => self.view.inode(ino).await?.map(|it| name_of(&it.record)),
        };
        let Some(name) = name.filter(|_| ino != Ino::ROOT.0) else {
            return Ok(None);
        };
        let dentry = match self.dentries.get(&name) {
            Some(slot) => when.of(slot).copied(),
            None => self
                .view
                .stored_dentry(name.0, &name.1)
                .await?
                .map(|it| it.0),
        };
        Ok(dentry.filter(|dentry| dentry.ino == ino).map(|_| name.0))
    }
}

/// What a transaction adds to the marked directories below the root.
struct Charges<'t, 'a> {
    tx: &'t Tx<'a>,
    marks: Arc<Marks>,
    /// The marked directories at and above each directory that was looked up.
    known: HashMap<(When, u64), Vec<u64>>,
    loads: BTreeMap<u64, Load>,
    /// The files that get a hard link in a directory for which they do not count.
    linked: BTreeMap<u64, Load>,
}

#[nexus_macros::declare_send]
impl<'t, 'a> Charges<'t, 'a> {
    fn new(tx: &'t Tx<'a>, marks: Arc<Marks>) -> Self {
        Self {
            tx,
            marks,
            known: HashMap::new(),
            loads: BTreeMap::new(),
            linked: BTreeMap::new(),
        }
    }

    /// Returns the marked directories for which an inode counts.
    async fn above(&mut self, when: When, ino: u64) -> Result<Vec<u64>> {
        match self.tx.directory_of(when, ino).await? {
            Some(dir) => self.at_and_above(when, dir).await,
            None => Ok(Vec::new()),
        }
    }

    async fn at_and_above(&mut self, when: When, dir: u64) -> Result<Vec<u64>> {
        let (mut marked, mut next) = (Vec::new(), Some(dir));
        for _ in 0..ANCESTORS_MAX {
            let Some(here) = next.filter(|here| *here != Ino::ROOT.0) else {
                break;
            };
            if let Some(known) = self.known.get(&(when, here)) {
                marked.extend(known);
                break;
            }
            marked.extend(self.marks.has(here).then_some(here));
            next = self.tx.directory_of(when, here).await?;
        }
        self.known.insert((when, dir), marked.clone());
        Ok(marked)
    }

    /// Takes `before` from the old place of an inode, and adds `after` to its new place.
    async fn add(&mut self, ino: u64, before: Load, after: Load) -> Result<()> {
        for (when, load) in [
            (When::Before, Load::default() - before),
            (When::After, after),
        ] {
            for dir in self.above(when, ino).await? {
                *self.loads.entry(dir).or_default() += load;
            }
        }
        Ok(())
    }

    async fn add_inodes(&mut self) -> Result<()> {
        if !self.marks.depend_on_place() {
            return Ok(());
        }
        let tx = self.tx;
        for ino in tx.charged_inodes() {
            let slot = &tx.inodes[&ino];
            let erased = tx.erased.loads.get(&ino).copied().unwrap_or_default();
            let before = Load::of(When::Before.of(slot)) - Load::of(slot.shown()) + erased;
            self.add(ino, before, Load::of(slot.now.as_ref())).await?;
        }
        for ((ino, parent, _), is_added) in &tx.other_names {
            if !is_added {
                continue;
            }
            let counted = self.above(When::After, *ino).await?;
            for dir in self.at_and_above(When::After, *parent).await? {
                if !counted.contains(&dir) {
                    *self.linked.entry(dir).or_default() += Load::of(tx.loaded_inode(*ino));
                }
            }
        }
        Ok(())
    }

    fn touch_frozen(&self) -> bool {
        self.marks.frozen.iter().any(|top| {
            *top == Ino::ROOT.0 || self.loads.contains_key(top) || self.tx.inodes.contains_key(top)
        })
    }

    fn reserve(self, is_allowed: bool) -> Result<Vec<Reservation>> {
        let (meters, mut reserved) = (&self.marks.meters, Vec::new());
        if let Some(meter) = meters.get(&Ino::ROOT.0) {
            let (stored, judged) = self.tx.zone_load();
            reserved.push(meter.reserve(stored, judged)?);
        }
        let is_allowed = is_allowed || self.tx.exceeds_quotas;
        let reserve = |(dir, load): (u64, Load)| {
            let judged = if is_allowed { Load::default() } else { load };
            meters.get(&dir).map(|meter| meter.reserve(load, judged))
        };
        // A linked file must fit, because it counts here once its primary name is removed.
        for tried in self.linked.into_iter().filter_map(reserve) {
            drop(tried?);
        }
        for reservation in self.loads.into_iter().filter_map(reserve) {
            reserved.push(reservation?);
        }
        Ok(reserved)
    }
}
