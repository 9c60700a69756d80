//! Copy-on-write handling of forks in a transaction: tracking inherited entries, and writing the
//! rows that their first change requires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Guard, KeyRange, Op, Result, Revision, Txn};

use super::{Slot, Tx};
use crate::cache::CachedDentry;
use crate::forks::{Part, WHITEOUT, is_forked, part_of};
use crate::keys;
use crate::records::{self, DentryRecord, InodeRecord};

mod updating;

#[derive(Default)]
pub(super) struct Forked {
    /// The additional names of inherited files that have hard links.
    pub names: BTreeMap<u64, Vec<(u64, String)>>,
    /// The inherited metadata of inodes. It is `None` for an inode that has its own metadata rows.
    metadata: BTreeMap<u64, Option<BTreeMap<String, Bytes>>>,
    /// The pins of the forks that this transaction's names point into.
    pins: BTreeSet<Bytes>,
    /// Files that may outlive their fork's base revision, and so get their own rows for everything
    /// that they inherit.
    leaving: BTreeSet<u64>,
    /// The fork that this transaction updates.
    pub updated: Option<Arc<Part>>,
    /// The rows that the update deletes, so that their keys are inherited again.
    deleted: BTreeSet<Bytes>,
}

impl Forked {
    /// Returns the operation that removes a row. In a fork it writes a whiteout, so that the origin's
    /// entry does not reappear.
    pub(super) fn removal(&self, ino: u64, key: Bytes) -> Op {
        match is_forked(ino) && !self.deleted.contains(&key) {
            true => Op::Put(key, WHITEOUT),
            false => Op::Delete(key),
        }
    }
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Creates the slot for an inode that was read, noting whether it has a row.
    pub(super) async fn inode_slot(
        &mut self,
        ino: u64,
        base: Option<(InodeRecord, Revision)>,
    ) -> Result<Slot<InodeRecord>> {
        if !is_forked(ino) {
            return Ok(Slot::read(base));
        }
        let key = keys::inode(ino);
        let since = base.as_ref().map(|(_, since)| *since);
        let row = self.row_of(ino, &key, since).await?;
        let slot = Slot::forked(base, row);
        if let Some(record) = slot.shown().filter(|it| it.links > 1 && !it.is_dir()) {
            let names = self.view.names_of(ino, record).await?;
            self.forked
                .names
                .insert(ino, names.into_iter().skip(1).collect());
        }
        Ok(slot)
    }

    pub(super) async fn dentry_slot(
        &self,
        (parent, name): &(u64, String),
        base: CachedDentry,
    ) -> Result<Slot<DentryRecord>> {
        if !is_forked(*parent) {
            return Ok(Slot::read(base));
        }
        let key = keys::dentry(*parent, name);
        let since = base.map(|(_, since)| since);
        let row = self.row_of(*parent, &key, since).await?;
        Ok(Slot::forked(base, row))
    }

    /// Returns the revision of the row or whiteout behind a value that was read, or `None` if there
    /// is no row.
    async fn row_of(
        &self,
        ino: u64,
        key: &Bytes,
        since: Option<Revision>,
    ) -> Result<Option<Revision>> {
        if let Some(since) = since {
            let shown = self.view.is_row_shown(ino, key, since).await?;
            return Ok(Some(since).filter(|_| !shown));
        }
        // A row that is not a whiteout was written concurrently. Returning `None` makes the absence
        // guard fail.
        let row = self.view.get(key).await?;
        let whiteout = row.filter(|row| row.bytes == WHITEOUT);
        Ok(whiteout.map(|row| row.revision))
    }

    /// Returns the inherited metadata of an inode that has no metadata rows of its own.
    pub(super) async fn shown_metadata(
        &mut self,
        ino: u64,
    ) -> Result<Option<&BTreeMap<String, Bytes>>> {
        if !is_forked(ino) {
            return Ok(None);
        }
        if !self.forked.metadata.contains_key(&ino) {
            let shown = self.view.shown_metadata(ino).await?;
            self.forked.metadata.insert(ino, shown);
        }
        Ok(self.forked.metadata[&ino].as_ref())
    }

    /// Pins a fork's base revisions if a name outside the fork points into it.
    pub(super) async fn lead_into_fork(&mut self, parent: u64, dentry: DentryRecord) -> Result<()> {
        let ino = dentry.ino;
        if part_of(parent) == part_of(ino) || !is_forked(ino) {
            return Ok(());
        }
        if !dentry.is_dir() {
            self.outlives_fork(ino).await?;
        }
        let Some(part) = self.tree().part(part_of(ino)).await? else {
            return Ok(());
        };
        for (revision, pin) in self.tree().pins_of_fork(&part).await? {
            if self.forked.pins.insert(pin.clone()) {
                self.hold_revision(revision, pin).await?;
            }
        }
        Ok(())
    }

    /// Notes that a file may outlive its fork and the fork's base revision, because it has a name
    /// outside the fork or is unlinked and open.
    pub(super) async fn outlives_fork(&mut self, ino: u64) -> Result<()> {
        if self.shown_metadata(ino).await?.is_some() {
            self.forked.leaving.insert(ino);
        }
        Ok(())
    }

