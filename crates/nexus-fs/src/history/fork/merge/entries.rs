//! Reads the result of a merge from the transaction to which its plan was applied. A review and the check
//! before a commit both use this, so they cannot differ from what the commit does.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use nexus_api::EntryState;
use nexus_api::path::below;
use nexus_kernel::{Error, Result, Revision};

use super::MergeConflict;
use super::apply::above;
use super::new_entry::target_of;
use super::pending::path_order;
use super::plan::Causes;
use super::sides::Sides;
use crate::history::diff_tree::TreeChange;
use crate::path::{self, DEPTH_MAX};
use crate::records::InodeRecord;
use crate::tx::Tx;
use crate::types::FileKind;

const BEFORE: usize = 0;
const AFTER: usize = 1;

/// A directory, and a name in it.
pub(super) type Name = (u64, String);
/// A name, and the inode that it leads to.
type Link = (Name, u64);
/// The key of a metadata value, and its old and new state.
type Value = (String, [Option<Bytes>; 2]);

/// An entry of the target before or after the merge.
pub(super) struct State {
    pub path: String,
    /// The inodes along `path`.
    pub chain: Vec<u64>,
    /// The number of inodes at the start of `chain` that exist before the merge.
    pub existing: usize,
    pub name: Name,
    pub ino: u64,
    pub record: InodeRecord,
}

/// An entry that the merge changes, or that has a conflict.
#[derive(Default)]
pub(super) struct Entry {
    pub path: String,
    pub before: Option<State>,
    pub after: Option<State>,
    pub metadata: Vec<Value>,
    pub conflicts: Vec<MergeConflict>,
    /// The inodes of the fork whose changes led to this entry.
    pub causes: Vec<u64>,
    /// The latest revision of those inodes.
    pub written: Revision,
    pub digest: String,
    /// Whether the reviewer may not read the entry.
    pub is_hidden: bool,
}

impl Entry {
    pub(super) fn kind(&self) -> &'static str {
        match (&self.before, &self.after) {
            (None, None) => "unchanged",
            (None, Some(_)) => "added",
            (Some(_), None) => "removed",
            (Some(_), Some(_)) if self.is_placed() => "moved",
            (Some(_), Some(_)) => "modified",
        }
    }

    /// Returns whether the entry takes a name that it did not have.
    pub(super) fn is_placed(&self) -> bool {
        self.after.is_some() && self.changes_name()
    }

    /// Returns whether the entry gives up its name.
    pub(super) fn is_displaced(&self) -> bool {
        self.before.is_some() && self.changes_name()
    }

    fn changes_name(&self) -> bool {
        self.before.as_ref().map(|it| &it.name) != self.after.as_ref().map(|it| &it.name)
    }

    pub(super) fn old_path(&self) -> Option<&String> {
        let path = self.before.as_ref().map(|it| &it.path);
        path.filter(|path| **path != self.path)
    }

    /// Returns the entry's paths before and after the merge, and those of the directories above.
    pub(super) fn enclosing_paths(&self) -> impl Iterator<Item = &str> {
        let old = self.old_path().map(String::as_str);
        old.into_iter().chain([self.path.as_str()]).flat_map(above)
    }

    /// Returns the old and the new state, as far as a review shows them.
    pub(super) fn shown(&self) -> Result<[Option<EntryState>; 2]> {
        let of = |state: &Option<State>| state.as_ref().map(|it| shown(&it.record)).transpose();
        Ok([of(&self.before)?, of(&self.after)?])
    }

    /// Hashes what a review shows. Paths are relative to `top`, so that all mounts of a zone agree. A
    /// conflict may discard the fork's side, which therefore counts too.
    fn hash(&self, top: &str, new_parent: Option<&String>) -> Result<String> {
        let relative = |path: &String| below(path, top).map(str::to_owned);
        let hash = |value: &Bytes| blake3::hash(value).to_string();
        let values = self.metadata.iter();
        let values =
            values.map(|(key, [old, new])| (key, old.as_ref().map(hash), new.as_ref().map(hash)));
        let conflicts = self.conflicts.iter();
        let conflicts = conflicts.map(|it| {
            (
                it.kind.as_str(),
                relative(&it.path),
                it.resolved,
                self.written.0,
            )
        });
        let facts = serde_json::to_vec(&(
            (
                self.kind(),
                relative(&self.path),
                self.old_path().map(relative),
            ),
            self.shown()?,
            Vec::from_iter(values),
            Vec::from_iter(conflicts),
            new_parent,
        ));
        Ok(digest(&facts.expect("the facts are plain data")))
    }
}

pub(super) fn digest(bytes: &[u8]) -> String {
    hex::encode(&blake3::hash(bytes).as_bytes()[..20])
}

