//! Turns the result of a merge into the rows that make a fork show it.
//!
//! The result is first translated into the fork's parts. Where it holds the fork's own work, the fork's inodes
//! then take the place of the origin's, so that open files, working directories and versions stay valid.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use nexus_kernel::{Error, Result};

use super::super::originals::restricts;
use super::super::pending::is_silent;
use super::super::sides::Sides;
use super::Merged;
use crate::forks::part_of;
use crate::forks::rows::{Overrides, OwnRows, Place, state_in};
use crate::records::{DentryRecord, InodeRecord, unreadable};
use crate::tx::Tx;
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;
/// The number of accepted files for whose modification times a proposal keeps rows.
const TIMES_MAX: usize = 1_000;

type Values = BTreeMap<String, Bytes>;

pub(super) struct Rebase<'s, 'a> {
    sides: &'s Sides<'a>,
    /// What the fork is going to inherit.
    next: View<'a>,
    /// The names and inodes of the result that may differ from `next`. `None` stands for a removed one.
    names: BTreeMap<Place, Option<DentryRecord>>,
    inodes: BTreeMap<u64, Option<(InodeRecord, Values)>>,
    /// The inodes that the merge has created.
    created: HashSet<u64>,
    /// The inode of the fork that takes the place of an inode of the result.
    numbers: HashMap<u64, u64>,
    /// The inode of the result that each of those stands for.
    claimed: HashMap<u64, u64>,
    /// The directories of the fork that the merge has created again.
    directories: HashMap<u64, u64>,
    /// Those of them that the origin had removed.
    restored: Vec<u64>,
}

impl<'s, 'a> Rebase<'s, 'a> {
    pub(super) fn new(sides: &'s Sides<'a>) -> Self {
        Self {
            sides,
            next: sides.inherited_next(),
            names: BTreeMap::new(),
            inodes: BTreeMap::new(),
            created: HashSet::new(),
            numbers: HashMap::new(),
            claimed: HashMap::new(),
            directories: HashMap::new(),
            restored: Vec::new(),
        }
    }

    /// Returns the number that an inode of the origin has in the fork.
    pub(super) fn shown(&self, ino: u64) -> Result<u64> {
        self.sides.part.shown(ino).ok_or_else(|| {
            Error::conflict(
                "nothing was updated, because the fork has changed an entry that the origin has replaced \
                 with a part of a later fork; merge the fork, and fork the origin again",
            )
        })
    }

    pub(super) fn restored(&self) -> Vec<u64> {
        self.restored.clone()
    }

    /// Returns each inherited file whose place a file of the fork takes, together with that file.
    pub(super) fn replaced_files(&self) -> Vec<(u64, u64)> {
        let is_file = |ino: &u64| matches!(self.inodes.get(ino), Some(Some(it)) if !it.0.is_dir());
        let pairs = self.numbers.iter().map(|(ino, own)| (*ino, *own));
        pairs
            .filter(|(ino, _)| !self.created.contains(ino) && is_file(ino))
            .collect()
    }

    /// Returns the number that an inode of the fork has after the update.
    pub(super) fn next_number(&self, own: u64) -> u64 {
        self.directories
            .get(&own)
            .map_or(own, |it| self.number(*it))
    }

    fn number(&self, ino: u64) -> u64 {
        self.numbers.get(&ino).copied().unwrap_or(ino)
    }

    /// Reads the result from the transaction to which the merge was applied.
    pub(super) async fn read(
        &mut self,
        tx: &Tx<'_>,
        merged: &Merged,
        rows: &OwnRows,
    ) -> Result<()> {
        self.translate(tx).await?;
        let present = merged.changes.iter().filter_map(|it| it.new.as_ref());
        let present: HashSet<u64> = present.map(|it| it.ino.0).collect();
        // Created inodes are last in the list, and take precedence.
        for (own, ours) in merged.causes.of_inodes.iter().rev() {
            if let Some(ino) = self.sides.part.shown(*ours)
                && present.contains(own)
            {
                self.claim(ino, *own).await?;
                self.restore_directories(ino, *own, &present).await?;
            }
        }
        for change in merged.changes.iter().filter(|it| is_silent(it)) {
            if let Some(old) = &change.old {
                self.claim_counterpart(old.ino.0, change.stat().ino.0)
                    .await?;
            }
        }
        let mut files = Vec::new();
        for (own, row) in &rows.inodes {
            self.sides.session.caller.check_may_continue()?;
            if let Some(record) = state_in::<InodeRecord>(row)?
                && record.links > 0
                && !present.contains(own)
            {
                self.keep_unchanged(*own, &record).await?;
                if self.is_proposed_file(&record) {
                    files.push((*own, record));
                }
            }
        }
        files.sort_by_key(|it| std::cmp::Reverse(it.1.modified));
        files.truncate(TIMES_MAX);
        for (own, record) in files {
            self.sides.session.caller.check_may_continue()?;
            Box::pin(self.keep_time(own, &record)).await?;
        }
        Ok(())
    }