    /// Requires that no other commit changes the names in a fork's directory from now on. It guards
    /// a single row, because a directory can have more whiteouts than one commit can guard.
    pub async fn watch_names(&mut self, dir: u64) -> Result<()> {
        self.read_guarded(keys::names_of_fork(dir)).await?;
        Ok(())
    }

    /// Returns guards that a directory outside any fork contains only the names that this
    /// transaction tracks.
    pub(super) fn empty_around_known(&self, dir: u64) -> Vec<Guard> {
        let mut rest = keys::dentries(dir, None);
        let mut guards = Vec::new();
        // The tracked names have their own guards.
        for (name, _) in self.pending_names(dir) {
            let gap = KeyRange {
                start: rest.start,
                end: keys::dentry(dir, name),
            };
            rest.start = keys::dentries(dir, Some(name)).start;
            guards.push(Guard::RangeEmpty(gap));
        }
        guards.push(Guard::RangeEmpty(rest));
        guards
    }

    /// Rewrites the row that `watch_names` guards, for each fork directory whose names change.
    fn assemble_watched_names(&self, txn: &mut Txn) {
        let changed = self.dentries.iter().filter(|(_, slot)| slot.is_changed());
        let mut last = None;
        for ((dir, _), _) in changed.filter(|((dir, _), _)| is_forked(*dir)) {
            let goes = { self.inodes.get(dir) }.is_some_and(|slot| slot.now.is_none());
            if last != Some(*dir) && !goes {
                let row = keys::names_of_fork(*dir);
                txn.ops.push(Op::Put(row, Bytes::new()));
            }
            last = Some(*dir);
        }
    }

    /// Adds the rows that the first change of an inherited entry requires, and maintains the index
    /// of names that cross between parts.
    pub(super) fn assemble_forked(&mut self, txn: &mut Txn) {
        self.assemble_shown_names(txn);
        self.assemble_shown_metadata(txn);
        self.assemble_watched_names(txn);
        let mut files_come = false;
        for ((parent, name), slot) in self.dentries.iter().filter(|(_, slot)| slot.is_changed()) {
            let crosses = |dentry: &DentryRecord| part_of(dentry.ino) != part_of(*parent);
            let before = slot.base.map(|(dentry, _)| dentry).filter(crosses);
            let now = slot.now.filter(crosses);
            if before.is_none() && now.is_none() {
                continue;
            }
            // A concurrent fork must not miss any name that crosses between parts.
            if let Some(dentry) = now {
                let is_dir = dentry.is_dir();
                self.moves_directory |= is_dir;
                files_come |= !is_dir;
            }
            let key = |dentry: DentryRecord| keys::border(part_of(dentry.ino), *parent, name);
            txn.ops.extend(before.map(|dentry| Op::Delete(key(dentry))));
            let put = now.map(|dentry| Op::Put(key(dentry), records::encode(&dentry)));
            txn.ops.extend(put);
        }
        if files_come {
            let crossed = Bytes::from_static(keys::FILES_CROSSED);
            txn.ops.push(Op::Put(crossed, Bytes::new()));
        }
    }

    /// Writes rows for the additional names of an inherited file that gets its own row.
    fn assemble_shown_names(&self, txn: &mut Txn) {
        for (ino, names) in &self.forked.names {
            let changed = self.inodes.get(ino).filter(|slot| slot.is_changed());
            let there = changed.is_some_and(|slot| slot.now.is_some());
            for (parent, name) in names.iter().filter(|_| there) {
                let decided = self.other_names.get(&(*ino, *parent, name.clone()));
                if decided.is_none() {
                    let key = keys::extra_name(*ino, *parent, name);
                    txn.ops.push(Op::Put(key, Bytes::new()));
                }
            }
        }
    }

    /// Writes rows for all inherited metadata of an inode that gets its first metadata row.
    fn assemble_shown_metadata(&self, txn: &mut Txn) {
        for (ino, shown) in &self.forked.metadata {
            let Some(shown) = shown else { continue };
            let own = keys::own_metadata(*ino);
            let slots = || {
                self.metadata
                    .range((*ino, String::new())..(ino + 1, String::new()))
            };
            let leaves = self.forked.leaving.contains(ino);
            if leaves || slots().next().is_some() {
                txn.guards.push(Guard::Absent(own.clone()));
            }
            if !leaves && !slots().any(|(_, slot)| slot.is_changed()) {
                continue;
            }
            txn.ops.push(Op::Put(own, Bytes::new()));
            for (key, value) in shown {
                let slot = self.metadata.get(&(*ino, key.clone()));
                if slot.is_none_or(|slot| !slot.is_changed()) {
                    txn.ops
                        .push(Op::Put(keys::metadata(*ino, key), value.clone()));
                    txn.ops
                        .push(Op::Put(keys::metadata_index(key, *ino), Bytes::new()));
                }
            }
        }
    }
}
