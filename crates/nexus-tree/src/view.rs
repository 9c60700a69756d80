//! [`View`], which reads names and inodes, either in their current state through the cache or as
//! they were at a revision.

use crate::Compiled;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Freshness, KeyRange, Result, Revision, Scan, Value};
use nexus_service_api::helpers::Scanner;

use crate::cache::{CachedDentry, CachedInode, Generation, Ticket};
use crate::forks::{Baseline, is_forked};
use crate::keys;
pub use crate::keys::next_key;
use crate::records::{self, DentryRecord, Ended};
use crate::tree::Tree;

mod cached;
mod forked;

/// The minimum number of superseded dentries that a historical listing reads at a time.
const PAST_ROWS_MIN: usize = 100;

/// A state of the zone.
#[derive(Clone, Copy, nexus_macros::SendSync)]
pub struct View<'a> {
    pub tree: &'a Tree,
    /// The revision to read, or `None` for the latest.
    pub at: Option<Revision>,
    /// Whether to bypass the cache, for a retry after a conflict.
    pub fresh: bool,
    /// Additional entries to show that have no current rows.
    pub overlay: Option<&'a dyn Overlay>,
    /// In a view of a revision, a fork to show without its own changes.
    pub baseline: Option<Baseline>,
}

/// Deleted trees that a view shows as if they still existed, for dry runs.
#[async_trait]
pub trait Overlay: Send + Sync {
    /// Returns the overlaid dentry for a name that has no row.
    async fn dentry(&self, view: View<'_>, parent: u64, name: &str) -> Result<CachedDentry>;

    /// Returns an overlaid inode that has no row, and the revision from which it is taken.
    async fn inode(&self, view: View<'_>, ino: u64)
    -> Result<Option<(Arc<CachedInode>, Revision)>>;

    /// Returns the names that the overlay adds to an inode that has a row.
    fn names_of(&self, ino: u64) -> &[(u64, String)];

    /// Returns the past revision from which a directory is taken, if it is in an overlaid tree.
    async fn shown_as_of(&self, view: View<'_>, dir: u64) -> Result<Option<Revision>>;
}

/// A name in a directory.
#[derive(Clone, Debug)]
pub struct Child {
    pub name: String,
    pub dentry: DentryRecord,
}

/// The state of a row at a past revision.
pub struct Past {
    pub since: Revision,
    pub record: Bytes,
}

/// The result of looking up a row at a past revision.
enum RowAt {
    Was(Past),
    WasNot,
    NoRow,
}

#[nexus_macros::declare_send]
impl<'a> View<'a> {
    /// Returns a view of the latest state.
    pub fn latest(tree: &'a Tree) -> Self {
        Self {
            tree,
            at: None,
            fresh: false,
            overlay: None,
            baseline: None,
        }
    }

    /// Returns a view of a past revision, which must be readable.
    #[must_use]
    pub fn as_of(self, revision: Revision) -> Self {
        Self {
            at: Some(revision),
            overlay: None,
            baseline: None,
            ..self
        }
    }

    /// Returns the dentry of a name.
    pub async fn dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        if let Some(hit) = self.cached_dentry(parent, name) {
            return Ok(hit);
        }
        Box::pin(self.read_dentry(parent, name)).await
    }

    async fn read_dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        let Some(at) = self.at else {
            let found = self.latest_dentry(parent, name).await?;
            return match self.overlay.filter(|_| found.is_none()) {
                Some(overlay) => overlay.dentry(*self, parent, name).await,
                None => Ok(found),
            };
        };
        if self.skips_rows(parent).await? {
            return self.shown_dentry(parent, name).await;
        }
        let key = keys::dentry(parent, name);
        let live = self.get(&key).await?;
        let range = keys::dentry_history_after(parent, name, at);
        let has_row = match self.row_at(at, live, range).await? {
            RowAt::Was(past) => return named(past.record, past.since),
            RowAt::WasNot => true,
            RowAt::NoRow => false,
        };
        match self.inherits(parent, &key, has_row).await? {
            true => self.shown_dentry(parent, name).await,
            false => Ok(None),
        }
    }

    async fn latest_dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        if let Some(external) = self.tree.external_of(parent) {
            external.freshen(parent, name).await?;
        }
        self.stored_dentry(parent, name).await
    }