    async fn translate(&mut self, tx: &Tx<'_>) -> Result<()> {
        let origin = self.sides.origin();
        for ours in tx.changed_inodes() {
            let ino = self.shown(ours)?;
            let record = match tx.inode_states(ours) {
                Some([before, after]) => {
                    self.created.extend(before.is_none().then_some(ino));
                    after.cloned()
                }
                None => origin.inode(ours).await?.map(|it| it.record.clone()),
            };
            let mut values = origin.metadata_of(ours).await?;
            for (key, [_, value]) in tx.changed_metadata(ours) {
                match value {
                    Some(value) => values.insert(key, value),
                    None => values.remove(&key),
                };
            }
            self.inodes.insert(ino, record.map(|it| (it, values)));
        }
        for ((parent, name), [_, new]) in tx.changed_names() {
            let mut entry = None;
            if let Some(ours) = new {
                let ino = self.shown(ours)?;
                let record = self.load(ino).await?;
                let record = record.ok_or_else(|| unreadable("inode of a name"))?;
                entry = Some(DentryRecord::of(ino, &record));
            }
            self.names.insert((self.shown(parent)?, name), entry);
        }
        Ok(())
    }

    /// Returns an inode of the result, and notes that it may need a row.
    async fn load(&mut self, ino: u64) -> Result<Option<InodeRecord>> {
        if !self.inodes.contains_key(&ino) {
            let Some(found) = self.next.inode(ino).await? else {
                return Ok(None);
            };
            let state = (found.record.clone(), self.next.metadata_of(ino).await?);
            self.inodes.insert(ino, Some(state));
        }
        Ok(self.inodes[&ino].as_ref().map(|it| it.0.clone()))
    }

    async fn is_inherited(&self, ino: u64) -> Result<bool> {
        let found = self.next.path_within(ino, self.sides.root()).await?;
        Ok(found.is_some())
    }

    /// Returns whether the number of an inode of the fork means nothing else in the result.
    async fn is_free(&self, own: u64, record: &InodeRecord) -> Result<bool> {
        if self.claimed.contains_key(&own) {
            return Ok(false);
        }
        if !record.is_dir() {
            return Ok(!self.is_inherited(own).await?);
        }
        // A directory that has only left the origin's tree would bring its entries along.
        let Some(part) = self.sides.view.tree.part(part_of(own)).await? else {
            return Ok(false);
        };
        let source = self.sides.origin().inode(part.source_of(own)).await?;
        Ok(source.is_none())
    }

    /// Lets an inode of the fork take the place of an inode of the result, if it can.
    async fn claim(&mut self, ino: u64, own: u64) -> Result<()> {
        if ino == own || ino == self.sides.root() || self.numbers.contains_key(&ino) {
            return Ok(());
        }
        let Some(theirs) = self.sides.theirs().inode(own).await? else {
            return Ok(());
        };
        let (theirs, is_created) = (&theirs.record, self.created.contains(&ino));
        // In a run fork, an entry with another number would lose the restriction of its original.
        if !is_created && restricts(self.sides, vec![ino]).await? {
            return Ok(());
        }
        let is_free = self.is_free(own, theirs).await?;
        if !is_free && !is_created {
            return Ok(());
        }
        let result = self.load(ino).await?;
        let Some(result) =
            result.filter(|it| (it.kind, it.special) == (theirs.kind, theirs.special))
        else {
            return Ok(());
        };
        if theirs.is_dir() && is_created {
            self.directories.insert(own, ino);
        }
        if is_free {
            self.numbers.insert(ino, own);
            self.claimed.insert(own, ino);
        } else if !theirs.is_dir() && theirs.links > 1 && result.etag == theirs.etag {
            // The merge has made a copy for a hard link, which becomes a link again.
            let file = self.claimed.get(&own).copied().unwrap_or(own);
            if self.load(file).await?.is_some() {
                self.inodes.remove(&ino);
                let entries = self.names.values_mut().flatten();
                entries
                    .filter(|it| it.ino == ino)
                    .for_each(|it| it.ino = file);
            }
        }
        Ok(())
    }

