//! Reads the names and inodes of a fork, which are partly stored and partly inherited.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_kernel::Result;

use super::{Child, PAST_ROWS_MIN, View, child, named, page_up_to, stored_inode};
use crate::cache::{CachedDentry, CachedInode, Generation};
use crate::forks::{Epoch, is_forked};
use crate::keys;

#[nexus_macros::declare_send]
impl View<'_> {
    /// Works like [`children`](Self::children) in a fork. Rows take precedence, and other names are
    /// inherited from the origin. A view of the latest state skips empty pages.
    pub(super) async fn forked_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        if self.skips_rows(dir).await? {
            return self.shown_children(dir, after, limit).await;
        }
        let mut after = after.map(str::to_owned);
        loop {
            let epoch = self.current_epoch(dir).await?;
            let (children, last) = self.forked_page(dir, after.as_deref(), limit).await?;
            // The rows of one epoch do not fit the base of another.
            if self.current_epoch(dir).await? != epoch {
                continue;
            }
            if self.at.is_some() || !children.is_empty() || last.is_none() {
                return Ok((children, last));
            }
            after = last;
        }
    }

    /// Returns whether the fork of an inode may have been updated since a generation.
    pub(crate) fn may_be_updated(&self, ino: u64, since: Generation) -> bool {
        is_forked(ino) && since.may_differ_from(self.tree.cache.forks.updates())
    }

    /// Reads the latest dentry of a name, with its row and its origin from the same epoch.
    pub(super) async fn dentry_in_one_epoch(&self, dir: u64, name: &str) -> Result<CachedDentry> {
        loop {
            let epoch = self.current_epoch(dir).await?;
            let found = match self.get(&keys::dentry(dir, name)).await? {
                Some(row) => return named(row.bytes, row.revision),
                None => self.shown_dentry(dir, name).await?,
            };
            if self.current_epoch(dir).await? == epoch {
                return Ok(found);
            }
        }
    }

    /// Works like [`dentry_in_one_epoch`](Self::dentry_in_one_epoch), for an inode.
    pub(super) async fn inode_in_one_epoch(&self, ino: u64) -> Result<Option<Arc<CachedInode>>> {
        loop {
            let epoch = self.current_epoch(ino).await?;
            let found = match self.get(&keys::inode(ino)).await? {
                Some(row) => return stored_inode(row.bytes, row.revision),
                None => self.shown_inode(ino).await?,
            };
            if self.current_epoch(ino).await? == epoch {
                return Ok(found);
            }
        }
    }

    /// Returns the epoch of an inode's fork, if an update can change it in this view.
    pub async fn current_epoch(&self, ino: u64) -> Result<Option<Epoch>> {
        match self.part(ino).await?.filter(|_| self.at.is_none()) {
            Some(part) => self.epoch(&part).await.map(Some),
            None => Ok(None),
        }
    }

    async fn forked_page(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let (shown, shown_to) = self.shown_children(dir, after, limit).await?;
        let page = self.scan(keys::dentries(dir, after), limit).await?;
        let mut written = BTreeSet::new();
        let mut of_rows = BTreeMap::new();
        let mut rows_to = None;
        for entry in page.entries {
            let holds = self.at.is_none_or(|at| entry.value.revision <= at);
            let Child { name, dentry } = child(&entry.key, entry.value.bytes)?;
            rows_to = Some(name.clone()).filter(|_| page.more);
            if holds && dentry.ino != 0 {
                of_rows.insert(name.clone(), dentry);
            }
            written.insert(name);
        }
        let rows = limit.max(PAST_ROWS_MIN);
        let ended_to = match self.at {
            Some(at) => self.merge_past(dir, after, rows, at, &mut of_rows).await?,
            None => None,
        };
        for Child { name, dentry } in shown {
            let has_row = written.contains(&name);
            let is_inherited = match self.at {
                None => !has_row,
                Some(_) if of_rows.contains_key(&name) => false,
                Some(_) => {
                    self.inherits(dir, &keys::dentry(dir, &name), has_row)
                        .await?
                }
            };
            if is_inherited {
                of_rows.insert(name, dentry);
            }
        }
        let last = [shown_to, rows_to, ended_to].into_iter().flatten().min();
        Ok(page_up_to(of_rows, last, limit))
    }
}
