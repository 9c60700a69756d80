//! Subtree leases, and the changes that a client defers under them.

use std::collections::HashMap;
use std::ops::Range;

use nexus_kernel::{Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_proto::v1::deferred_change::Action;
use nexus_proto::v1::{self, FileKind};
use nexus_types::{DeferredAction, DeferredChange, NewKind};

use super::leases::leased_directory;
use super::{InodeAttributes, Inodes, LeasedDirectory};
use crate::error::{from_status, from_status_of_change};

#[compile_once]
impl Inodes {
    /// Leases an empty directory and everything that will be below it. Returns the node's time, or
    /// `None` if the node grants no lease. The client must send the same request id with all its
    /// calls, and keep [waiting for the recall](Self::await_subtree_recall).
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, and the errors of [`lookup`](Self::lookup).
    pub async fn lease_subtree(&self, ino: u64) -> Result<Option<Timestamp>> {
        let request = v1::LeaseSubtreeRequest {
            ino,
            existing: false,
        };
        let lease = ask!(self.lease_subtree, request)?;
        Ok(lease.now_ns.map(Timestamp))
    }

    /// Works like [`lease_subtree`](Self::lease_subtree) for a directory that may have entries, and
    /// also returns them. Only the regular files that have one name and no writer have attributes.
    /// A node of an earlier release leases only an empty directory, and does not return it.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`lease_subtree`](Self::lease_subtree).
    pub async fn lease_existing_subtree(
        &self,
        ino: u64,
    ) -> Result<Option<(Timestamp, Option<LeasedDirectory>)>> {
        let request = v1::LeaseSubtreeRequest {
            ino,
            existing: true,
        };
        let lease = ask!(self.lease_subtree, request)?;
        let directory = leased_directory(lease.directory.unwrap_or_default())?;
        Ok(lease.now_ns.map(|now| (Timestamp(now), directory)))
    }

    /// Renews the client's subtree leases for five seconds, and waits up to two seconds for their
    /// recall. Returns whether the client must [apply](Self::apply_deferred) its changes and
    /// [release](Self::release_subtrees) its leases, for which others wait up to three seconds.
    ///
    /// # Errors
    ///
    /// After any error, the leases must be treated as recalled.
    pub async fn await_subtree_recall(&self) -> Result<bool> {
        let request = v1::AwaitSubtreeRecallRequest {};
        Ok(ask!(self.await_subtree_recall, request)?.recalled)
    }

    /// Ends the client's subtree leases.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the node cannot be reached. The leases then expire.
    pub async fn release_subtrees(&self) -> Result<()> {
        ask!(self.release_subtrees, v1::ReleaseSubtreesRequest {}).map(drop)
    }

    /// Reserves inode numbers for deferred changes, for an hour.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller may not write to `directory`.
    pub async fn reserve_inodes(&self, directory: u64) -> Result<Range<u64>> {
        let reserved = ask!(self.reserve_inodes, v1::ReserveInodesRequest { directory })?;
        Ok(reserved.first..reserved.end)
    }

    /// Applies changes in order, with relaxed durability. The call can be repeated. `reservation`
    /// is the first number of a reserved range, and `after` is the sequence number of the last
    /// change under it that is known to be applied, or 0.
    ///
    /// # Errors
    ///
    /// Returns the error of the first change that is refused, with its number as the fact
    /// `sequence`. No later change is applied. An error without that fact concerns all changes.
    pub async fn apply_deferred(
        &self,
        reservation: u64,
        after: u64,
        changes: Vec<DeferredChange>,
    ) -> Result<()> {
        self.apply_deferred_expecting(reservation, after, changes, HashMap::new())
            .await
    }

    /// Works like [`apply_deferred`](Self::apply_deferred). `versions` has, by the sequence number
    /// of a change, the version of the file that it removes or replaces.
    ///
    /// # Errors
    ///
    /// Also returns `Conflict` if such a file has another version.
    pub async fn apply_deferred_expecting(
        &self,
        reservation: u64,
        after: u64,
        changes: Vec<DeferredChange>,
        versions: HashMap<u64, u64>,
    ) -> Result<()> {
        let inos: Vec<_> = changes.iter().map(|it| (it.sequence, it.ino.0)).collect();
        let changes = changes.into_iter().map(|change| v1::DeferredChange {
            sequence: change.sequence,
            time_ns: change.time.0,
            ino: change.ino.0,
            action: Some(action(change.action)),
            removed_version: versions.get(&change.sequence).copied(),
        });
        let request = v1::ApplyDeferredRequest {
            reservation,
            after,
            changes: changes.collect(),
        };
        let answer = change!(self.apply_deferred, request);
        let (end, revision) = match &answer {
            Ok(applied) => (u64::MAX, applied.revision.map(Revision)),
            Err(error) => {
                let refused = error.fact("sequence").and_then(|it| it.parse().ok());
                (refused.unwrap_or(0), None)
            }
        };
        for (_, ino) in inos.into_iter().filter(|it| it.0 < end) {
            self.tell(ino, revision);
        }
        answer.map(drop)
    }
}

fn action(action: DeferredAction) -> Action {
    match action {
        DeferredAction::Make {
            at,
            new,
            content,
            written,
        } => {
            let (kind, target) = match new.kind {
                NewKind::File => (FileKind::File, String::new()),
                NewKind::Directory => (FileKind::Directory, String::new()),
                NewKind::Symlink(target) => (FileKind::Symlink, target),
            };
            Action::Make(v1::DeferredMake {
                parent: at.0.0,
                name: at.1,
                kind: kind.into(),
                mode: new.mode,
                uid: new.uid,
                gid: new.gid,
                content,
                target,
                written_ns: written.map(|time| time.0),
            })
        }
        DeferredAction::Fill(content) => Action::Fill(content),
        DeferredAction::Remove { at, directory } => Action::Remove(v1::DeferredRemove {
            parent: at.0.0,
            name: at.1,
            directory,
        }),
        DeferredAction::Rename { from, to, replaced } => Action::Rename(v1::DeferredRename {
            from_parent: from.0.0,
            from_name: from.1,
            to_parent: to.0.0,
            to_name: to.1,
            replaced: replaced.map(|ino| ino.0),
        }),
        DeferredAction::SetAttributes(set) => Action::SetAttributes(deferred_attributes(set)),
    }
}

pub(super) fn deferred_attributes(set: InodeAttributes) -> v1::DeferredAttributes {
    v1::DeferredAttributes {
        mode: set.mode,
        uid: set.uid,
        gid: set.gid,
        accessed_ns: set.accessed.map(|time| time.0),
        modified_ns: set.modified.map(|time| time.0),
    }
}
