//! What goes with a directory, and what keeps it: what others have in it.

use bytes::Bytes;
use nexus_kernel::{Guard, KeyRange, Result, Revision};

use super::collect::Name;
use super::conflicts::{Cause, Loses};
use super::judge::{JudgedInode, Others};
use super::places::{Places, is_dir};
use super::plan::Moves;
use super::rows::{read_inode, read_name};
use super::structure::{Findings, Problem, Structure};
use super::timeline::{Foreign, Timeline};
use super::values::{Attributes, Contents};
use crate::fork::is_forked;
use crate::keys;
use crate::records::DentryRecord;
use crate::view::{Child, next_key};

/// Rows of a tree read at a time.
const PAGE: usize = 1_000;

/// What does not go with a directory.
pub(super) struct Stays {
    pub ino: u64,
    by: Option<Revision>,
    can_force: bool,
    /// Others have put it there, or changed it; else it is ours and stays for another reason.
    pub is_theirs: bool,
}

/// A look through a tree for what does not go with it.
struct Search<'f> {
    /// When the directory was made: what is newer did not come with it.
    made: Revision,
    /// How much is looked for.
    max: usize,
    found: Vec<Stays>,
    /// Directories that are still to be looked into.
    stack: Vec<u64>,
    findings: &'f mut Findings,
}

impl Search<'_> {
    fn is_over(&self) -> bool {
        self.found.len() >= self.max
    }
}

impl Structure<'_, '_> {
    /// A directory goes with what came with it, and with nothing else.
    pub(super) async fn of_removal(
        &self,
        ino: u64,
        moves: &Moves,
        now: &mut Places<'_>,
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
        let Some(made) = self.made(ino, name) else {
            return Ok(None);
        };
        let stays = self.stays_in(ino, made, 1, findings).await?;
        let Some(stays) = stays.first() else {
            return Ok(None);
        };
        let loses = match self.is_restore {
            true => Loses::Nothing,
            false if stays.can_force && self.can_stay(ino, made).await? => {
                findings.shared.push(ino);
                return Ok(None);
            }
            false => Loses::Below(ino),
        };
        let cause = Cause::work(stays.by, stays.can_force, loses);
        Ok(Some(Problem { ino, cause }))
    }

