//! Decides whether an undo can remove a directory, by searching it for foreign entries and changes
//! that must be kept.

use bytes::Bytes;
use nexus_kernel::{Guard, KeyRange, Result, Revision};

use super::classify::{ClassifiedInode, ForeignWrites};
use super::conflicts::{Cause, LostWork};
use super::places::{DirectoryPaths, is_dir};
use super::plan::Moves;
use super::rows::{read_inode, read_name};
use super::structure::{Findings, Problem, TreeCheck};
use super::timeline::{Foreign, Timeline};
use super::values::{Attributes, Contents};
use crate::history::fork::is_forked;
use crate::history::identity::Name;
use crate::keys;
use crate::records::DentryRecord;
use crate::view::{Child, next_key};

/// The number of rows of a tree read at a time.
const PAGE: usize = 1_000;

/// No undo could bring that work back, so it cannot be forced.
const HAS_MOUNTED_WORK: &str = "this fork has other changes in a subzone; undo or merge them first, or remove it with `nexus rm -r`";

/// An entry that must not be removed with its directory.
pub(super) struct KeptEntry {
    pub ino: u64,
    by: Option<Revision>,
    can_force: bool,
    /// Whether a foreign write added or changed the entry. Otherwise it is ours and is kept for
    /// another reason.
    pub is_theirs: bool,
}

/// A search of a tree for entries that must not be removed with it.
struct Search<'f> {
    /// The revision that created the directory. Newer entries were not created with it.
    made: Revision,
    /// The maximum number of entries to find.
    max: usize,
    found: Vec<KeptEntry>,
    /// Directories that have not been searched yet.
    stack: Vec<u64>,
    findings: &'f mut Findings,
}

impl Search<'_> {
    fn is_over(&self) -> bool {
        self.found.len() >= self.max
    }
}

impl TreeCheck<'_, '_> {
    /// Checks that removing a directory removes only the entries that were created with it.
    pub(super) async fn of_removal(
        &self,
        ino: u64,
        moves: &Moves,
        now: &mut DirectoryPaths<'_>,
        findings: &mut Findings,
    ) -> Result<Option<Problem>> {
        let stored = self.tx.stored_inode(ino);
        let is_dir = stored.is_some_and(|(record, _)| record.is_dir());
        let Some(name) = moves.lost.first().filter(|_| is_dir) else {
            return Ok(None);
        };
        if now.directory(ino).await?.found().is_none() {
            return Ok(None);
        }
        if !self.is_restore && self.tx.view().has_mounted_work(ino, self.authors).await? {
            let cause = Cause::explained(None, false, HAS_MOUNTED_WORK);
            return Ok(Some(Problem { ino, cause }));
        }
        let Some(made) = self.made(ino, name) else {
            return Ok(None);
        };
        let stays = self.stays_in(ino, made, 1, findings).await?;
        let Some(stays) = stays.first() else {
            return Ok(None);
        };
        let loses = match self.is_restore {
            true => LostWork::Nothing,
            false if stays.can_force && self.can_stay(ino, made).await? => {
                findings.shared.push(ino);
                return Ok(None);
            }
            false => LostWork::Below(ino),
        };
        let cause = Cause::work(stays.by, stays.can_force, loses);
        Ok(Some(Problem { ino, cause }))
    }

