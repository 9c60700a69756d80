//! Converts a transaction's reads and writes into metastore guards and operations.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, Op, Result, Revision, Txn};

use super::{Manifest, Slot, Tx};
use crate::content::{Delta, manifest_rows};
use crate::etag::Etag;
use crate::forks::is_forked;
use crate::keys;
use crate::log;
use crate::records::{self, Ended, InodeRecord, LogRecord, place};
use crate::tree::{format_with_deltas, newest_format};

impl Tx<'_> {
    /// Builds the metastore transaction. It has no operations if nothing changes.
    pub(super) fn assemble(&mut self, durability: Durability) -> Result<Txn> {
        let mut txn = Txn {
            durability,
            ops: std::mem::take(&mut self.ops),
            guards: std::mem::take(&mut self.guards),
            ..Txn::default()
        };
        self.assemble_inodes(&mut txn);
        self.assemble_dentries(&mut txn);
        self.assemble_other_names(&mut txn);
        self.assemble_metadata(&mut txn);
        self.assemble_forked(&mut txn);
        self.assemble_contents(&mut txn)?;
        self.assemble_lineage(&mut txn);
        if txn.ops.is_empty() {
            return Ok(txn);
        }
        if let Some((guards, put)) = self.receipt.take() {
            txn.guards.extend(guards);
            txn.ops.push(put);
        }
        if self.has_external {
            txn.ops.push(newest_format(self.tree().content.algorithm()));
        }
        let topology = Bytes::from_static(keys::TOPOLOGY);
        // An update changes what a fork inherits, which has no rows to guard.
        let reads_fork = self
            .inodes
            .keys()
            .next_back()
            .is_some_and(|it| is_forked(*it));
        if self.by_path || self.moves_directory || reads_fork {
            txn.guards
                .push(Guard::RevisionIs(topology.clone(), self.topology));
        }
        if self.moves_directory {
            txn.ops.push(Op::Put(topology, Bytes::new()));
        }
        if !self.changes.is_empty() || !self.service_rows.is_empty() {
            self.assemble_log(&mut txn)?;
        }
        if self.makes_room || self.leaves_whiteouts() {
            txn.ops.push(Op::Delete(Bytes::from_static(keys::ROOM)));
        }
        Ok(txn)
    }

    /// Returns whether the transaction removes something from a fork, which writes a whiteout.
    fn leaves_whiteouts(&self) -> bool {
        let inodes = self
            .inodes
            .iter()
            .map(|(ino, slot)| (ino, slot.is_removed()));
        let names = self.dentries.iter();
        let names = names.map(|((parent, _), slot)| (parent, slot.is_removed()));
        inodes
            .chain(names)
            .any(|(ino, removed)| removed && is_forked(*ino))
    }

    fn assemble_log(&mut self, txn: &mut Txn) -> Result<()> {
        let tree = self.tree();
        let record = self.log_record();
        let rows = log::split(record, tree.metastore.limits().value_bytes_max);
        let rows = rows.map_err(|too_long| {
            self.too_large()
                .with("record_bytes", too_long.bytes)
                .with("record_bytes_max", too_long.bytes_max)
        })?;
        if rows.len() > 1 {
            txn.ops.push(newest_format(tree.content.algorithm()));
        }
        for (row, value) in (0..).zip(rows) {
            let key = match row {
                0 => keys::log_prefix(),
                row => keys::log_more(row),
            };
            txn.ops.push(Op::PutStamped(key, value));
        }
        if let Some(session) = &self.caller.context.session {
            let index = keys::session_log(session);
            txn.ops.push(Op::PutStamped(index, Bytes::new()));
        }
        Ok(())
    }

    fn assemble_inodes(&mut self, txn: &mut Txn) {
        for (ino, slot) in &self.inodes {
            let key = keys::inode(*ino);
            if slot.base.is_some() || slot.now.is_some() || slot.row.is_some() {
                txn.guards.push(slot.guard(key.clone()));
            }
            let is_erased =
                slot.row.is_some() && slot.now.is_some() && self.erased.inodes.contains(ino);
            if !slot.is_changed() && !is_erased {
                continue;
            }
            if let Some((record, since)) = &slot.base {
                txn.ops.push(ended(
                    keys::inode_history(*ino),
                    *since,
                    records::encode(record),
                ));
            }
            match &slot.now {
                Some(record) => txn.ops.push(Op::Put(key, records::encode(record))),
                None => txn.ops.push(self.forked.removal(*ino, key)),
            }
            if slot.now.is_none() && was_directory(slot) {
                txn.ops.push(Op::Delete(keys::directory_time(*ino)));
                if is_forked(*ino) {
                    txn.ops.push(Op::Delete(keys::names_of_fork(*ino)));
                }
            }
        }
        let inodes = &self.inodes;
        self.touched
            .retain(|dir| inodes.get(dir).is_none_or(|slot| slot.now.is_some()));
    }

    fn assemble_dentries(&self, txn: &mut Txn) {
        for dir in &self.present {
            txn.guards.extend(self.directory_guard(*dir));
        }
        for dir in &self.empty {
            txn.guards.extend(self.empty_around_known(*dir));
        }
        for ((parent, name), slot) in &self.dentries {
            let key = keys::dentry(*parent, name);
            txn.guards.push(slot.guard(key.clone()));
            if !slot.is_changed() {
                continue;
            }
            if let Some((record, since)) = &slot.base {
                let history = keys::dentry_history(*parent, name);
                txn.ops
                    .push(ended(history, *since, records::encode(record)));
            }
            match &slot.now {
                Some(record) => txn.ops.push(Op::Put(key, records::encode(record))),
                None => txn.ops.push(self.forked.removal(*parent, key)),
            }
        }
        for dir in &self.timed {
            let key = keys::directory_time(*dir);
            txn.ops.push(match is_forked(*dir) {
                // Without a row, the time would default to the fork's creation time.
                true => Op::Put(key, Bytes::copy_from_slice(&0_i64.to_be_bytes())),
                false => Op::Delete(key),
            });
        }
        for dir in &self.touched {
            let time = self.entries_changed.unwrap_or(self.now);
            let time = Bytes::copy_from_slice(&time.0.to_be_bytes());
            txn.ops.push(Op::Max(keys::directory_time(*dir), time));
        }
    }

    /// Returns a guard that a directory whose names change still exists, unless its own row is
    /// already guarded.
    fn directory_guard(&self, dir: u64) -> Option<Guard> {
        let key = keys::inode(dir);
        match self.inodes.get(&dir) {
            None => Some(Guard::Present(key)),
            Some(slot) if slot.base.is_some() || slot.now.is_some() => None,
            // The directory has just been removed. In a fork it has a whiteout, so require absence
            // to make the commit fail.
            Some(_) if is_forked(dir) => Some(Guard::Absent(key)),
            Some(_) => Some(Guard::Present(key)),
        }
    }

    fn assemble_metadata(&self, txn: &mut Txn) {
        for ((ino, name), slot) in &self.metadata {
            let key = keys::metadata(*ino, name);
            txn.guards.push(slot.guard(key.clone()));
            if !slot.is_changed() {
                continue;
            }
            if let Some((value, since)) = slot.base.as_ref().filter(|_| slot.row.is_some()) {
                txn.ops.push(ended(
                    keys::metadata_history(*ino, name),
                    *since,
                    value.clone(),
                ));
            }
            let index = keys::metadata_index(name, *ino);
            match &slot.now {
                Some(value) => {
                    txn.ops.push(Op::Put(key, value.clone()));
                    txn.ops.push(Op::Put(index, Bytes::new()));
                }
                None => txn.ops.extend([Op::Delete(key), Op::Delete(index)]),
            }
        }
    }

    fn assemble_other_names(&self, txn: &mut Txn) {
        for ((ino, parent, name), there) in &self.other_names {
            let key = keys::extra_name(*ino, *parent, name);
            if *there {
                txn.ops.push(Op::Put(key, Bytes::new()));
            } else {
                let former = keys::former_name(*ino, *parent, name);
                txn.ops
                    .extend([Op::Delete(key), Op::Put(former, Bytes::new())]);
            }
        }
    }

    /// Adds one reference for each content that this transaction leaves in a file, and writes the
    /// manifests and deltas that do not exist yet.
    fn assemble_contents(&self, txn: &mut Txn) -> Result<()> {
        let mut counts: BTreeMap<Bytes, i64> = BTreeMap::new();
        let mut manifests: BTreeSet<&Bytes> = BTreeSet::new();
        let mut deltas: BTreeSet<&Bytes> = BTreeSet::new();
        for record in self.inodes.values().flat_map(Slot::new_contents) {
            let Some(count) = record.content_references()? else {
                continue;
            };
            *counts.entry(count).or_default() += 1;
            match record.place {
                place::CHUNKS => _ = manifests.insert(&record.etag),
                place::DELTA => _ = deltas.insert(&record.inline),
                _ => {}
            }
        }
        for (delta, is_new) in deltas.into_iter().filter_map(|id| self.deltas.get(id)) {
            assemble_delta(delta, *is_new, txn, &mut counts);
        }
        for etag in manifests {
            if let Some(manifest) = self.manifests.get(etag) {
                assemble_manifest(&Etag::from_bytes(etag)?, manifest, txn, &mut counts)?;
            }
        }
        let adds = counts.into_iter().map(|(key, delta)| Op::Add(key, delta));
        txn.ops.extend(adds);
        Ok(())
    }

    fn log_record(&mut self) -> LogRecord {
        let context = &self.caller.context;
        let text = |text: &Option<std::sync::Arc<str>>| text.as_deref().map(str::to_owned);
        let about = self
            .operation
            .as_mut()
            .map(|(_, about)| std::mem::take(about));
        LogRecord {
            time: self.now.0,
            actor: self.caller.actor(),
            on_behalf_of: text(&context.on_behalf_of),
            key_id: context.principal.key_id.clone(),
            session: text(&context.session),
            program: text(&context.program),
            request_id: text(&context.request_id),
            changes: std::mem::take(&mut self.changes),
            operation: self.operation.as_ref().map(|(name, _)| (*name).to_owned()),
            about: about.unwrap_or_default(),
            partly: self.partly,
            authors: std::mem::take(&mut self.authors),
            service_rows: std::mem::take(&mut self.service_rows),
            more_rows: 0,
            behind: self.moment.behind,
            set_back: self.moment.set_back,
        }
    }
}