    /// Gives the directories that the merge has created above an entry the attributes that they have in the
    /// fork. `changed` has the inodes that the merge knows of.
    async fn restore_directories(
        &mut self,
        mut ino: u64,
        mut own: u64,
        changed: &HashSet<u64>,
    ) -> Result<()> {
        let fork = self.sides.theirs();
        while self.created.contains(&ino)
            && let Some(result) = self.load(ino).await?
            && let Some(theirs) = fork.inode(own).await?
        {
            (ino, own) = (self.shown(result.parent)?, theirs.record.parent);
            let is_known = changed.contains(&own) || self.directories.contains_key(&own);
            if is_known || !self.created.contains(&ino) || self.numbers.contains_key(&ino) {
                break;
            }
            let (made, directory) = (self.load(ino).await?, fork.inode(own).await?);
            let Some((made, directory)) = made.zip(directory) else {
                break;
            };
            let record = InodeRecord {
                parent: made.parent,
                ..directory.record.clone()
            };
            let values = fork.metadata_of(own).await?;
            self.inodes.insert(ino, Some((record, values)));
            self.restored.push(own);
            self.claim(ino, own).await?;
        }
        Ok(())
    }

    /// Lets `own` take the place of the counterpart of an inode in the fork's base.
    async fn claim_counterpart(&mut self, old: u64, own: u64) -> Result<()> {
        let ours = self.sides.counterpart(old).await?;
        match ours.and_then(|it| self.sides.part.shown(it)) {
            Some(ino) if self.is_inherited(ino).await? => self.claim(ino, own).await,
            _ => Ok(()),
        }
    }

    /// Keeps what a merge does not carry: a modification time that was set, and the inode of an open file.
    async fn keep_unchanged(&mut self, own: u64, record: &InodeRecord) -> Result<()> {
        if !self.is_inherited(own).await? {
            return match self.sides.session.zone.handles.is_open(own) {
                true => self.claim_counterpart(own, own).await,
                false => Ok(()),
            };
        }
        let before = self.sides.before_of(own).inode(own).await?;
        // A row that is older than the origin's is left to `keep_time`, which has a limit.
        let is_file = self.is_proposed_file(record);
        let before = before.filter(|it| !is_file || it.record.changed < record.changed);
        if before.is_some_and(|it| it.record.modified != record.modified) {
            self.load(own).await?;
        }
        Ok(())
    }

    fn is_proposed_file(&self, record: &InodeRecord) -> bool {
        !record.is_dir() && self.sides.part.record.is_proposal()
    }

    /// Keeps the modification time of an accepted file until the origin changes it, so that the author's editor
    /// sees no change. The origin has the time of the acceptance, so that `make` notices the file there.
    async fn keep_time(&mut self, own: u64, record: &InodeRecord) -> Result<()> {
        let mut ino = own;
        if !self.is_inherited(own).await? {
            // The author has saved the file as a new inode.
            let ours = self.sides.counterpart(own).await?;
            match ours.and_then(|it| self.sides.part.shown(it)) {
                Some(found) if self.is_inherited(found).await? => ino = found,
                _ => return Ok(()),
            }
        }
        let before = self.sides.before_of(own).inode(own).await?;
        let Some((before, next)) = before.zip(self.next.inode(ino).await?) else {
            return Ok(());
        };
        let (before, next) = (&before.record, &next.record);
        if next.etag == record.etag
            && next.modified != record.modified
            && [record.modified, next.modified].contains(&before.modified)
            && !self.inodes.contains_key(&ino)
        {
            self.load(ino).await?;
            if let Some(Some((result, _))) = self.inodes.get_mut(&ino) {
                result.modified = record.modified;
            }
        }
        Ok(())
    }

