//! Applies the changes that a remote mount has deferred, each as a commit of its own and at most
//! once.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::Handle;
use super::reservations::{self, Reservation};
use crate::content::Stored;
use crate::forks::is_forked;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, ByInode, Child, Step, TORN_MAX};
use crate::tx::Tx;
use crate::types::{DeferredAction, DeferredChange, EntryName, Ino, Replace, SetAttributes};

/// The maximum number of changes in one call.
const CHANGES_MAX: usize = 1024;
/// How far in the past the time of a change may be.
const AGE_MAX: Duration = Duration::from_mins(10);

#[compile_once]
impl Session {
    /// Reserves inode numbers for the caller's [deferred changes](Self::apply_deferred), for an
    /// hour. The caller must be allowed to write to `directory`.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn reserve_inodes(&self, directory: Ino) -> Result<Range<u64>> {
        self.caller.permit_inode(Action::Write, directory).await?;
        reservations::reserve(&self.caller).await
    }

    /// Applies changes in order, with relaxed durability, and skips those that were applied before.
    /// `reservation` is the first number of a [reserved range](Self::reserve_inodes), whose numbers
    /// must be used in ascending order. `after` is the sequence number of the last change under
    /// that reservation that the caller knows to be applied, or 0.
    ///
    /// # Errors
    ///
    /// The error of the first change that is refused, with its number as the fact `sequence`. The
    /// changes before it were applied, and those after it were not. An error without that fact
    /// concerns all changes. It is `Conflict` if the node has lost earlier changes in a crash.
    pub async fn apply_deferred(
        &self,
        reservation: u64,
        after: u64,
        changes: Vec<DeferredChange>,
    ) -> Result<()> {
        self.apply_deferred_expecting(reservation, after, changes, HashMap::new())
            .await
            .map(drop)
    }

    /// Works like [`apply_deferred`](Self::apply_deferred). `versions` has, by the sequence number
    /// of a change, the version of the file that it removes or replaces. Returns the revision of
    /// the last commit under the reservation.
    ///
    /// # Errors
    ///
    /// Also `Conflict` if such a file has another version.
    pub async fn apply_deferred_expecting(
        &self,
        reservation: u64,
        after: u64,
        changes: Vec<DeferredChange>,
        versions: HashMap<u64, u64>,
    ) -> Result<Revision> {
        if changes.len() > CHANGES_MAX {
            let error = Error::limit("a call may carry at most 1,024 changes; split it");
            return Err(error.with("changes", changes.len()));
        }
        let mut tx = Tx::begin(&self.caller, 0);
        let applied = Reservation::read(&mut tx, reservation).await?.applied;
        drop(tx);
        if applied < after {
            return Err(reservations::lost());
        }
        for change in changes.iter().filter(|change| change.sequence > applied) {
            let version = versions.get(&change.sequence).copied();
            let result = self.apply_one(reservation, change, version).await;
            result.map_err(|error| error.with("sequence", change.sequence))?;
            // Commits in memory never wait, and other requests must get their turn.
            tokio::task::coop::consume_budget().await;
        }
        self.review_subtree_leases();
        reservations::last_commit(&self.caller, reservation).await
    }

    async fn apply_one(
        &self,
        reservation: u64,
        change: &DeferredChange,
        version: Option<u64>,
    ) -> Result<()> {
        self.caller.check_may_continue()?;
        let step = Step::ByInode(self.step_of(change).await?);
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt);
            let reservation = Reservation::read(&mut tx, reservation).await?;
            if change.sequence <= reservation.applied {
                return Ok(());
            }
            match stage(&mut tx, reservation, &step, change, version).await {
                Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                staged => staged?,
            }
            let warnings = std::mem::take(&mut tx.warnings);
            if tx.commit(Durability::Relaxed).await?.is_some() {
                self.log_warnings(&warnings);
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
        Err(Error::conflict(
            "the change kept conflicting with concurrent changes to the same files; try again",
        ))
    }

    async fn step_of(&self, change: &DeferredChange) -> Result<ByInode> {
        let ino = change.ino.0;
        Ok(match &change.action {
            DeferredAction::Make { at, .. } if is_forked(at.0.0) => {
                return Err(Error::invalid(
                    "a reserved inode number cannot be used in a fork; create the file directly",
                ));
            }
            DeferredAction::Make {
                at, new, content, ..
            } => ByInode::Make {
                at: child(at),
                new: new.clone(),
                content: self.store_for(at.0, content).await?,
            },
            DeferredAction::Fill(content) => ByInode::Fill {
                ino,
                content: self.store_for(change.ino, content).await?,
            },
            DeferredAction::Remove { at, directory } => ByInode::Remove {
                at: child(at),
                directory: *directory,
            },
            DeferredAction::Rename { from, to, replaced } => ByInode::Rename {
                from: child(from),
                to: child(to),
                replace: replaced.map_or(Replace::Refuse, |_| Replace::Allow),
            },
            DeferredAction::SetAttributes(set) if set.size.is_some() => {
                return Err(Error::invalid(
                    "a deferred change cannot resize a file; set the size directly",
                ));
            }
            DeferredAction::SetAttributes(set) => ByInode::SetAttributes { ino, set: *set },
        })
    }

    /// Stores a content, unless that takes space and the caller may not write to `ino`.
    async fn store_for(&self, ino: Ino, content: &Bytes) -> Result<Arc<Stored>> {
        let store = &self.zone.content;
        if content.is_empty() {
            return Ok(Arc::new(store.nothing()));
        }
        if !store.is_inline(content.len()) {
            self.caller.permit_inode(Action::Write, ino).await?;
        }
        // Copy the content, or the cache would keep the whole request in memory.
        let content = Bytes::copy_from_slice(content);
        store
            .store(content, Durability::Relaxed)
            .await
            .map(Arc::new)
    }
}