    /// Whether a directory of ours can stay for what others have in it, and all else be undone. What was
    /// copied as a whole goes only with it.
    async fn can_stay(&self, dir: u64, made: Revision) -> Result<bool> {
        if !self.judged.is_made(dir) || is_forked(dir) {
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

    /// When we have made a directory, or given it its name if it was there before: what was in it then
    /// goes with it. Nothing does with one of others.
    fn made(&self, ino: u64, name: &Name) -> Option<Revision> {
        let judged = self.judged.inodes.get(&ino);
        if judged.is_some_and(|inode| inode.is_made) {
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

    /// As [`made`](Self::made), of a directory under the name that it has.
    pub(super) async fn made_where_it_is(&self, ino: u64) -> Result<Revision> {
        let inode = self.tx.view().inode(ino).await?;
        let name = inode.map(|inode| (inode.record.parent, inode.record.name.clone()));
        let made = name.and_then(|name| self.made(ino, &name));
        Ok(made.unwrap_or_default())
    }

    /// What does not go with a directory, as far as it is looked for.
    pub(super) async fn stays_in(
        &self,
        ino: u64,
        made: Revision,
        max: usize,
        findings: &mut Findings,
    ) -> Result<Vec<Stays>> {
        let mut search = Search {
            made,
            max,
            found: Vec::new(),
            stack: vec![ino],
            findings,
        };
        while let Some(dir) = search.stack.pop().filter(|_| !search.is_over()) {
            self.tx.caller.check_goes_on()?;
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
        // Whiteouts are between the names of a fork: there is no telling them one by one.
        search.findings.whole |= is_forked(dir);
        search.findings.guards.push(Guard::RangeEmpty(rest));
        Ok(())
    }

    /// Looks at names of a directory; answers those that would go with it.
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
            // What a fork shows has no row, and came with it.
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

    /// Whether a name came into the directory later.
    async fn is_new(
        &self,
        name: &Name,
        ino: u64,
        since: Revision,
        made: Revision,
    ) -> Result<Option<Stays>> {
        let stays = |by, can_force| Stays {
            ino,
            by,
            can_force,
            is_theirs: can_force && !(self.ours)(since),
        };
        if let Some(by) = self.hidden.get(&ino) {
            return Ok(Some(stays(Some(*by), false)));
        }
        // What we have put there has to go elsewhere, or goes with it.
        let is_moved = (self.ours)(since) && self.plan.names.contains_key(name);
        if since <= made
            || is_moved
            || self.comes_along(ino)
            || self.given_up.contains(&ino)
            || self.is_name_back(name, since, made).await?
        {
            return Ok(None);
        }
        Ok(Some(stays(self.whose(since, ino), true)))
    }

    /// Since when a name is what it is that has no row: in a tree that is shown as it was.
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

    /// What a restore finds in a directory that was not there then, and has not come from elsewhere,
    /// was not there either.
    fn comes_along(&self, ino: u64) -> bool {
        self.is_restore && !self.staying.is_named(ino)
    }

    /// Looks for what others have changed of that which came with the directory.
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
            let is_theirs = since > made && !(self.ours)(since) && !self.given_up.contains(&ino);
            let is_theirs = is_theirs && !self.is_inode_back(ino, made).await?;
            if is_left || is_theirs {
                search.found.push(Stays {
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

    /// Whether a name has gone since and is back, and nobody else has changed it.
    async fn is_name_back(&self, name: &Name, since: Revision, made: Revision) -> Result<bool> {
        if (self.ours)(since) {
            return Ok(false);
        }
        let timeline = read_name(self.tx, name, made.next()).await?;
        let others = self.others(&timeline).await?;
        Ok(self.is_back(&timeline, &others))
    }

    /// Whether an inode has only gone since and come back.
    async fn is_inode_back(&self, ino: u64, made: Revision) -> Result<bool> {
        let rows = read_inode(self.tx, ino, made.next(), None).await?;
        let others = self.others(&rows.timeline).await?;
        let mut revisions = rows.timeline.writes.iter().map(|(revision, _)| *revision);
        if revisions
            .any(|revision| !(self.ours)(revision) && others.foreign(revision) == Foreign::Change)
        {
            return Ok(false);
        }
        let contents = rows.timeline.side(Contents::of);
        let attributes = rows.timeline.side(Attributes::of);
        Ok(self.is_back(&contents, &others) && self.is_back(&attributes, &others))
    }

    async fn others<V>(&self, timeline: &Timeline<V>) -> Result<Others> {
        let revisions = timeline.writes.iter().map(|(revision, _)| *revision);
        let foreign = revisions.filter(|revision| !(self.ours)(*revision));
        Others::of(self.session, foreign.collect()).await
    }

    fn is_back<V: Clone + PartialEq>(&self, timeline: &Timeline<V>, others: &Others) -> bool {
        let foreign = |revision| others.foreign(revision);
        timeline.standing_foreign(self.ours, foreign).is_empty()
    }

    /// Whose work it is that stays: not the one that is to be undone.
    fn whose(&self, revision: Revision, ino: u64) -> Option<Revision> {
        if !(self.ours)(revision) {
            return Some(revision);
        }
        let conflicts = self.judged.inodes.get(&ino).map(JudgedInode::conflicts);
        conflicts.and_then(|conflicts| conflicts.last().copied())
    }
}

/// That a row is as it was found; at 0, that there is none.
fn unchanged(key: Bytes, since: Revision) -> Guard {
    match since {
        Revision::ZERO => Guard::Absent(key),
        since => Guard::RevisionIs(key, since),
    }
}