    /// Loads the entries of each renumbered directory, and then all names of each loaded inode.
    async fn load_names(&mut self) -> Result<()> {
        let next = self.next;
        for ino in Vec::from_iter(self.numbers.keys().copied()) {
            if self.created.contains(&ino) || !self.load(ino).await?.is_some_and(|it| it.is_dir()) {
                continue;
            }
            let mut pages = next.child_pages(ino, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.sides.session.caller.check_may_continue()?;
                for child in children {
                    self.load(child.dentry.ino).await?;
                }
            }
        }
        for ino in Vec::from_iter(self.inodes.keys().copied()) {
            let Some(found) = next.inode(ino).await?.filter(|_| ino != self.sides.root()) else {
                continue;
            };
            let record = &found.record;
            let places = match record.is_dir() || record.links == 1 {
                true => vec![(record.parent, record.name.clone())],
                false => next.names_of(ino, record).await?,
            };
            for place in places {
                let entry = DentryRecord::of(ino, record);
                self.names.entry(place).or_insert(Some(entry));
            }
        }
        Ok(())
    }

    /// Returns the rows that the fork needs to show the result.
    pub(super) async fn into_overrides(mut self, rows: &OwnRows) -> Result<Overrides> {
        let root = self.sides.root();
        if rows.inodes.contains_key(&root) {
            self.load(root).await?;
        }
        self.load_names().await?;
        let (mut wanted, mut places) = (Overrides::default(), HashMap::<u64, Vec<Place>>::new());
        for ((parent, name), entry) in std::mem::take(&mut self.names) {
            let entry = entry.map(|it| DentryRecord {
                ino: self.number(it.ino),
                ..it
            });
            let place = (self.number(parent), name);
            if place.0 != parent {
                self.want_name(&mut wanted, (parent, place.1.clone()), None)
                    .await?;
            }
            if let Some(entry) = entry {
                places.entry(entry.ino).or_default().push(place.clone());
            }
            self.want_name(&mut wanted, place, entry).await?;
        }
        for (ino, state) in std::mem::take(&mut self.inodes) {
            self.sides.session.caller.check_may_continue()?;
            let own = self.number(ino);
            let names = places.remove(&own).unwrap_or_default();
            let state = state.filter(|_| own == root || !names.is_empty());
            if (own != ino || state.is_none()) && self.next.inode(ino).await?.is_some() {
                wanted.inodes.entry(ino).or_insert(None);
            }
            if let Some((result, values)) = state {
                let state = self.record(own, result, names).await?;
                wanted.inodes.insert(own, Some(state));
                if values != self.next.metadata_of(own).await? {
                    wanted.metadata.insert(own, values);
                }
            }
        }
        for (own, row) in &rows.inodes {
            // A file that has no name stays until it is closed.
            let is_orphan = state_in::<InodeRecord>(row)?.is_some_and(|it| it.links == 0);
            let returns = match wanted.inodes.get(own) {
                Some(state) => state.is_some(),
                None => is_orphan && self.is_inherited(*own).await?,
            };
            wanted
                .untouched
                .extend((is_orphan && !returns).then_some(*own));
        }
        Ok(wanted)
    }

    async fn want_name(
        &self,
        wanted: &mut Overrides,
        place: Place,
        entry: Option<DentryRecord>,
    ) -> Result<()> {
        let inherited = self.next.dentry(place.0, &place.1).await?;
        if inherited.map(|(it, _)| it.ino) != entry.map(|it| it.ino) {
            wanted.names.insert(place, entry);
        }
        Ok(())
    }

    /// Returns the row of an inode, and its additional names. It keeps as much of the fork's row as the result
    /// allows, so that an update which changes nothing in it does not rewrite it.
    async fn record(
        &self,
        own: u64,
        result: InodeRecord,
        mut names: Vec<Place>,
    ) -> Result<(InodeRecord, Vec<Place>)> {
        let theirs = self.sides.theirs().inode(own).await?;
        let mut record = match theirs.as_ref().map(|it| &it.record) {
            Some(theirs) if theirs.etag == result.etag => InodeRecord {
                mode: result.mode,
                uid: result.uid,
                gid: result.gid,
                ..theirs.clone()
            },
            Some(theirs) => InodeRecord {
                created: theirs.created,
                follows: theirs.follows,
                parent: theirs.parent,
                name: theirs.name.clone(),
                ..result
            },
            None => result,
        };
        if !names.is_empty() {
            if !record.is_dir() {
                record.links = u32::try_from(names.len()).unwrap_or(u32::MAX);
            }
            let is_first = |it: &Place| it.0 == record.parent && it.1 == record.name;
            let first = names.iter().position(is_first).unwrap_or(0);
            (record.parent, record.name) = names.remove(first);
        }
        Ok((record, names))
    }
}