fn shown(record: &InodeRecord) -> Result<EntryState> {
    let kind = record.file_kind();
    Ok(EntryState {
        kind,
        size: record.size,
        etag: record.content_etag()?.map(|it| it.to_string()),
        mode: record.mode | record.special,
        uid: record.uid,
        gid: record.gid,
        links: if record.is_dir() { 1 } else { record.links },
        link: (kind == FileKind::Symlink).then(|| target_of(record)),
    })
}

/// Returns the entries that `tx` changes, and those that have conflicts, ordered by path.
pub(super) async fn list(
    tx: &Tx<'_>,
    sides: &Sides<'_>,
    changes: &[TreeChange],
    causes: &Causes,
    conflicts: &[MergeConflict],
) -> Result<Vec<Entry>> {
    let mut of_inode: HashMap<u64, BTreeSet<u64>> = HashMap::new();
    for (cause, ino) in &causes.of_inodes {
        of_inode.entry(*ino).or_default().insert(*cause);
    }
    let mut entries = Vec::new();
    for links in changed_links(tx, sides).await? {
        sides.session.caller.check_may_continue()?;
        let inodes = links.iter().flatten().filter_map(|it| of_inode.get(&it.1));
        let found: BTreeSet<u64> = inodes.flatten().copied().collect();
        let mut entry = read_entry(tx, sides, links).await?;
        entry.causes.extend(found);
        entries.push(entry);
    }
    sort(&mut entries);
    add_conflicts(&mut entries, causes, conflicts);
    sort(&mut entries);
    let stats = changes.iter().map(TreeChange::stat);
    let written: HashMap<u64, Revision> = stats.map(|it| (it.ino.0, it.revision)).collect();
    // A new directory comes with its entries, so their digests cover it.
    let mut added: HashMap<u64, String> = HashMap::new();
    for entry in &mut entries {
        let revisions = entry.causes.iter().filter_map(|it| written.get(it));
        entry.written = revisions.copied().max().unwrap_or(Revision::ZERO);
        let parent = entry.after.as_ref().and_then(|it| added.get(&it.name.0));
        entry.digest = entry.hash(&sides.target.path, parent)?;
        if let (None, Some(after)) = (&entry.before, &entry.after) {
            added.insert(after.ino, entry.digest.clone());
        }
    }
    Ok(entries)
}

fn sort(entries: &mut [Entry]) {
    let rank = |it: &Entry| (it.after.is_some(), it.before.is_none());
    entries.sort_by(|a, b| path_order(&a.path, &b.path).then(rank(a).cmp(&rank(b))));
}

/// Gives each conflict to the entry that has the same cause, or else to one of its own.
fn add_conflicts(entries: &mut Vec<Entry>, causes: &Causes, conflicts: &[MergeConflict]) {
    let mut by_cause: HashMap<u64, usize> = HashMap::new();
    for (index, entry) in entries.iter().enumerate() {
        by_cause.extend(entry.causes.iter().map(|cause| (*cause, index)));
    }
    for (number, conflict) in conflicts.iter().enumerate() {
        let cause = causes.of_conflicts.get(&number).copied();
        let index = cause.and_then(|cause| by_cause.get(&cause).copied());
        let index = index.unwrap_or_else(|| {
            entries.push(Entry {
                path: conflict.path.clone(),
                causes: Vec::from_iter(cause),
                ..Entry::default()
            });
            entries.len() - 1
        });
        by_cause.extend(cause.map(|cause| (cause, index)));
        entries[index].conflicts.push(conflict.clone());
    }
}

/// Pairs the old and the new link of each entry that changes: first by inode, and then files by name.
async fn changed_links(tx: &Tx<'_>, sides: &Sides<'_>) -> Result<Vec<[Option<Link>; 2]>> {
    let names = tx.changed_names();
    let mut removed: BTreeMap<u64, VecDeque<Name>> = BTreeMap::new();
    for (name, [old, _]) in &names {
        if let Some(ino) = old {
            removed.entry(*ino).or_default().push_back(name.clone());
        }
    }
    let (mut pairs, mut added) = (Vec::new(), BTreeMap::new());
    let mut in_place = tx.changed_inodes();
    for (name, [_, new]) in names {
        let Some(ino) = new else { continue };
        in_place.remove(&ino);
        match removed.get_mut(&ino).and_then(VecDeque::pop_front) {
            Some(from) => pairs.push([Some((from, ino)), Some((name, ino))]),
            None => _ = added.insert(name, ino),
        }
    }
    for (old, names) in removed {
        for name in names {
            let mut new = None;
            if let Some(ino) = added.get(&name).copied()
                && record(tx, old, BEFORE).await?.kind == record(tx, ino, AFTER).await?.kind
                && !record(tx, ino, AFTER).await?.is_dir()
            {
                new = added.remove_entry(&name);
            }
            pairs.push([Some((name, old)), new]);
        }
    }
    pairs.extend(added.into_iter().map(|link| [None, Some(link)]));
    for ino in in_place {
        let link = link_changed_in_place(tx, sides, ino).await?;
        pairs.extend(link.map(|link| [Some(link.clone()), Some(link)]));
    }
    Ok(pairs)
}

