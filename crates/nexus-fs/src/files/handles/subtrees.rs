//! Grants and recalls the leases under which a remote mount defers its changes to a subtree.

use nexus_api::{QuotaKind, QuotaUse};
use nexus_kernel::{Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::forks::is_forked;
use crate::path;
use crate::session::Session;
use crate::types::{At, Ino};

/// The longest path of a leased directory. The holder does not know the path, and relies on there
/// being room for 2,048 more bytes and 100 more levels.
const PATH_BYTES_MAX: usize = 1024;
/// The room in the zone's quota that a lease requires. It exceeds what a mount can have queued, so
/// a program learns of a full quota from the call that exceeds it.
const QUOTA_FILES_MIN: u64 = 1024;
const QUOTA_BYTES_MIN: u64 = 256 << 20;

/// A part of the tree that a request reads or changes.
#[derive(Clone, Copy, Debug)]
pub enum Reach<'a> {
    /// An inode and, if it is a directory, its entries.
    Inode(Ino),
    /// The same for a directory and for the inode that has this name in it.
    Entry(Ino, &'a str),
    /// The same for the inode at this path.
    Path(&'a str),
}

#[compile_once]
impl Session {
    /// Leases an empty directory, and everything that will be below it, to the caller, who is
    /// identified by its key and its request id. Returns the node's time, or `None` if no lease is
    /// granted. That is the case in forks and attached stores, in a zone with hooks or a nearly
    /// full quota, below a directory with a quota, and if the caller's rights are restricted.
    ///
    /// The caller must [await the recall](Self::await_subtree_recall), and then
    /// [apply](Self::apply_deferred) its changes and [release](Self::release_subtrees) its leases.
    ///
    /// # Errors
    ///
    /// As [`readdir`](Self::readdir).
    pub async fn lease_subtree(&self, top: Ino) -> Result<Option<Timestamp>> {
        let (path, chain) = self.caller.permit_inode(Action::Write, top).await?;
        let actions = [Action::Stat, Action::Create, Action::Write, Action::Delete];
        let leases = &self.caller.tree.subtree_leases;
        let no_split = self.zone.handles.deferring.try_read();
        let is_granted = no_split.is_ok()
            && !is_forked(top.0)
            && path.len() <= PATH_BYTES_MAX
            && self.accepts_deferred_changes()
            && chain[1..]
                .iter()
                .all(|dir| self.zone.quotas_of(*dir).is_empty())
            && self.may_lease(&actions, &path, &chain).await?
            && leases.grant(self.context(), top.0);
        if !is_granted {
            return Ok(None);
        }
        // Check this last, so that an entry is either found or preceded by a recall.
        let entries = self.readdir(top, None, 1).await;
        if !entries.as_ref().is_ok_and(Vec::is_empty) {
            leases.withdraw(self.context(), top.0);
        }
        Ok(entries?.is_empty().then(|| self.zone.now()))
    }

    /// Returns whether neither a quota nor a hook is likely to refuse a change.
    fn accepts_deferred_changes(&self) -> bool {
        let is_roomy = |quota: &QuotaUse| match quota.kind {
            QuotaKind::Files => quota.available() >= QUOTA_FILES_MIN,
            QuotaKind::Bytes | QuotaKind::Storage => quota.available() >= QUOTA_BYTES_MIN,
        };
        self.zone.quotas_of(Ino::ROOT.0).iter().all(is_roomy)
            && !self.zone.shares_quota()
            && self.caller.interceptor(false).is_none()
    }

    /// Recalls the caller's own leases if they would no longer be granted, and waits for nothing.
    pub(super) fn review_subtree_leases(&self) {
        if !self.accepts_deferred_changes() {
            self.caller.tree.subtree_leases.recall_own(self.context());
        }
    }

    /// Renews the caller's subtree leases for five seconds, and waits up to two seconds for their
    /// recall. Returns whether they were recalled or have ended.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the leases.
    pub async fn await_subtree_recall(&self) -> bool {
        let leases = &self.caller.tree.subtree_leases;
        leases.await_recall(self.context()).await
    }

    /// Ends the caller's subtree leases.
    pub fn release_subtrees(&self) {
        self.caller.tree.subtree_leases.release(self.context());
    }

    /// Returns whether another client holds a subtree lease, and so may have unsent changes.
    #[must_use]
    pub fn may_miss_deferred_changes(&self) -> bool {
        let leases = &self.caller.tree.subtree_leases;
        leases.are_held_by_others(self.context())
    }

    /// Recalls other clients' subtree leases on these parts of the tree, or on all of it, and waits
    /// up to three seconds for their changes.
    pub async fn recall_subtrees(&self, reach: Option<&[Reach<'_>]>) {
        // A request that cannot be located fails by itself, or sees everything.
        let inos = match reach {
            Some(reach) => self.inodes_on(reach).await.ok(),
            None => None,
        };
        let leases = &self.caller.tree.subtree_leases;
        leases.recall(self.context(), inos.as_deref()).await;
    }

    /// Returns the inodes on the paths to these parts of the tree.
    async fn inodes_on(&self, reach: &[Reach<'_>]) -> Result<Vec<u64>> {
        let (view, mut inos) = (self.zone.view(At::Latest).await?, Vec::new());
        for part in reach {
            match *part {
                Reach::Inode(ino) => inos.extend(self.caller.place_of(ino).await?.1),
                Reach::Entry(directory, name) => {
                    path::check_name(name)?;
                    inos.extend(self.caller.place_of(directory).await?.1);
                    let found = view.dentry(directory.0, name).await?;
                    inos.extend(found.map(|(dentry, _)| dentry.ino));
                }
                Reach::Path(path) => {
                    let place = self.caller.resolve(&view, path, true).await?;
                    inos.extend(place.links.iter().flat_map(|link| &link.chain));
                    inos.extend(&place.chain);
                }
            }
        }
        Ok(inos)
    }
}
