//! History lookups for removed inodes: their last state, and the operation that removed them.

use nexus_kernel::{KeyRange, Result, Revision, Scan};

use crate::keys;
use crate::path::DEPTH_MAX;
use crate::records::{self, DentryRecord, Ended, InodeRecord};
use crate::types::Ino;
use crate::view::View;

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the operation that removed an inode or one of its ancestors. The rows below a
    /// deleted directory are purged without operations of their own, so for those inodes it returns
    /// the directory's removal.
    pub async fn removal_of(&self, ino: u64) -> Result<Option<Revision>> {
        let mut here = ino;
        for _ in 0..DEPTH_MAX {
            if here == Ino::ROOT.0 {
                return Ok(None);
            }
            let Some(record) = self.last_state(here).await? else {
                return Ok(None);
            };
            let dentry = self.dentry(record.parent, &record.name).await?;
            let is_there = dentry.is_some_and(|(dentry, _)| dentry.ino == here);
            if !is_there
                && let Some(end) = self.end_of(record.parent, &record.name, here).await?
                && self.get(&keys::log(end)).await?.is_some()
            {
                return Ok(Some(end));
            }
            here = record.parent;
        }
        Ok(None)
    }

    /// Returns the current state of an inode, or its last state if it was removed.
    pub async fn last_state(&self, ino: u64) -> Result<Option<InodeRecord>> {
        if let Some(inode) = self.inode(ino).await? {
            return Ok(Some(inode.record.clone()));
        }
        let last = self.last_ended(keys::inode_history(ino), 1).await?;
        let Some((_, ended)) = last.into_iter().next() else {
            return Ok(None);
        };
        // A collected state still records its location.
        records::decode(ended.into_known()).map(Some)
    }

    /// Returns the path and the chain that a directory has, or would have if its removal were undone.
    pub async fn last_path_of(&self, ino: u64) -> Result<Option<(String, Vec<u64>)>> {
        let (mut here, mut rest, mut below) = (ino, String::new(), Vec::new());
        for _ in 0..=DEPTH_MAX {
            below.insert(0, here);
            if here == Ino::ROOT.0 {
                return Ok(Some((rest, below)));
            }
            let Some(record) = self.last_state(here).await? else {
                break;
            };
            rest = format!("/{}{rest}", record.name);
            here = record.parent;
        }
        Ok(None)
    }

    /// Returns the version of an inode's newest superseded state, or 0 if none is known.
    pub async fn last_version(&self, ino: u64) -> Result<u64> {
        let last = self.last_ended(keys::inode_history(ino), 1).await?;
        let Some((_, ended)) = last.into_iter().next() else {
            return Ok(0);
        };
        if let Some(version) = ended.collected() {
            return Ok(version);
        }
        let record: InodeRecord = records::decode(ended.into_known())?;
        Ok(record.version)
    }

    /// Returns the revision that superseded the inode's state in this historical view, provided
    /// that the state began at `since`.
    pub async fn end_of_state(self, ino: u64, since: Revision) -> Result<Option<Revision>> {
        let Some(at) = self.at else { return Ok(None) };
        let page = self.scan(keys::inode_history_after(ino, at), 1).await?;
        let Some(entry) = page.entries.into_iter().next() else {
            return Ok(None);
        };
        let ended: Ended = records::decode(entry.value.bytes)?;
        let end = Revision(keys::last_number(&entry.key));
        Ok(Some(end).filter(|_| ended.since == since.0))
    }

    /// Returns the entry that has a name, unless that is the inode `except`, or else the last one that
    /// lost the name, as far as history knows.
    pub(crate) async fn last_entry(
        &self,
        parent: u64,
        name: &str,
        except: Option<u64>,
    ) -> Result<Option<DentryRecord>> {
        if let Some((dentry, _)) = self.stored_dentry(parent, name).await?
            && Some(dentry.ino) != except
        {
            return Ok(Some(dentry));
        }
        let mut last = self
            .last_ended(keys::dentry_history(parent, name), 1)
            .await?;
        let last = last.pop().filter(|(_, ended)| ended.collected().is_none());
        last.map(|(end, ended)| records::decode(ended.into_state(end)?))
            .transpose()
    }

    /// Returns the revision at which a name last stopped pointing to an inode.
    async fn end_of(&self, parent: u64, name: &str, ino: u64) -> Result<Option<Revision>> {
        const LOOK_MAX: usize = 100;
        let prefix = keys::dentry_history(parent, name);
        for (end, ended) in self.last_ended(prefix, LOOK_MAX).await? {
            if ended.collected().is_some() {
                break;
            }
            let dentry: DentryRecord = records::decode(ended.into_state(end)?)?;
            if dentry.ino == ino {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Returns the most recent superseded states of a row, newest first.
    async fn last_ended(
        &self,
        prefix: bytes::Bytes,
        limit: usize,
    ) -> Result<Vec<(Revision, Ended)>> {
        let scan = Scan::backward(KeyRange::prefix(prefix), limit);
        let entries = self.tree.scan(scan).await?.entries.into_iter();
        let ended = entries.map(|entry| {
            let end = Revision(keys::last_number(&entry.key));
            Ok((end, records::decode(entry.value.bytes)?))
        });
        ended.collect()
    }
}
