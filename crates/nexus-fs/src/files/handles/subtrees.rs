//! Grants and recalls the leases under which a remote mount defers its changes to a subtree.

use nexus_api::{QuotaKind, QuotaUse};
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::leases::{LeasedDirectory, PAGE};
use crate::forks::is_forked;
use crate::path;
use crate::session::Session;
use crate::types::{At, DirEntry, FileKind, Ino};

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
    /// full quota, below a directory with a quota, for a directory that is itself restricted, and
    /// if the caller's rights are limited.
    ///
    /// The caller must [await the recall](Self::await_subtree_recall), and then
    /// [apply](Self::apply_deferred) its changes and [release](Self::release_subtrees) its leases.
    ///
    /// # Errors
    ///
    /// As [`readdir`](Self::readdir).
    pub async fn lease_subtree(&self, top: Ino) -> Result<Option<Timestamp>> {
        if self.grant_subtree(top).await?.is_none() {
            return Ok(None);
        }
        // Check this last, so that an entry is either found or preceded by a recall.
        let entries = self.readdir(top, None, 1).await;
        if !entries.as_ref().is_ok_and(Vec::is_empty) {
            let leases = &self.caller.tree.subtree_leases;
            leases.withdraw(self.context(), top.0);
        }
        Ok(entries?.is_empty().then(|| self.zone.now()))
    }

    /// Works like [`lease_subtree`](Self::lease_subtree) for a directory that may have entries, and
    /// also returns them. Only the regular files that have one name and no writer have attributes.
    /// Each subdirectory needs a lease of its own.
    ///
    /// No lease is granted either if the directory has more than 4,096 entries or a pipe, socket,
    /// fork or mount point, or if another client has a directory lease on it or below it.
    ///
    /// # Errors
    ///
    /// As [`readdir`](Self::readdir).
    pub async fn lease_existing_subtree(
        &self,
        top: Ino,
    ) -> Result<Option<(Timestamp, LeasedDirectory)>> {
        let Some(chain) = self.grant_subtree(top).await? else {
            return Ok(None);
        };
        let listed = self.list_for_holder(top, &chain).await;
        if !matches!(listed, Ok(Some(_))) {
            let leases = &self.caller.tree.subtree_leases;
            leases.withdraw(self.context(), top.0);
        }
        Ok(listed?.map(|directory| (self.zone.now(), directory)))
    }

    /// Reads a directory that has just been leased. Returns `None` if the lease must be withdrawn.
    async fn list_for_holder(&self, top: Ino, chain: &[u64]) -> Result<Option<LeasedDirectory>> {
        let (tree, context) = (&self.caller.tree, self.context());
        // Another client's commit is either in the listing, or recalls the lease first.
        let is_undisturbed = self.caller.interceptor(true).is_none()
            && tree.subtree_leases.cover_moves(context, chain)
            && !tree.directory_leases.is_cached_by_others(context, top.0)
            && tree.directory_leases.await_sent_commits(context).await
            && self.caller.place_of(top).await?.1 == chain;
        if !is_undisturbed {
            return Ok(None);
        }
        let Some(mut entries) = self.all_entries(top).await? else {
            return Ok(None);
        };
        // Ask this first, because a writer may flush and close after the attributes were read.
        let mut written = Vec::with_capacity(entries.len());
        for entry in &entries {
            written.push(self.zone.handles.is_being_written(entry.ino.0));
        }
        for page in entries.chunks_mut(PAGE) {
            self.add_attributes(page).await?;
        }
        for (entry, is_written) in entries.iter_mut().zip(written) {
            if !self.may_defer_changes_to(entry, chain).await? {
                return Ok(None);
            }
            // Others can reach such a file without passing through the directory.
            let is_linked = entry.stat.as_ref().is_some_and(|it| it.links > 1);
            if is_written || is_linked || entry.kind != FileKind::File {
                entry.stat = None;
            }
        }
        let (stat, parent) = (self.getattr(top).await?, self.parent_of(top).await?);
        // The lease may have ended while the directory was read.
        let is_granted = !stat.mount && tree.subtree_leases.cover_moves(context, chain);
        Ok(is_granted.then_some(LeasedDirectory {
            stat,
            parent,
            entries,
        }))
    }

    /// Returns whether an entry is an ordinary one that the caller may change and remove.
    async fn may_defer_changes_to(&self, entry: &DirEntry, above: &[u64]) -> Result<bool> {
        let mut chain = above.to_vec();
        chain.push(entry.ino.0);
        for action in [Action::Write, Action::Delete] {
            match self.caller.permit(action, &entry.path, &chain).await {
                Err(error) if error.kind() == Kind::PermissionDenied => return Ok(false),
                permitted => permitted?,
            }
        }
        let stat = entry.stat.as_ref().filter(|_| !is_forked(entry.ino.0));
        Ok(stat.is_some_and(|it| it.special.is_none() && !it.mount && !it.external))
    }

    /// Leases a directory, whatever its entries are. Returns the inodes on its path if it did.
    async fn grant_subtree(&self, top: Ino) -> Result<Option<Vec<u64>>> {
        let (path, chain) = self.caller.permit_inode(Action::Write, top).await?;
        let actions = [Action::Stat, Action::Create, Action::Write, Action::Delete];
        let leases = &self.caller.tree.subtree_leases;
        let authorizer = &self.zone.authorizer;
        let no_split = self.zone.handles.deferring.try_read();
        let is_granted = no_split.is_ok()
            && !is_forked(top.0)
            && path.len() <= PATH_BYTES_MAX
            // The holder would defer the directory's removal, which is then refused.
            && !(authorizer.may_restrict() && authorizer.restricts(&[top.0])?)
            && self.accepts_deferred_changes()
            && chain[1..]
                .iter()
                .all(|dir| self.zone.quotas_of(*dir).is_empty())
            && self.may_lease(&actions, &path, &chain).await?
            && leases.grant(self.context(), top.0);
        Ok(is_granted.then_some(chain))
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
