//! Acquiring a lease, either immediately or by waiting in the lock's first-come, first-served
//! queue.

use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::{Durability, Error, Guard, Op, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_store_api::RunToCompletion;

use super::cancellation::{QueuePlace, RowGuard};
use super::judge::{Claim, Verdict, check_permits, expired, judge, live};
use super::resource::{Target, lock_target, permit_lock};
use super::rows::{LockRecord, LockRows, Row, lease_key, place_key};
use super::{
    AcquireOptions, Lease, LockCommit, WAITERS_MAX, check, lease_of, too_busy, with_holder,
};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::records;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;

/// A queue entry expires after this time unless its waiter renews it.
const PRESENCE: Duration = Duration::from_secs(30);
/// A new queue entry expires this long after its wait ends, if that is sooner.
const LAST_TRY: Duration = Duration::from_secs(2);
/// How often a waiter renews its queue entry.
const PRESENT_EVERY: Duration = Duration::from_secs(10);

/// The result of one attempt to acquire a lease.
enum Claimed {
    Granted(Lease),
    /// Other holders or waiters come first. The time is when the first of them expires.
    Taken(LockRows, Timestamp),
}

#[compile_once]
impl Session {
    /// Acquires a lease on a resource, which is a file or directory (`/a/path` or `ino:42`) or an
    /// arbitrary name (`name:deploy`).
    ///
    /// Waiters are served in order of arrival, even if a later request could share the lock with
    /// its current holders. Leases are not reentrant: a caller that holds an exclusive lease and
    /// requests another waits for itself.
    ///
    /// The caller needs write access to the resource, or to the root for an arbitrary name.
    ///
    /// # Errors
    ///
    /// `Conflict`, naming the holder, if the lock is still held when the wait ends. Also `Conflict`
    /// if a counting lock is in use with a different number of permits. `InvalidArgument` for an
    /// invalid resource, time to live, wait or number of permits. `LimitExceeded` if the lock has
    /// too many waiters or holders. Also `NotFound` and `PermissionDenied`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the queue, and releases a lease that was just being granted.
    pub async fn acquire_lock(&self, resource: &str, options: AcquireOptions) -> Result<Lease> {
        check(&options)?;
        let mut target = lock_target(&self.caller, resource, Action::Write).await?;
        let deadline = self.end_of_wait(options.wait);
        match self.claim(&mut target, &options, None).await? {
            Claimed::Granted(lease) => return Ok(lease),
            Claimed::Taken(stored, _) if options.wait.is_zero() => {
                return Err(taken(&target, &stored, self.zone.now()));
            }
            Claimed::Taken(..) => {}
        }
        let (place, record) = self.join_queue(&target, &options, deadline).await?;
        Box::pin(self.wait_in_queue(target, &options, place, record, deadline)).await
    }

    fn end_of_wait(&self, wait: Duration) -> Timestamp {
        let end = self.zone.now().plus_nanos(nanos(wait));
        self.caller
            .context
            .deadline
            .map_or(end, |deadline| end.min(deadline))
    }

    /// Grants a lease unless other holders or waiters come first.
    async fn claim(
        &self,
        target: &mut Target,
        options: &AcquireOptions,
        place: Option<&QueuePlace>,
    ) -> Result<Claimed> {
        for attempt in 0..ATTEMPTS_MAX {
            if attempt > 0 || place.is_some() {
                permit_lock(&self.caller, target, Action::Write).await?;
            }
            let _alone = self.zone.locks.acquiring.take(&target.name).await;
            let stored = self.zone.lock_rows(&target.lock).await?;
            if let Some(place) = place
                && !stored.queue.iter().any(|row| row.stamp == place.number)
            {
                return Err(place_lost(target));
            }
            let claim = Claim {
                mode: options.mode,
                place: place.map(|place| place.number),
                now: self.zone.now(),
            };
            if let Verdict::Taken { until } = judge(&stored, claim)? {
                return Ok(Claimed::Taken(stored, until));
            }
            let granted = self.grant(target, options, claim, &stored, place);
            if let Some(lease) = granted.await? {
                return Ok(Claimed::Granted(lease));
            }
        }
        Err(too_busy(target))
    }

    /// Commits a lease, or returns `None` if a concurrent change won the race.
    async fn grant(
        &self,
        target: &Target,
        options: &AcquireOptions,
        claim: Claim,
        stored: &LockRows,
        place: Option<&QueuePlace>,
    ) -> Result<Option<Lease>> {
        let mut record = self.lock_record(options, claim.now, options.ttl);
        record.term = self.lock_term(0).await?;
        let mut change = LockCommit::new();
        for row in expired(&stored.leases, claim.now, None) {
            change.end_lease(ChangeKind::LockExpire, target, row);
        }
        for row in expired(&stored.queue, claim.now, claim.place) {
            change.remove(place_key(&target.lock, row.stamp), row);
        }
        let leases = keys::lock_leases(&target.lock);
        change.guard_none_after(&leases, &stored.leases, stored.floor);
        match place {
            Some(place) => {
                change.guards.push(Guard::Present(place.key().clone()));
                change.ops.push(Op::Delete(place.key().clone()));
            }
            None => change.guard_none_after(
                &keys::lock_queue(&target.lock),
                &stored.queue,
                Revision::ZERO,
            ),
        }
        if let Some(ino) = target.ino() {
            change.guards.push(self.zone.still_there(ino.0).await?);
        }
        change
            .ops
            .push(Op::PutStamped(leases, records::encode(&record)));
        let Some((token, row)) = self
            .put_row(target, change, options.durability, lease_key)
            .await?
        else {
            return Ok(None);
        };
        row.keep();
        Ok(Some(lease_of(
            target,
            &Row {
                stamp: token.0,
                revision: token,
                mode: options.mode,
                record,
            },
        )))
    }

    /// Joins the end of the queue.
    async fn join_queue(
        &self,
        target: &Target,
        options: &AcquireOptions,
        deadline: Timestamp,
    ) -> Result<(QueuePlace, LockRecord)> {
        for _ in 0..ATTEMPTS_MAX {
            let _alone = self.zone.locks.acquiring.take(&target.name).await;
            let stored = self.zone.lock_rows(&target.lock).await?;
            let now = self.zone.now();
            check_queue(target, &stored, now)?;
            let all = stored.leases.iter().chain(&stored.queue);
            check_permits(options.mode, all.filter(|row| row.is_live(now)))?;
            let mut change = LockCommit::new();
            for row in expired(&stored.queue, now, None) {
                change.remove(place_key(&target.lock, row.stamp), row);
            }
            let queue = keys::lock_queue(&target.lock);
            change.guard_none_after(&queue, &stored.queue, Revision::ZERO);
            let record =
                self.lock_record(options, now, PRESENCE.min(until(now, deadline) + LAST_TRY));
            change
                .ops
                .push(Op::PutStamped(queue, records::encode(&record)));
            let put = self.put_row(target, change, Durability::Relaxed, place_key);
            if let Some((number, row)) = put.await? {
                return Ok((QueuePlace::new(row, number.0), record));
            }
        }
        Err(too_busy(target))
    }

    /// Waits in the queue until the lease is granted or the deadline passes.
    async fn wait_in_queue(
        &self,
        mut target: Target,
        options: &AcquireOptions,
        place: QueuePlace,
        mut record: LockRecord,
        deadline: Timestamp,
    ) -> Result<Lease> {
        let mut renewed = Timestamp(record.since);
        loop {
            let mut wake = deadline;
            if place.is_first() {
                match self.claim(&mut target, options, Some(&place)).await? {
                    Claimed::Granted(lease) => {
                        place.end();
                        return Ok(lease);
                    }
                    Claimed::Taken(_, until) => wake = wake.min(until),
                }
            }
            let now = self.zone.now();
            if now >= deadline {
                let stored = self.zone.lock_rows(&target.lock).await?;
                return Err(taken(&target, &stored, now));
            }
            if now >= renewed.plus_nanos(nanos(PRESENT_EVERY)) {
                self.stay_in_queue(&mut target, &place, &mut record, now)
                    .await?;
                renewed = now;
            }
            let wake = wake.min(renewed.plus_nanos(nanos(PRESENT_EVERY)));
            tokio::select! {
                () = place.called() => {}
                () = tokio::time::sleep(until(now, wake)) => {}
            }
        }
    }

    /// Renews a queue entry, after checking that the waiter still has access.
    async fn stay_in_queue(
        &self,
        target: &mut Target,
        place: &QueuePlace,
        record: &mut LockRecord,
        now: Timestamp,
    ) -> Result<()> {
        permit_lock(&self.caller, target, Action::Write).await?;
        record.until = now.plus_nanos(nanos(PRESENCE)).0;
        let mut change = LockCommit::new();
        change.guards.push(Guard::Present(place.key().clone()));
        change
            .ops
            .push(Op::Put(place.key().clone(), records::encode(record)));
        if change.commit(self, Durability::Relaxed).await?.is_some() {
            return Ok(());
        }
        Err(place_lost(target))
    }

    /// Commits a change that adds a stamped row, or returns `None` if it lost a race. If the caller
    /// is cancelled meanwhile, the row is removed again.
    async fn put_row(
        &self,
        target: &Target,
        change: LockCommit,
        durability: Durability,
        key: fn(&[u8], u64) -> bytes::Bytes,
    ) -> Result<Option<(Revision, RowGuard)>> {
        let (session, lock) = (self.clone(), target.lock.clone());
        let put = RunToCompletion::new(async move {
            let committed = change.commit(&session, durability).await?;
            Ok(committed.map(|revision| {
                let key = key(&lock, revision.0);
                (revision, RowGuard::new(&session.zone, &lock, key))
            }))
        });
        put.await
    }

    fn lock_record(&self, options: &AcquireOptions, now: Timestamp, for_: Duration) -> LockRecord {
        let context = &self.caller.context;
        let mut record = LockRecord {
            holder: self.caller.actor(),
            on_behalf_of: context.on_behalf_of.as_deref().map(str::to_owned),
            session: context.session.as_deref().map(str::to_owned),
            since: now.0,
            until: now.plus_nanos(nanos(for_)).0,
            ..LockRecord::default()
        };
        record.set_mode(options.mode);
        record
    }
}

impl LockCommit {
    /// Guards the commit against rows added after those in `read`, or after `floor` if there are
    /// none.
    fn guard_none_after(&mut self, prefix: &[u8], read: &[Row], floor: Revision) {
        let last = read.last().map_or(floor, |row| Revision(row.stamp));
        let later = keys::stamped_after(prefix, last);
        self.guards.push(Guard::RangeEmpty(later));
    }
}

fn until(now: Timestamp, wake: Timestamp) -> Duration {
    Duration::from_nanos(u64::try_from(wake.0.saturating_sub(now.0)).unwrap_or(0))
}

fn check_queue(target: &Target, stored: &LockRows, now: Timestamp) -> Result<()> {
    if live(&stored.queue, now).count() < WAITERS_MAX {
        return Ok(());
    }
    Err(
        Error::limit("too many callers are waiting for this lock; try again later")
            .with("resource", target.shown())
            .with("limit", WAITERS_MAX),
    )
}

fn place_lost(target: &Target) -> Error {
    Error::conflict(
        "the request lost its place in the lock's queue because the node was stalled for \
         too long; request the lock again",
    )
    .with("resource", target.shown())
}

/// Returns the error for a lock that could not be acquired in time.
fn taken(target: &Target, stored: &LockRows, now: Timestamp) -> Error {
    let error = Error::conflict(
        "the lock is held by someone else; wait longer, or ask the holder to release it",
    )
    .with("resource", target.shown());
    let error = match live(&stored.leases, now).next() {
        Some(row) => with_holder(error, row),
        None => error,
    };
    error.with("waiters", live(&stored.queue, now).count())
}
