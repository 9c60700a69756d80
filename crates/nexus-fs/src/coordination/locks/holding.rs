//! Extending a lease, releasing it, and ending it by force.

use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::{Durability, Error, Guard, Op, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::inspect::seen;
use super::judge::live;
use super::resource::{Target, leased_target, lock_target, permit_lock};
use super::rows::{LockRows, Row, lease_key, read_lease};
use super::{Forced, Lease, LockCommit, check_ttl, lease_of, too_busy, with_holder};
use crate::history::log::ChangeKind;
use crate::records;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;
use crate::time::format_rfc3339;

#[compile_once]
impl Session {
    /// Extends a lease to `ttl` from now. A lease is never shortened. The resource may be given by
    /// any path or name that resolves to it.
    ///
    /// # Errors
    ///
    /// `Conflict` if the lease has expired, or if it has ended and another caller holds the lock.
    /// `NotFound` if the lease has ended and nobody holds the lock. `PermissionDenied` for another
    /// principal's lease. `InvalidArgument` for an invalid time to live.
    pub async fn extend_lock(
        &self,
        resource: &str,
        token: u64,
        ttl: Duration,
        durability: Durability,
    ) -> Result<Lease> {
        check_ttl(ttl)?;
        let target = leased_target(&self.caller, resource, Action::Write).await?;
        for _ in 0..ATTEMPTS_MAX {
            let mut row = self.own_lease(&target, token).await?;
            let until = self.zone.now().plus_nanos(nanos(ttl));
            row.record.until = until.max(row.until()).0;
            let key = lease_key(&target.lock, row.stamp);
            let mut change = LockCommit::new();
            change
                .guards
                .push(Guard::RevisionIs(key.clone(), row.revision));
            change.ops.push(Op::Put(key, records::encode(&row.record)));
            if change.commit(self, durability).await?.is_some() {
                return Ok(lease_of(&target, &row));
            }
        }
        Err(too_busy(&target))
    }

    /// Releases a lease and wakes the next waiter.
    ///
    /// # Errors
    ///
    /// The same as [`extend_lock`](Self::extend_lock), so a successful release proves that the
    /// lease was held throughout. A caller that may not read the resource gets only `NotFound` for
    /// the leases of others.
    pub async fn release_lock(
        &self,
        resource: &str,
        token: u64,
        durability: Durability,
    ) -> Result<Revision> {
        let target = leased_target(&self.caller, resource, Action::Stat).await?;
        for _ in 0..ATTEMPTS_MAX {
            let row = self.own_lease(&target, token).await?;
            let mut change = LockCommit::new();
            change.remove(lease_key(&target.lock, row.stamp), &row);
            if let Some(revision) = change.commit(self, durability).await? {
                self.zone.locks.waiting.wake_first(&target.lock);
                return Ok(revision);
            }
        }
        Err(too_busy(&target))
    }

    /// Ends one lease, or all leases on the resource, regardless of who holds them. The holders can
    /// no longer use the leases as fences, and find out when they next try. The operation log
    /// records a `lock_force` with the caller as its actor.
    ///
    /// Any caller may end its own leases this way, even from another session and without the token.
    /// Ending the leases of others requires administrator rights. Any caller may end an expired
    /// lease that has not been purged yet, just as acquiring the lock would; the log records that
    /// as `lock_expire`.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such lease, and `PermissionDenied`.
    pub async fn force_unlock(&self, resource: &str, token: Option<u64>) -> Result<Forced> {
        let target = lock_target(&self.caller, resource, Action::Write).await?;
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.zone.lock_rows(&target.lock).await?;
            let now = self.zone.now();
            let meant = |row: &&Row| token.is_none_or(|token| row.token() == token);
            let ended: Vec<_> = stored.leases.iter().filter(meant).collect();
            if ended.is_empty() {
                return Err(nobody_holds(&target));
            }
            let actor = self.caller.actor();
            let is_others = |row: &&Row| row.is_live(now) && row.record.holder != actor;
            if ended.iter().any(is_others) {
                self.caller.administer().await?;
            }
            let mut change = LockCommit::new();
            for row in &ended {
                let kind = match row.is_live(now) {
                    true => ChangeKind::LockForce,
                    false => ChangeKind::LockExpire,
                };
                change.end_lease(kind, &target, row);
            }
            if let Some(revision) = change.commit(self, Durability::Sync).await? {
                self.zone.locks.waiting.wake_first(&target.lock);
                let leases = ended.into_iter().map(|row| lease_of(&target, row));
                let leases = leases.collect();
                return Ok(Forced { revision, leases });
            }
        }
        Err(too_busy(&target))
    }

    /// Reads a lease and checks that the caller holds it.
    async fn own_lease(&self, target: &Target, token: u64) -> Result<Row> {
        let found = read_lease(&self.zone, &target.lock, token).await?;
        let row = match found {
            Some(row) if row.record.holder == self.caller.actor() => row,
            others => return Err(self.not_held(target, token, others).await?),
        };
        if row.is_live(self.zone.now()) {
            return Ok(row);
        }
        Err(
            Error::conflict("the lease has expired; acquire the lock again")
                .with("resource", target.shown())
                .with("token", token)
                .with("expired", format_rfc3339(row.until())),
        )
    }

    /// Returns the error for a lease that the caller does not hold. The error names other holders
    /// only if the caller may read the resource.
    async fn not_held(&self, target: &Target, token: u64, others: Option<Row>) -> Result<Error> {
        let may_read = seen(permit_lock(&self.caller, &mut target.clone(), Action::Read).await)?;
        if may_read.is_none() {
            return Ok(nobody_holds(target).with("token", token));
        }
        if let Some(row) = others {
            return Ok(Error::denied(
                "the lease belongs to another principal; only its holder can extend or \
                 release it, but an administrator can end it by force",
            )
            .with("resource", target.shown())
            .with("token", token)
            .with("holder", &row.record.holder));
        }
        let stored = self.zone.lock_rows(&target.lock).await?;
        Ok(lost(target, token, &stored, self.zone.now()))
    }
}

fn lost(target: &Target, token: u64, stored: &LockRows, now: Timestamp) -> Error {
    let Some(row) = live(&stored.leases, now).next() else {
        return nobody_holds(target).with("token", token);
    };
    let error = Error::conflict(
        "the lease has ended and someone else holds the lock; acquire it again before you \
         continue",
    );
    let error = error.with("resource", target.shown()).with("token", token);
    with_holder(error, row)
}

pub(super) fn nobody_holds(target: &Target) -> Error {
    Error::not_found("there is no such lease; it was released, has expired or was ended by force")
        .with("resource", target.shown())
}