fn was_directory(slot: &Slot<InodeRecord>) -> bool {
    slot.base
        .as_ref()
        .is_some_and(|(record, _)| record.is_dir())
}

fn ended(prefix: Bytes, since: Revision, record: Bytes) -> Op {
    Op::PutStamped(prefix, records::encode(&Ended::new(since, record)))
}

fn assemble_delta(delta: &Delta, is_new: bool, txn: &mut Txn, counts: &mut BTreeMap<Bytes, i64>) {
    let key = keys::delta(&delta.id);
    if !is_new {
        txn.guards.push(Guard::Present(key));
        return;
    }
    txn.guards.push(Guard::Absent(key.clone()));
    txn.ops.push(Op::Put(key, delta.row.clone()));
    for count in delta.references() {
        *counts.entry(count).or_default() += 1;
    }
    // The first delta of a chain raises the format for all later ones.
    if delta.parent.1 != place::DELTA {
        txn.ops.push(format_with_deltas(delta.id.algorithm));
    }
}

fn assemble_manifest(
    etag: &Etag,
    manifest: &Manifest,
    txn: &mut Txn,
    counts: &mut BTreeMap<Bytes, i64>,
) -> Result<()> {
    let Manifest::New(pages) = manifest else {
        txn.guards
            .push(Guard::Present(keys::manifest_page(etag, 0)));
        return Ok(());
    };
    for count in manifest_rows(etag, pages, txn)? {
        *counts.entry(count).or_default() += 1;
    }
    Ok(())
}
