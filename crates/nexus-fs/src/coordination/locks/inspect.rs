//! Inspecting and listing locks, with their holders and waiters.

use bytes::Bytes;
use nexus_kernel::{Error, KeyRange, Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::holding::nobody_holds;
use super::judge::live;
use super::resource::{Target, lock_target, permit_names};
use super::rows::{LockRows, Row};
use super::{LockPage, LockQuery, LockState, Waiter, lease_of};
use crate::keys::{self, LockOn};
use crate::path;
use crate::records::unreadable;
use crate::session::Session;
use crate::types::Ino;

/// The maximum number of locks in one page.
pub const LOCKS_LIMIT_MAX: usize = 1000;
/// The maximum number of locks examined for one page. The page then ends early, with a cursor.
const LOOK_MAX: usize = 10_000;
/// A page ends once it has this many leases and waiters.
const ROWS_MAX: usize = 10_000;

#[compile_once]
impl Session {
    /// Returns the holders and waiters of a lock.
    ///
    /// The caller needs read access to the resource.
    ///
    /// # Errors
    ///
    /// `NotFound` if the lock has no holder or waiter, or the resource does not exist. Also
    /// `PermissionDenied`.
    pub async fn inspect_lock(&self, resource: &str) -> Result<LockState> {
        let target = lock_target(&self.caller, resource, Action::Read).await?;
        let stored = self.zone.lock_rows(&target.lock).await?;
        let state = state(&target, &stored, self.zone.now());
        state.ok_or_else(|| nobody_holds(&target))
    }

    /// Lists the locks that have a holder or a waiter and whose resources the caller may read.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid cursor or path, and `LimitExceeded` if the limit is too
    /// large.
    pub async fn list_locks(&self, query: LockQuery) -> Result<LockPage> {
        let limit = if query.limit == 0 { 100 } else { query.limit };
        if limit > LOCKS_LIMIT_MAX {
            return Err(Error::limit("the limit must be at most 1000 locks").with("limit", limit));
        }
        let prefix = query
            .path_prefix
            .as_deref()
            .map(path::normalize)
            .transpose()?;
        let names_too = prefix.is_none() && self.sees_names().await?;
        // A cursor reveals where the scan ended, so never scan names that the caller may not see.
        let mut rest = match names_too {
            true => keys::all_locks(),
            false => keys::locks_of_inodes(),
        };
        if let Some(cursor) = &query.cursor {
            rest.start = parse_cursor(cursor, &rest)?;
        }
        let (mut locks, mut looked, mut rows) = (Vec::new(), 0, 0);
        while let Some(lock) = self.first_lock(&rest).await? {
            if locks.len() >= limit || looked >= LOOK_MAX || rows >= ROWS_MAX {
                let next = Some(hex::encode(&rest.start));
                return Ok(LockPage { locks, next });
            }
            looked += 1;
            rest.start = KeyRange::prefix(lock.clone()).end;
            let Some(target) = self.seen_target(&lock).await? else {
                continue;
            };
            if !is_below(&target, prefix) {
                continue;
            }
            let stored = self.zone.lock_rows(&lock).await?;
            let found = state(&target, &stored, self.zone.now());
            if let Some(state) = found.filter(|state| concerns(state, query.holder.as_deref())) {
                rows += state.leases.len() + state.waiters.len();
                locks.push(state);
            }
            self.caller.check_may_continue()?;
        }
        Ok(LockPage { locks, next: None })
    }

    async fn sees_names(&self) -> Result<bool> {
        seen(permit_names(&self.caller, Action::Read).await).map(|seen| seen.is_some())
    }

    /// Returns the key prefix of the first lock that has a row in `range`.
    async fn first_lock(&self, range: &KeyRange) -> Result<Option<Bytes>> {
        let Some(entry) = self.zone.first_row(range.clone()).await? else {
            return Ok(None);
        };
        let row = keys::parse_lock(&entry.key).ok_or_else(|| unreadable("row of a lock"))?;
        Ok(Some(Bytes::copy_from_slice(row.lock)))
    }

    /// Returns a lock's resource if the caller may read it. Access to arbitrary names must have
    /// been checked already.
    async fn seen_target(&self, lock: &[u8]) -> Result<Option<Target>> {
        // Any stamp gives a valid row key of this lock, which can then be parsed.
        let key = keys::stamped(&keys::lock_leases(lock), Revision::ZERO);
        let row = keys::parse_lock(&key).ok_or_else(|| unreadable("row of a lock"))?;
        match row.on {
            LockOn::Name(name) => Ok(Some(Target::free_name(name))),
            LockOn::Inode(ino) => {
                let place = seen(self.caller.permit_inode(Action::Read, Ino(ino)).await)?;
                Ok(place.map(|(path, _)| Target::inode(Ino(ino), Some(path))))
            }
        }
    }
}

/// Converts `PermissionDenied` and `NotFound` to `None`.
pub(super) fn seen<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_below(target: &Target, prefix: Option<&str>) -> bool {
    prefix.is_none_or(|prefix| {
        let path = target.path.as_deref();
        path.is_some_and(|path| path::is_within(path, prefix))
    })
}

fn concerns(state: &LockState, who: Option<&str>) -> bool {
    who.is_none_or(|who| {
        let mut holders = state.leases.iter().map(|lease| &lease.holder);
        let mut waiters = state.waiters.iter().map(|waiter| &waiter.holder);
        holders.any(|holder| holder == who) || waiters.any(|waiter| waiter == who)
    })
}

/// Builds the public state of a lock, or returns `None` if it has no live holder or waiter.
fn state(target: &Target, stored: &LockRows, now: Timestamp) -> Option<LockState> {
    let leases = live(&stored.leases, now).map(|row| lease_of(target, row));
    let state = LockState {
        resource: target.name.clone(),
        path: target.path.clone(),
        leases: leases.collect(),
        waiters: live(&stored.queue, now).map(waiter).collect(),
    };
    Some(state).filter(|state| !state.leases.is_empty() || !state.waiters.is_empty())
}

fn waiter(row: &Row) -> Waiter {
    let record = row.record.clone();
    Waiter {
        holder: record.holder,
        on_behalf_of: record.on_behalf_of,
        session: record.session,
        mode: row.mode,
        since: Timestamp(record.since),
    }
}

fn parse_cursor(cursor: &str, locks: &KeyRange) -> Result<Bytes> {
    let start = hex::decode(cursor).ok().map(Bytes::from);
    start.filter(|start| locks.contains(start)).ok_or_else(|| {
        Error::invalid("unknown cursor; use the cursor from the previous page of locks")
            .with("cursor", path::shown(cursor))
    })
}
