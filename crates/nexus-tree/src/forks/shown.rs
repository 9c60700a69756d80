//! Reads the names and inodes that a fork inherits from its origin, which have no rows of their
//! own. The code calls them "shown".
//!
//! The origin's state at the base revision never changes. An inherited value can therefore be
//! cached until the fork is updated, and needs a guard that the fork still has no row for it.

use crate::Compiled;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Freshness, Guard, Kind, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::bases::Epoch;
use super::numbers::{WHITEOUT, is_forked, part_of};
use super::parts::Part;
use crate::cache::{CachedDentry, CachedInode};
use crate::keys;
use crate::records::{DentryRecord, InodeRecord, unreadable};
use crate::tree::Tree;
use crate::types::Ino;
use crate::view::{Child, View};

/// The number of an inode's additional names to read at a time.
const NAMES_PAGE: usize = 500;

#[nexus_macros::declare_send]
impl<'a> View<'a> {
    /// Returns the fork part that an inode belongs to, if the fork exists at this view's revision.
    pub async fn part(&self, ino: u64) -> Result<Option<Arc<Part>>> {
        if !is_forked(ino) {
            return Ok(None);
        }
        let part = self.tree.part(part_of(ino)).await?;
        Ok(part.filter(|part| self.at.is_none_or(|at| at >= part.since)))
    }

    /// Returns a view of the fork's base revision, and the epoch that has this base.
    async fn origin(&self, part: &Part) -> Result<(Self, Epoch)> {
        let epoch = self.epoch(part).await?;
        Ok((Self::latest(self.tree).as_of(epoch.base), epoch))
    }

    /// Returns the revision that inherited entries carry. In a baseline it is that of no row, so
    /// that a comparison examines every row.
    fn shown_since(&self, part: &Part, epoch: Epoch) -> Revision {
        self.baseline_of(part).map_or(epoch.since, |_| part.since)
    }

    /// Returns an inherited inode of a fork.
    pub async fn shown_inode(&self, ino: u64) -> Result<Option<Arc<CachedInode>>> {
        let Some(part) = self.part(ino).await? else {
            return Ok(None);
        };
        let (origin, epoch) = self.origin(&part).await?;
        let source = part.source_of(ino);
        let Some(found) = Box::pin(origin.inode(source)).await? else {
            return Ok(None);
        };
        let mut record = found.record.clone();
        if ino == part.root() {
            root_record(&mut record, &part);
            if self.baseline_of(&part).is_some() {
                // The fork may have been moved, which is not a change in it.
                let real = Self {
                    baseline: None,
                    ..*self
                };
                if let Some(root) = Box::pin(real.inode(ino)).await? {
                    (record.parent, record.name) = (root.record.parent, root.record.name.clone());
                }
            }
        } else if record.is_dir() || record.links == 1 {
            let Some(parent) = part.shown(record.parent) else {
                return Ok(None);
            };
            record.parent = parent;
        } else {
            let names = origin.names_below(&part, source, &found.record).await?;
            let Some((parent, name)) = names.first().cloned() else {
                return Ok(None);
            };
            record.links = u32::try_from(names.len()).unwrap_or(u32::MAX);
            (record.parent, record.name) = (parent, name);
        }
        if !record.is_dir() {
            let added = self.added_versions(&part, epoch, ino).await?;
            record.renumber(record.version + added);
        }
        let revision = self.shown_since(&part, epoch);
        Ok(Some(Arc::new(CachedInode { record, revision })))
    }