    /// Returns the latest dentry of a name without consulting an attached store, which may commit.
    pub(crate) async fn stored_dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        let cache = &self.tree.cache;
        if !self.fresh
            && let Some(hit) = cache.dentry(parent, name)
        {
            self.tree.count(true);
            return Ok(hit);
        }
        self.tree.count(false);
        let ticket = cache.dentry_ticket(parent, name);
        let updates = cache.forks.updates();
        let mut found = match self.get(&keys::dentry(parent, name)).await? {
            Some(value) => named(value.bytes, value.revision)?,
            None => self.shown_dentry(parent, name).await?,
        };
        if self.may_be_updated(parent, updates) {
            found = Box::pin(self.dentry_in_one_epoch(parent, name)).await?;
        }
        cache.fill_dentry(&ticket, parent, name, found);
        Ok(found)
    }

    /// Returns an inode.
    pub async fn inode(&self, ino: u64) -> Result<Option<Arc<CachedInode>>> {
        if let Some(hit) = self.cached_inode(ino) {
            return Ok(Some(hit));
        }
        Box::pin(self.read_inode(ino)).await
    }

    async fn read_inode(&self, ino: u64) -> Result<Option<Arc<CachedInode>>> {
        let Some(at) = self.at else {
            let found = self.latest_inode(ino).await?;
            return match (self.overlay, found) {
                (Some(overlay), None) => {
                    let shown = overlay.inode(*self, ino).await?;
                    Ok(shown.map(|(inode, _)| inode))
                }
                (Some(overlay), Some(found)) => {
                    Ok(Some(with_more_names(found, overlay.names_of(ino).len())))
                }
                (None, found) => Ok(found),
            };
        };
        if self.skips_rows(ino).await? {
            return self.shown_inode(ino).await;
        }
        let key = keys::inode(ino);
        let live = self.get(&key).await?;
        let range = keys::inode_history_after(ino, at);
        let has_row = match self.row_at(at, live, range).await? {
            RowAt::Was(past) => return stored_inode(past.record, past.since),
            RowAt::WasNot => true,
            RowAt::NoRow => false,
        };
        match self.inherits(ino, &key, has_row).await? {
            true => self.shown_inode(ino).await,
            false => Ok(None),
        }
    }

    async fn latest_inode(&self, ino: u64) -> Result<Option<Arc<CachedInode>>> {
        if !self.fresh
            && let Some(hit) = self.tree.cache.inode(ino)
        {
            self.tree.count(true);
            return Ok(Some(hit));
        }
        self.tree.count(false);
        let ticket = self.tree.cache.inode_ticket(ino);
        let updates = self.tree.cache.forks.updates();
        let row = self.get(&keys::inode(ino)).await?;
        self.cache_inode(&ticket, updates, ino, row).await
    }

    /// Decodes an inode from the row that was just read, and caches it.
    async fn cache_inode(
        &self,
        ticket: &Ticket,
        updates: Generation,
        ino: u64,
        row: Option<Value>,
    ) -> Result<Option<Arc<CachedInode>>> {
        let mut found = match row {
            Some(row) => stored_inode(row.bytes, row.revision)?,
            None => self.shown_inode(ino).await?,
        };
        if self.may_be_updated(ino, updates) {
            found = Box::pin(self.inode_in_one_epoch(ino)).await?;
        }
        if let Some(inode) = &found {
            self.tree.cache.fill_inode(ticket, ino, inode);
        }
        Ok(found)
    }

    /// Returns several inodes, in order. A view of the latest state without an overlay needs at
    /// most one batch read.
    pub async fn inodes(&self, inos: &[u64]) -> Result<Vec<Option<Arc<CachedInode>>>> {
        if self.at.is_some() || self.overlay.is_some() {
            let mut found = Vec::with_capacity(inos.len());
            for ino in inos {
                found.push(self.inode(*ino).await?);
            }
            return Ok(found);
        }
        let cache = &self.tree.cache;
        let cached = |ino: &u64| cache.inode(*ino).filter(|_| !self.fresh);
        let mut found: Vec<_> = inos.iter().map(cached).collect();
        let missing: Vec<usize> = (0..inos.len()).filter(|i| found[*i].is_none()).collect();
        if missing.is_empty() {
            return Ok(found);
        }
        let tickets: Vec<_> = missing
            .iter()
            .map(|i| cache.inode_ticket(inos[*i]))
            .collect();
        let updates = cache.forks.updates();
        let keys: Vec<Bytes> = missing.iter().map(|i| keys::inode(inos[*i])).collect();
        let values = self
            .tree
            .metastore
            .get_many(&keys, Freshness::Linearizable)
            .await?;
        for ((i, ticket), value) in missing.into_iter().zip(tickets).zip(values) {
            found[i] = self.cache_inode(&ticket, updates, inos[i], value).await?;
        }
        Ok(found)
    }

    /// Returns the time at which a directory's entries last changed. This time has no history, so a
    /// historical view returns the epoch.
    pub async fn directory_time(&self, ino: u64) -> Result<i64> {
        if self.at.is_some() {
            return Ok(0);
        }
        if let Some(time) = self.tree.cache.time(ino) {
            return Ok(time);
        }
        let ticket = self.tree.cache.time_ticket(ino);
        let value = self.get(&keys::directory_time(ino)).await?;
        let stored = value.as_ref().and_then(|it| it.bytes.first_chunk());
        let mut time = stored.map_or(0, |bytes| i64::from_be_bytes(*bytes));
        if let Some(part) = self.part(ino).await? {
            // An update may have changed the entries of any directory.
            let epoch = self.epoch(&part).await?;
            if value.is_none_or(|it| it.revision < epoch.since) {
                time = epoch.time;
            }
        }
        self.tree.cache.fill_time(&ticket, ino, time);
        Ok(time)
    }

    /// Returns a pager over all names in a directory, `limit` at a time.
    pub fn child_pages(self, dir: u64, limit: usize) -> ChildPages<'a> {
        ChildPages {
            view: self,
            dir,
            limit,
            after: None,
            is_done: false,
        }
    }

    /// Returns up to `limit` names in a directory after `after`, and the name to resume after if
    /// there may be more. To bound the work of one call, a historical view may return an empty page
    /// although more names follow.
    pub fn children<'f>(
        &'f self,
        dir: u64,
        after: Option<&'f str>,
        limit: usize,
    ) -> Compiled<'f, (Vec<Child>, Option<String>)> {
        Box::pin(async move {
            if let Some(overlay) = self.overlay
                && let Some(then) = overlay.shown_as_of(*self, dir).await?
            {
                return Box::pin(self.as_of(then).children(dir, after, limit)).await;
            }
            if is_forked(dir) {
                return self.forked_children(dir, after, limit).await;
            }
            if let Some(at) = self.at {
                return self.past_children(dir, after, limit, at).await;
            }
            self.latest_children(dir, after, limit).await
        })
    }

    async fn latest_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        if let Some(external) = self.tree.external_of(dir) {
            // Synchronise with the attached store first, because the rows would otherwise have to
            // be read twice.
            let from = Some(after.unwrap_or_default());
            external.reaches(dir, from, false).await?;
        }
        loop {
            let (children, resume) = self.child_rows(dir, after, limit).await?;
            let Some(external) = self.tree.external_of(dir) else {
                return Ok((children, resume));
            };
            let last = children.last().map(|child| child.name.clone());
            // A full page says nothing about the names after it.
            let full = resume.is_some() || children.len() == limit;
            let upto = last.as_deref().filter(|_| full);
            if external.reaches(dir, upto, true).await? {
                return Ok((children, last.filter(|_| full)));
            }
        }
    }

    /// Lists the latest names without consulting an attached store, which may commit.
    pub(crate) async fn stored_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        match is_forked(dir) {
            true => self.children(dir, after, limit).await,
            false => self.child_rows(dir, after, limit).await,
        }
    }

    async fn child_rows(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let page = self.scan(keys::dentries(dir, after), limit).await?;
        let entries = page.entries.into_iter();
        let children = entries.map(|entry| child(&entry.key, entry.value.bytes));
        let children: Vec<Child> = children.collect::<Result<_>>()?;
        let last = children.last().filter(|_| page.more);
        let last = last.map(|child| child.name.clone());
        Ok((children, last))
    }

    /// Lists the names at `at` by merging a page of current dentries with a page of superseded
    /// ones, up to the last name that both pages cover.
    async fn past_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
        at: Revision,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let page = self.scan(keys::dentries(dir, after), limit).await?;
        let last = page.entries.last().filter(|_| page.more);
        let last = match last {
            Some(entry) => Some(child(&entry.key, entry.value.bytes.clone())?.name),
            None => None,
        };
        let mut names = BTreeMap::new();
        for entry in page.entries.into_iter().filter(|e| e.value.revision <= at) {
            let child = child(&entry.key, entry.value.bytes)?;
            names.insert(child.name, child.dentry);
        }
        let rows = limit.max(PAST_ROWS_MIN);
        let end = self.merge_past(dir, after, rows, at, &mut names).await?;
        let last = last.into_iter().chain(end).min();
        Ok(page_up_to(names, last, limit))
    }

    /// Adds the names that existed at `at` from one page of superseded dentries. Returns the page's
    /// last name if more pages follow.
    async fn merge_past(
        &self,
        dir: u64,
        after: Option<&str>,
        rows: usize,
        at: Revision,
        merged: &mut BTreeMap<String, DentryRecord>,
    ) -> Result<Option<String>> {
        let page = self.scan(keys::dentries_history(dir, after), rows).await?;
        let mut last = None;
        for entry in page.entries {
            let parsed = keys::parse_dentry_history(&entry.key);
            let (name, end) = parsed.ok_or_else(|| records::unreadable("dentry history"))?;
            let ended: Ended = records::decode(entry.value.bytes)?;
            if end > at && ended.since <= at.0 {
                merged.insert(name.to_owned(), records::decode(ended.into_state(end)?)?);
            }
            last = Some(name.to_owned());
        }
        self.tree.check_not_collected(at).await?;
        let Some(last) = last.filter(|_| page.more) else {
            return Ok(None);
        };
        // Further superseded dentries with the last name may be on the next page.
        let range = keys::dentry_history_after(dir, &last, at);
        if let Some(past) = self.state_at(at, None, range).await? {
            merged.insert(last.clone(), records::decode(past.record)?);
        }
        Ok(Some(last))
    }

    /// Returns the value that was current at `at`: either `live` or a superseded value in
    /// `after_at`.
    pub async fn state_at(
        &self,
        at: Revision,
        live: Option<Value>,
        after_at: KeyRange,
    ) -> Result<Option<Past>> {
        match self.row_at(at, live, after_at).await? {
            RowAt::Was(past) => Ok(Some(past)),
            RowAt::WasNot | RowAt::NoRow => Ok(None),
        }
    }

    /// Works like [`state_at`](Self::state_at), but distinguishes a value that was absent at `at`
    /// from a row that was never written. Only an update deletes the rows of a fork, so in its
    /// latest epoch a key without a live row has no superseded values.
    async fn row_at(&self, at: Revision, live: Option<Value>, after_at: KeyRange) -> Result<RowAt> {
        let written = live.is_some();
        if let Some(live) = live
            && live.revision <= at
        {
            return Ok(RowAt::Was(Past {
                since: live.revision,
                record: live.bytes,
            }));
        }
        let page = self.scan(after_at, 1).await?;
        self.tree.check_not_collected(at).await?;
        let Some(entry) = page.entries.into_iter().next() else {
            return Ok(if written { RowAt::WasNot } else { RowAt::NoRow });
        };
        let end = Revision(keys::last_number(&entry.key));
        let ended: Ended = records::decode(entry.value.bytes)?;
        let since = Revision(ended.since);
        if since > at {
            return Ok(RowAt::WasNot);
        }
        let record = ended.into_state(end)?;
        Ok(RowAt::Was(Past { since, record }))
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        self.tree.metastore.get(key, Freshness::Linearizable).await
    }

    pub async fn scan(&self, range: KeyRange, limit: usize) -> Result<nexus_kernel::Page> {
        self.tree.scan(Scan::forward(range, limit)).await
    }

    /// Works like [`scan`](Self::scan), but reads to the end of the range, `page` rows at a time.
    pub fn scanner(&self, range: KeyRange, page: usize) -> Scanner<'a> {
        self.tree.scanner(Scan::forward(range, page))
    }
}