    /// Returns whether a directory of ours can be kept for its foreign entries while everything
    /// else is undone. It cannot if it was copied as a whole, because the copied entries can only
    /// be removed together with it.
    async fn can_stay(&self, dir: u64, made: Revision) -> Result<bool> {
        if !self.classified.is_made(dir) || is_forked(dir) {
            return Ok(false);
        }
        let mut pages = self.tx.view().child_pages(dir, PAGE);
        while let Some(children) = pages.next_page().await? {
            let children = children.into_iter();
            let children = children.filter(|child| !self.staying.is_named(child.dentry.ino));
            let names = children.map(|child| (dir, child.name));
            let names = names.filter(|name| !self.plan.names.contains_key(name));
            let names: Vec<Bytes> = names.map(|(dir, name)| keys::dentry(dir, &name)).collect();
            let rows = self.tx.get_many(&names).await?;
            if rows
                .iter()
                .any(|row| row.as_ref().is_none_or(|row| row.revision <= made))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the revision at which we created a directory or, if it already existed, gave it its
    /// name. The entries that it had then are removed with it. For a foreign directory, no entries
    /// are.
    fn made(&self, ino: u64, name: &Name) -> Option<Revision> {
        let classified = self.classified.inodes.get(&ino);
        if classified.is_some_and(|inode| inode.is_made) {
            let first = self.rows.inodes[&ino].timeline.writes.first();
            return first.map(|(revision, _)| *revision);
        }
        let naming = |(revision, value): &&(Revision, Option<DentryRecord>)| {
            (self.ours)(*revision) && value.is_some_and(|dentry| dentry.ino == ino)
        };
        let row = self.rows.names.get(name);
        let named = row.and_then(|row| row.writes.iter().rfind(naming));
        let named = named.map(|(revision, _)| *revision);
        named.or(Some(Revision::ZERO).filter(|_| !self.is_restore))
    }

    /// Works like [`made`](Self::made), using the directory's current name.
    pub(super) async fn made_where_it_is(&self, ino: u64) -> Result<Revision> {
        let inode = self.tx.view().inode(ino).await?;
        let name = inode.map(|inode| (inode.record.parent, inode.record.name.clone()));
        let made = name.and_then(|name| self.made(ino, &name));
        Ok(made.unwrap_or_default())
    }

    /// Returns up to `max` entries that must not be removed with a directory.
    pub(super) async fn stays_in(
        &self,
        ino: u64,
        made: Revision,
        max: usize,
        findings: &mut Findings,
    ) -> Result<Vec<KeptEntry>> {
        let mut search = Search {
            made,
            max,
            found: Vec::new(),
            stack: vec![ino],
            findings,
        };
        while let Some(dir) = search.stack.pop().filter(|_| !search.is_over()) {
            self.tx.caller.check_may_continue()?;
            self.look_into(dir, &mut search).await?;
        }
        Ok(search.found)
    }

    async fn look_into(&self, dir: u64, search: &mut Search<'_>) -> Result<()> {
        let mut pages = self.tx.view().child_pages(dir, PAGE);
        let mut rest = keys::dentries(dir, None);
        while let Some(children) = pages.next_page().await? {
            search.findings.bound();
            let staying = self.look_at(dir, children, &mut rest, search).await?;
            self.changed_since(&staying, search).await?;
            if search.is_over() {
                return Ok(());
            }
            let inner = staying.iter().filter(|child| is_dir(&child.dentry));
            search.stack.extend(inner.map(|child| child.dentry.ino));
        }
        // A fork has whiteouts between its names, so the gaps cannot be guarded one by one.
        search.findings.whole |= is_forked(dir);
        search.findings.guards.push(Guard::RangeEmpty(rest));
        Ok(())
    }

    /// Examines a page of a directory's entries, and returns those that would be removed with it.
    async fn look_at(
        &self,
        dir: u64,
        children: Vec<Child>,
        rest: &mut KeyRange,
        search: &mut Search<'_>,
    ) -> Result<Vec<Child>> {
        let names = children.iter().map(|child| keys::dentry(dir, &child.name));
        let names: Vec<Bytes> = names.collect();
        let rows = self.tx.get_many(&names).await?;
        let mut staying = Vec::new();
        for ((child, key), row) in children.into_iter().zip(names).zip(rows) {
            search.findings.guards.push(Guard::RangeEmpty(KeyRange {
                start: std::mem::replace(&mut rest.start, next_key(&key)),
                end: key.clone(),
            }));
            let name = (dir, child.name.clone());
            if matches!(self.plan.names.get(&name), Some(None)) {
                continue;
            }
            // An entry that a fork inherits has no row, and was created with the fork.
            let since = match row {
                Some(row) => row.revision,
                None => self.shown_since(&name).await?,
            };
            let new = self.is_new(&name, child.dentry.ino, since, search.made);
            if let Some(stays) = new.await? {
                search.found.push(stays);
                if search.is_over() {
                    return Ok(staying);
                }
            }
            search.findings.guards.push(unchanged(key, since));
            staying.push(child);
        }
        Ok(staying)
    }

    /// Returns the entry if it was added to the directory later and must be kept.
    async fn is_new(
        &self,
        name: &Name,
        ino: u64,
        since: Revision,
        made: Revision,
    ) -> Result<Option<KeptEntry>> {
        let stays = |by, can_force| KeptEntry {
            ino,
            by,
            can_force,
            is_theirs: can_force && !(self.ours)(since),
        };
        if let Some(by) = self.hidden.get(&ino) {
            return Ok(Some(stays(Some(*by), false)));
        }
        // An entry that we put here is either moved elsewhere by the plan or removed with the
        // directory.
        let is_moved = (self.ours)(since) && self.plan.names.contains_key(name);
        if since <= made
            || is_moved
            || self.comes_along(ino)
            || self.discarded.contains(&ino)
            || self.is_name_back(name, since, made).await?
        {
            return Ok(None);
        }
        Ok(Some(stays(self.whose(since, ino), true)))
    }

    /// Returns the revision of a name that has no row, which is not zero only in a tree shown
    /// through the overlay.
    async fn shown_since(&self, (dir, name): &Name) -> Result<Revision> {
        let view = self.tx.view();
        if view.overlay.is_none() || is_forked(*dir) {
            return Ok(Revision::ZERO);
        }
        let dentry = view.dentry(*dir, name).await?;
        Ok(dentry.map_or(Revision::ZERO, |(_, since)| since))
    }

    async fn inode_shown_since(&self, ino: u64) -> Result<Revision> {
        let view = self.tx.view();
        if view.overlay.is_none() || is_forked(ino) {
            return Ok(Revision::ZERO);
        }
        let inode = view.inode(ino).await?;
        Ok(inode.map_or(Revision::ZERO, |inode| inode.revision))
    }

    /// Returns whether a restore removes an entry with its directory. If the directory did not
    /// exist at the restore point and the entry was not moved in, the entry did not exist either.
    fn comes_along(&self, ino: u64) -> bool {
        self.is_restore && !self.staying.is_named(ino)
    }

    /// Searches the entries that were created with the directory for later foreign changes.
    async fn changed_since(&self, entries: &[Child], search: &mut Search<'_>) -> Result<()> {
        let made = search.made;
        let keys: Vec<Bytes> = entries.iter().map(|d| keys::inode(d.dentry.ino)).collect();
        let inodes = self.tx.get_many(&keys).await?;
        for ((child, key), inode) in entries.iter().zip(keys).zip(inodes) {
            let ino = child.dentry.ino;
            let since = match inode {
                Some(inode) => inode.revision,
                None => self.inode_shown_since(ino).await?,
            };
            let is_left = since > made && self.staying.is_named(ino);
            let is_theirs = since > made && !(self.ours)(since) && !self.discarded.contains(&ino);
            let is_theirs = is_theirs && !self.is_inode_back(ino, made).await?;
            if is_left || is_theirs {
                search.found.push(KeptEntry {
                    ino,
                    by: self.whose(since, ino),
                    can_force: true,
                    is_theirs,
                });
                if search.is_over() {
                    return Ok(());
                }
            }
            search.findings.guards.push(unchanged(key, since));
        }
        Ok(())
    }

    /// Returns whether a name was removed and restored since, with no other foreign change.
    async fn is_name_back(&self, name: &Name, since: Revision, made: Revision) -> Result<bool> {
        let timeline = read_name(self.tx, name, made.next()).await?;
        if (self.ours)(since) && timeline.before != *timeline.now() {
            return Ok(false);
        }
        let others = self.others(&timeline).await?;
        Ok(self.is_back(&timeline, &others))
    }

    /// Returns whether every foreign change that an inode has had since was undone.
    async fn is_inode_back(&self, ino: u64, made: Revision) -> Result<bool> {
        let rows = read_inode(self.tx, ino, made.next(), None).await?;
        let others = self.others(&rows.timeline).await?;
        let mut changes = Vec::from_iter(rows.timeline.writes.iter().map(|(by, _)| *by));
        changes.retain(|by| !(self.ours)(*by) && others.foreign(*by) == Foreign::Change);
        let undone = self.session.marks(changes.iter()).await?;
        if undone.len() < changes.len() || undone.values().any(|undo| (self.ours)(*undo)) {
            return Ok(false);
        }
        let contents = rows.timeline.side(Contents::of);
        let attributes = rows.timeline.side(Attributes::of);
        Ok(self.is_back(&contents, &others) && self.is_back(&attributes, &others))
    }

    async fn others<V>(&self, timeline: &Timeline<V>) -> Result<ForeignWrites> {
        let revisions = timeline.writes.iter().map(|(revision, _)| *revision);
        let foreign = revisions.filter(|revision| !(self.ours)(*revision));
        ForeignWrites::of(self.session, foreign.collect()).await
    }

    fn is_back<V: Clone + PartialEq>(
        &self,
        timeline: &Timeline<V>,
        others: &ForeignWrites,
    ) -> bool {
        let foreign = |revision| others.foreign(revision);
        timeline.standing_foreign(self.ours, foreign).is_empty()
    }

    /// Returns the foreign operation responsible for keeping an entry, never one of the operations
    /// being undone.
    fn whose(&self, revision: Revision, ino: u64) -> Option<Revision> {
        if !(self.ours)(revision) {
            return Some(revision);
        }
        let conflicts = self
            .classified
            .inodes
            .get(&ino)
            .map(ClassifiedInode::conflicts);
        conflicts.and_then(|conflicts| conflicts.last().copied())
    }
}

/// Returns a guard that a row is still at the revision `since` or, for revision 0, is still absent.
fn unchanged(key: Bytes, since: Revision) -> Guard {
    match since {
        Revision::ZERO => Guard::Absent(key),
        since => Guard::RevisionIs(key, since),
    }
}