    /// Returns an inherited dentry of a fork.
    pub async fn shown_dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        let Some(part) = self.part(parent).await? else {
            return Ok(None);
        };
        let (origin, epoch) = self.origin(&part).await?;
        let found = Box::pin(origin.dentry(part.source_of(parent), name)).await?;
        let shown = found.and_then(|(dentry, _)| shown(&part, dentry));
        Ok(shown.map(|dentry| (dentry, self.shown_since(&part, epoch))))
    }

    /// Returns up to `limit` inherited entries of a directory, starting after `after`.
    pub async fn shown_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let Some(part) = self.part(dir).await? else {
            return Ok((Vec::new(), None));
        };
        let (origin, _) = self.origin(&part).await?;
        let (mut children, last) =
            Box::pin(origin.children(part.source_of(dir), after, limit)).await?;
        children.retain_mut(|child| match shown(&part, child.dentry) {
            Some(dentry) => {
                child.dentry = dentry;
                true
            }
            None => false,
        });
        Ok((children, last))
    }

    /// Returns the metadata that an inode inherits from its origin. Returns `None` if the inode has
    /// its own metadata rows or is not in a fork.
    pub async fn shown_metadata(&self, ino: u64) -> Result<Option<BTreeMap<String, Bytes>>> {
        let Some(part) = self.part(ino).await? else {
            return Ok(None);
        };
        if self.baseline_of(&part).is_none() {
            let mark = keys::own_metadata(ino);
            let own = self.get(&mark).await?;
            if own.is_some_and(|own| self.at.is_none_or(|at| own.revision <= at))
                || !self.inherits(ino, &mark, false).await?
            {
                return Ok(None);
            }
        }
        let (origin, _) = self.origin(&part).await?;
        Box::pin(origin.metadata_of(part.source_of(ino)))
            .await
            .map(Some)
    }

    /// Returns every name that a hard-linked file has in this view, starting with the name in its
    /// record.
    pub fn names_of<'f>(
        &'f self,
        ino: u64,
        record: &'f InodeRecord,
    ) -> Compiled<'f, Vec<(u64, String)>> {
        Box::pin(async move {
            let first = (record.parent, record.name.clone());
            let mut candidates = self.names_on_record(ino).await?;
            if let Some(part) = self.part(ino).await? {
                let (origin, _) = self.origin(&part).await?;
                let source = part.source_of(ino);
                if let Some(found) = Box::pin(origin.inode(source)).await? {
                    candidates.extend(origin.names_below(&part, source, &found.record).await?);
                }
            }
            candidates.retain(|name| *name != first);
            candidates.sort();
            candidates.dedup();
            let mut names = Vec::with_capacity(candidates.len() + 1);
            for (parent, name) in std::iter::once(first).chain(candidates) {
                let found = self.dentry(parent, &name).await?;
                if found.is_some_and(|(dentry, _)| dentry.ino == ino) {
                    names.push((parent, name));
                }
            }
            Ok(names)
        })
    }

    /// Returns the names of an origin's file that are below the forked directory, translated into
    /// the fork. `self` must be a view of the origin.
    async fn names_below(
        &self,
        part: &Part,
        ino: u64,
        record: &InodeRecord,
    ) -> Result<Vec<(u64, String)>> {
        let mut names = Vec::new();
        for (parent, name) in Box::pin(self.names_of(ino, record)).await? {
            if self.is_below(parent, part.record.origin).await?
                && let Some(parent) = part.shown(parent)
            {
                names.push((parent, name));
            }
        }
        Ok(names)
    }

    /// Returns whether `dir` is `top` or one of its descendants.
    pub async fn is_below(&self, dir: u64, top: u64) -> Result<bool> {
        let mut here = dir;
        for _ in 0..=crate::path::DEPTH_MAX {
            if here == top {
                return Ok(true);
            }
            match self.directory_above(here).await? {
                Some(above) => here = above,
                None => return Ok(false),
            }
        }
        Ok(false)
    }

    /// Returns the parent of a directory. Returns `None` for the root and for a deleted directory
    /// that has not been purged yet.
    pub async fn directory_above(&self, dir: u64) -> Result<Option<u64>> {
        if dir == Ino::ROOT.0 {
            return Ok(None);
        }
        let Some(inode) = Box::pin(self.inode(dir)).await? else {
            return Ok(None);
        };
        let InodeRecord { parent, name, .. } = &inode.record;
        let named = self.dentry(*parent, name).await?;
        let leads_here = named.is_some_and(|(dentry, _)| dentry.ino == dir);
        Ok(leads_here.then_some(*parent))
    }

    /// Returns the current and former additional names of an inode.
    async fn names_on_record(&self, ino: u64) -> Result<Vec<(u64, String)>> {
        let mut names = Vec::new();
        for (range, parse) in [
            (
                keys::extra_names(ino),
                keys::parse_extra_name as fn(&[u8]) -> Option<(u64, &str)>,
            ),
            (keys::former_names(ino), |key| {
                keys::parse_former_name(key).map(|(_, parent, name)| (parent, name))
            }),
        ] {
            let mut rows = self.scanner(range, NAMES_PAGE);
            while let Some(entry) = rows.next_row().await? {
                let name = parse(&entry.key);
                let (parent, name) = name.ok_or_else(|| unreadable("name of an inode"))?;
                names.push((parent, name.to_owned()));
            }
        }
        Ok(names)
    }

    /// Returns where the history of a fork's inode continues: the origin's inode and its state at
    /// the base that the fork has in this view.
    pub async fn history_before_fork(&self, ino: u64) -> Result<Option<(u64, Arc<CachedInode>)>> {
        let Some(part) = self.part(ino).await? else {
            return Ok(None);
        };
        let source = part.source_of(ino);
        // If the file left the fork and the fork was then removed, the origin's history may have
        // been collected.
        let (origin, _) = self.origin(&part).await?;
        let found = none_if(Kind::NotFound, origin.inode(source).await)?;
        Ok(found.flatten().map(|inode| (source, inode)))
    }

    /// Returns whether an inode with this revision is inherited and so has no row.
    pub async fn is_shown(&self, ino: u64, revision: Revision) -> Result<bool> {
        self.is_row_shown(ino, &keys::inode(ino), revision).await
    }

    /// Works like [`is_shown`](Self::is_shown), for any key of the inode or directory `ino`. Inherited
    /// entries carry the revision that began the epoch, and so do the rows that an update has written.
    pub(crate) async fn is_row_shown(&self, ino: u64, key: &[u8], since: Revision) -> Result<bool> {
        let Some(part) = self.part(ino).await? else {
            return Ok(false);
        };
        if since == part.since {
            return Ok(true);
        }
        if since != self.epoch(&part).await?.since {
            return Ok(false);
        }
        let row = self.get(key).await?;
        Ok(row.is_none_or(|row| row.revision != since))
    }
}

#[nexus_macros::declare_send]
impl Tree {
    /// Returns a guard that an inode that was just read still exists at the commit.
    pub async fn still_there(&self, ino: u64) -> Result<Guard> {
        let key = keys::inode(ino);
        if !is_forked(ino) {
            return Ok(Guard::Present(key));
        }
        // In a fork, a removed inode also has a row: its whiteout.
        let row = self.metastore.get(&key, Freshness::Linearizable).await?;
        Ok(match row {
            Some(row) if row.bytes != WHITEOUT => Guard::RevisionIs(key, row.revision),
            // If the row is a whiteout, this guard fails, as intended.
            _ => Guard::Absent(key),
        })
    }
}

fn shown(part: &Part, dentry: DentryRecord) -> Option<DentryRecord> {
    let ino = part.shown(dentry.ino)?;
    Some(DentryRecord { ino, ..dentry })
}

/// Sets the fields that a fork's root does not inherit: its location, owner and change time.
fn root_record(record: &mut InodeRecord, part: &Part) {
    let made = &part.record;
    (record.parent, record.name) = (made.parent, made.name.clone());
    record.changed = made.time;
    record.owner.clone_from(&made.owner);
}