#[compile_once]
impl Handle {
    /// Sets the time of the caller's unflushed writes, for a client that has buffered them. The
    /// time is limited to the last ten minutes.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for a read-only handle.
    pub async fn date_writes(&self, time: Timestamp) -> Result<()> {
        self.check_writable()?;
        let mut state = self.file.state.lock().await;
        if !state.has_other_writer(self.session.context()) {
            state.written = recent(time, self.session.zone.now());
        }
        Ok(())
    }

    /// Commits the buffered writes together with attributes that the client has changed after
    /// them, at the time `changed`. It does not wait for durability.
    ///
    /// # Errors
    ///
    /// As [`flush`](Self::flush) and [`Session::setattr`]. `InvalidArgument` if `set` has a size.
    pub async fn flush_with(&self, set: SetAttributes, changed: Timestamp) -> Result<()> {
        if set.size.is_some() {
            return Err(Error::invalid(
                "a flush cannot set the size; truncate the file first",
            ));
        }
        self.check_writable()?;
        self.check_still_may(Action::Write).await?;
        let session = &self.session;
        let attributes = (set, recent(changed, session.zone.now()));
        if !self.file.write_back_with(session, attributes).await? {
            self.flush().await?;
            session
                .setattr(self.ino(), set, Durability::Relaxed)
                .await?;
        }
        Ok(())
    }
}

/// Limits a time that a client has given.
fn recent(time: Timestamp, now: Timestamp) -> Timestamp {
    Timestamp(time.0.clamp(now.0 - AGE_MAX.as_nanos() as i64, now.0))
}

/// Adds a change to a transaction, with the times that the program was told.
async fn stage(
    tx: &mut Tx<'_>,
    mut reservation: Reservation,
    step: &Step,
    change: &DeferredChange,
    version: Option<u64>,
) -> Result<()> {
    let (ino, action) = (change.ino.0, &change.action);
    if let DeferredAction::Make { .. } = action {
        tx.reserved_ino = Some(reservation.take(ino)?);
    }
    let is_expected = names_are_expected(tx, change).await?;
    let is_overwritten = removes_other_version(tx, change, version).await?;
    let changed = match action {
        DeferredAction::Make { .. } | DeferredAction::Remove { .. } => None,
        _ => tx.inode(ino).await?.map(|record| record.changed),
    };
    // The step checks the caller's rights, so its error comes first.
    step.apply(tx).await?;
    if !is_expected {
        let error = Error::conflict("another client has given the name to another file");
        return Err(error.with("ino", ino));
    }
    if is_overwritten {
        let error = Error::conflict("another client has written to the file since, so it is kept");
        return Err(error.with("ino", ino));
    }
    reservation.record(tx, change.sequence);
    let (now, time) = (tx.now, recent(change.time, tx.now));
    tx.entries_changed = Some(time);
    if let DeferredAction::Remove { .. } = action {
        return Ok(());
    }
    let record = tx.inode_mut(ino).await?;
    record.changed = changed.map_or(time.0, |changed| changed.max(time.0));
    match action {
        DeferredAction::Make { written, .. } => {
            let written = written.map_or(time, |written| recent(written, now).max(time));
            (record.created, record.modified, record.changed) = (time.0, written.0, written.0);
        }
        DeferredAction::Fill(_) => record.modified = time.0,
        _ => {}
    }
    Ok(())
}

/// Returns whether the names that a change takes away lead to the inodes that the client expects.
async fn names_are_expected(tx: &mut Tx<'_>, change: &DeferredChange) -> Result<bool> {
    let expected = match &change.action {
        DeferredAction::Remove { at, .. } => vec![(at, Some(change.ino))],
        DeferredAction::Rename { from, to, replaced } => {
            vec![(from, Some(change.ino)), (to, *replaced)]
        }
        _ => Vec::new(),
    };
    for ((directory, name), ino) in expected {
        crate::path::check_name(name)?;
        let found = tx.name(directory.0, name).await?;
        if found.map(|dentry| Ino(dentry.ino)) != ino {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether a change would remove another version of a file than the client expects.
async fn removes_other_version(
    tx: &mut Tx<'_>,
    change: &DeferredChange,
    version: Option<u64>,
) -> Result<bool> {
    let removed = match &change.action {
        DeferredAction::Remove { .. } => Some(change.ino),
        DeferredAction::Rename { replaced, .. } => *replaced,
        _ => None,
    };
    let Some((removed, version)) = removed.zip(version) else {
        return Ok(false);
    };
    let record = tx.inode(removed.0).await?;
    Ok(record.is_some_and(|record| record.version != version))
}

fn child((parent, name): &EntryName) -> Child {
    Child {
        parent: parent.0,
        name: name.clone(),
    }
}