/// Returns a link of an inode that stays, if more than its times and its number of links change.
async fn link_changed_in_place(tx: &Tx<'_>, sides: &Sides<'_>, ino: u64) -> Result<Option<Link>> {
    if tx.inode_states(ino).is_some_and(|it| it.contains(&None)) {
        return Ok(None);
    }
    let (old, new) = (
        record(tx, ino, BEFORE).await?,
        record(tx, ino, AFTER).await?,
    );
    let facts = |of: &InodeRecord| (of.etag.clone(), of.special, of.mode, of.uid, of.gid);
    if facts(&old) == facts(&new) && tx.changed_metadata(ino).is_empty() {
        return Ok(None);
    }
    if new.is_dir() || new.links <= 1 {
        return Ok(Some(((new.parent, new.name), ino)));
    }
    // The first name of a hard link may lie outside the target.
    let found = tx.view().path_within(ino, sides.target.ino).await?;
    let (path, chain) = found.ok_or_else(moved_meanwhile)?;
    let name = path::names(&path).last().unwrap_or_default().to_owned();
    Ok(Some(((chain[chain.len() - 2], name), ino)))
}

async fn read_entry(
    tx: &Tx<'_>,
    sides: &Sides<'_>,
    [old, new]: [Option<Link>; 2],
) -> Result<Entry> {
    let inodes = [&old, &new].map(|link| link.as_ref().map(|it| it.1));
    let mut entry = Entry {
        metadata: changed_values(tx, inodes).await?,
        ..Entry::default()
    };
    for (side, link) in [(BEFORE, old), (AFTER, new)] {
        let Some(link) = link else { continue };
        let state = read_state(tx, sides, link, side).await?;
        entry.path.clone_from(&state.path);
        match side {
            BEFORE => entry.before = Some(state),
            _ => entry.after = Some(state),
        }
    }
    Ok(entry)
}

async fn changed_values(tx: &Tx<'_>, [old, new]: [Option<u64>; 2]) -> Result<Vec<Value>> {
    let Some(new) = new else {
        return Ok(Vec::new());
    };
    let changed = tx.changed_metadata(new);
    let Some(replaced) = old.filter(|old| *old != new) else {
        return Ok(changed);
    };
    let mut values: BTreeMap<String, [Option<Bytes>; 2]> = changed.into_iter().collect();
    for (key, value) in tx.view().metadata_of(replaced).await? {
        values.entry(key).or_default()[BEFORE] = Some(value);
    }
    values.retain(|_, pair| pair[BEFORE] != pair[AFTER]);
    Ok(values.into_iter().collect())
}

async fn read_state(tx: &Tx<'_>, sides: &Sides<'_>, link: Link, side: usize) -> Result<State> {
    let ((mut parent, mut name), mut here) = link.clone();
    let mut steps = Vec::new();
    while here != sides.target.ino {
        if steps.len() > DEPTH_MAX {
            return Err(moved_meanwhile());
        }
        steps.push((here, name));
        let directory = record(tx, parent, side).await?;
        (here, parent, name) = (parent, directory.parent, directory.name);
    }
    let (mut path, mut chain) = (sides.target.path.clone(), sides.target.chain.clone());
    for (ino, name) in steps.into_iter().rev() {
        path = path::join(&path, &name);
        chain.push(ino);
    }
    let is_new = |ino: &u64| tx.inode_states(*ino).is_some_and(|it| it[BEFORE].is_none());
    Ok(State {
        path,
        existing: chain.iter().position(is_new).unwrap_or(chain.len()),
        chain,
        record: record(tx, link.1, side).await?,
        ino: link.1,
        name: link.0,
    })
}

async fn record(tx: &Tx<'_>, ino: u64, side: usize) -> Result<InodeRecord> {
    let record = match tx.inode_states(ino) {
        Some(states) => states[side].cloned(),
        None => tx.view().inode(ino).await?.map(|it| it.record.clone()),
    };
    record.ok_or_else(moved_meanwhile)
}

fn moved_meanwhile() -> Error {
    Error::conflict("a directory of the target was moved or removed meanwhile; try again")
}