fn with_more_names(found: Arc<CachedInode>, names: usize) -> Arc<CachedInode> {
    if names == 0 {
        return found;
    }
    let mut record = found.record.clone();
    let more = u32::try_from(names).unwrap_or(u32::MAX);
    record.links = record.links.saturating_add(more);
    let revision = found.revision;
    Arc::new(CachedInode { record, revision })
}

/// Decodes a dentry row, which may be a whiteout.
fn named(row: Bytes, since: Revision) -> Result<CachedDentry> {
    if row.is_empty() {
        return Ok(None);
    }
    Ok(Some((records::decode(row)?, since)))
}

/// Decodes an inode row, which may be a whiteout.
fn stored_inode(row: Bytes, revision: Revision) -> Result<Option<Arc<CachedInode>>> {
    if row.is_empty() {
        return Ok(None);
    }
    let record = records::decode(row)?;
    Ok(Some(Arc::new(CachedInode { record, revision })))
}

/// See [`View::child_pages`].
pub struct ChildPages<'a> {
    view: View<'a>,
    dir: u64,
    limit: usize,
    after: Option<String>,
    is_done: bool,
}

impl ChildPages<'_> {
    /// Returns the next page, which may be empty although more follow.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Child>>> {
        if self.is_done {
            return Ok(None);
        }
        let page = self
            .view
            .children(self.dir, self.after.as_deref(), self.limit);
        let (children, last) = page.await?;
        (self.is_done, self.after) = (last.is_none(), last);
        Ok(Some(children))
    }
}

fn child(key: &[u8], value: Bytes) -> Result<Child> {
    let name = key.get(9..).and_then(|name| std::str::from_utf8(name).ok());
    let name = name
        .ok_or_else(|| records::unreadable("dentry"))?
        .to_owned();
    Ok(Child {
        name,
        dentry: records::decode(value)?,
    })
}

/// Returns at most `limit` of the names up to `last`, and the last name that the page covers if
/// there are more.
fn page_up_to(
    names: BTreeMap<String, DentryRecord>,
    mut last: Option<String>,
    limit: usize,
) -> (Vec<Child>, Option<String>) {
    let known = |name: &String| last.as_ref().is_none_or(|last| name <= last);
    let mut children = names
        .into_iter()
        .filter(|(name, _)| known(name))
        .map(|(name, dentry)| Child { name, dentry })
        .collect::<Vec<_>>();
    if children.len() > limit {
        children.truncate(limit);
        last = children.last().map(|child| child.name.clone());
    }
    (children, last)
}
