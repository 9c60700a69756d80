//! Leases the next task to a worker, and takes back the leases that have expired.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{NextTask, TakenTask, Task, TaskState};
use nexus_kernel::{Entry, Freshness, KeyRange, Result, Scan};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use tokio::time::{Instant, timeout_at};

use super::access::{Access, Role};
use super::limits::{self, after};
use super::memory::Queue;
use super::rows::{self, Edit, PAGE, end_of_lane, position};
use super::schedule::{Head, Schedule};
use crate::session::Session;

const LEASE_MS: u64 = 300_000;
const CAPABILITIES_MAX: usize = 256;
/// How often a waiter checks the clock, which may be adjusted, and its own permissions.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The number of index rows in one read of a schedule. Only the first of each lane is needed.
const LOAD_PAGE: usize = 16;

#[compile_once]
impl Session {
    /// Leases the next task for which the caller has the capabilities.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller is a worker of the queue.
    ///
    /// # Cancel safety
    ///
    /// A dropped call may have leased a task, which is tried again when the lease expires.
    pub async fn next_task(&self, request: NextTask) -> Result<TakenTask> {
        let capabilities = limits::capabilities(request.capabilities, CAPABILITIES_MAX)?;
        let lease_ms = limits::lease_ms(request.lease_ms.unwrap_or(LEASE_MS))?;
        let until = limits::end_of_wait(request.wait_ms)?;
        loop {
            let access = self.open_queue(&request.queue, Role::Worker).await?;
            let arrived = access.queue.work_arrived.notified();
            let expiry = self.expire_task_leases(&access.queue).await?;
            let task = self.take_task(&access, &capabilities, lease_ms).await?;
            if task.is_some() || Instant::now() >= until {
                return Ok(TakenTask { task });
            }
            let due = access
                .queue
                .schedule
                .lock()
                .await
                .as_ref()
                .map_or(0, Schedule::next_due);
            let left = u64::try_from(due.min(expiry).saturating_sub(self.now().0)).unwrap_or(0);
            let pause = LOOK_EVERY.min(Duration::from_nanos(left));
            _ = timeout_at(until.min(Instant::now() + pause), arrived).await;
        }
    }

    async fn take_task(
        &self,
        access: &Access,
        capabilities: &[String],
        lease_ms: u64,
    ) -> Result<Option<Task>> {
        let (queue, directory) = (&access.queue, access.queue.directory);
        let request = self.receipt.as_ref().map(|it| rows::hashed(&[it.name()]));
        loop {
            self.caller.check_may_continue()?;
            if let Some(request) = &request
                && let Some(task) = self.task_taken_by(access, request).await?
            {
                return Ok(Some(task));
            }
            let mut slot = queue.schedule.lock().await;
            if slot.is_none() {
                *slot = Some(self.load_schedule(directory).await?);
            }
            let (schedule, now) = (slot.get_or_insert_default(), self.now().0);
            let Some(head) = schedule.best(capabilities, now) else {
                drop(slot);
                let Some(request) = &request else {
                    return Ok(None);
                };
                // If this request was resent, its first copy may be taking the last task.
                queue.wait_for_take(request).await;
                return self.task_taken_by(access, request).await;
            };
            let start = rows::waiting_key(directory, &head);
            let lane = KeyRange {
                end: end_of_lane(&start),
                start: start.clone(),
            };
            let found = self.zone.scan(Scan::forward(lane, 2)).await?.entries;
            let (first, rest) = found.split_at(found.partition_point(|row| row.key == start));
            let old = rows::read_indexed(&self.zone, directory, first)
                .await?
                .pop();
            // Nothing waits from here until the commit, so a dropped call cannot strand the task.
            let following = rest.first().map(position).transpose()?;
            let following = following.map(|(rank, id)| Head {
                rank,
                id,
                lane: Arc::clone(&head.lane),
            });
            schedule.set_head(&head.lane, following);
            let Some(old) = old.filter(|_| queue.begin_take(&head, request.as_deref())) else {
                continue;
            };
            schedule.end_turn(&head.lane.share, capabilities);
            drop(slot);

            let (mut task, mut edit) = (old.record.clone(), Edit::new(directory));
            task.enter(TaskState::Running, after(now, lease_ms));
            (task.worker, task.lease_ms) = (Some(self.caller.actor()), lease_ms);
            task.attempts += 1;
            // The time keeps tokens apart if a task is purged and submitted again, or restored.
            task.token = (task.token + 1).max(now.unsigned_abs() / 1_000);
            task.request.clone_from(&request);
            edit.lease(&old, &task, head);
            if self
                .commit_tasks(queue, edit, &mut Vec::new())
                .await?
                .is_some()
            {
                return task.into_task(&access.path, &old.payload).map(Some);
            }
        }
    }

    /// Returns the task that a resent request has already taken, if that task is still running.
    async fn task_taken_by(&self, access: &Access, request: &str) -> Result<Option<Task>> {
        let (store, directory) = (&self.zone.metastore, access.queue.directory);
        let key = rows::key(directory, &["taken", request]);
        let Some(id) = store.get(&key, Freshness::Linearizable).await? else {
            return Ok(None);
        };
        let task = rows::read(&self.zone, directory, &String::from_utf8_lossy(&id.bytes)).await?;
        store.sync().await?;
        task.filter(|it| it.record.state() == TaskState::Running)
            .filter(|it| it.record.request.as_deref() == Some(request))
            .map(|it| it.record.into_task(&access.path, &it.payload))
            .transpose()
    }

    /// Ends expired leases for a request that only reads, and which must work on a read-only node too.
    pub(super) async fn refresh_queue(&self, queue: &Arc<Queue>) {
        if let Err(error) = self.expire_task_leases(queue).await {
            tracing::debug!(%error, "could not end the expired leases of tasks");
        }
    }

    /// Ends one page of expired leases. Returns a time before which no other lease expires.
    #[compile_once]
    pub(super) async fn expire_task_leases(&self, queue: &Arc<Queue>) -> Result<i64> {
        let (mut hint, now) = (queue.first_expiry.lock().await, self.now().0);
        if now < *hint {
            return Ok(*hint);
        }
        let running = rows::index(queue.directory, Some(TaskState::Running));
        let mut leases = self.zone.scan(Scan::forward(running, PAGE)).await?.entries;
        let first = leases
            .first()
            .map(position)
            .transpose()?
            .map_or(i64::MAX, |it| it.0);
        *hint = first;
        drop(hint);
        leases.retain(|row| position(row).is_ok_and(|(expiry, _)| expiry <= now));
        let mut edit = Edit::new(queue.directory);
        for old in rows::read_indexed(&self.zone, queue.directory, &leases).await? {
            let mut task = old.record.clone();
            task.fail(
                "the lease expired before the worker reported an outcome",
                false,
                old.record.time,
            );
            edit.replace(&old, &task);
        }
        if !edit.expected.is_empty() {
            let system = Self::new(&self.zone, Context::system());
            system.commit_tasks(queue, edit, &mut Vec::new()).await?;
        }
        Ok(first)
    }

    /// Reads the first task of each lane, and skips the others.
    #[compile_once]
    pub(super) async fn load_schedule(&self, directory: u64) -> Result<Schedule> {
        let (mut schedule, mut rest) = (
            Schedule::default(),
            rows::index(directory, Some(TaskState::Waiting)),
        );
        loop {
            let mut firsts: Vec<Entry> = self
                .zone
                .scan(Scan::forward(rest.clone(), LOAD_PAGE))
                .await?
                .entries;
            firsts.dedup_by_key(|row| end_of_lane(&row.key));
            let Some(last) = firsts.last() else {
                return Ok(schedule);
            };
            let tasks = rows::read_indexed(&self.zone, directory, &firsts).await?;
            // If a first task has just left its lane, the page is read again.
            if tasks.len() == firsts.len() {
                rest.start = end_of_lane(&last.key);
                tasks
                    .iter()
                    .for_each(|task| schedule.offer(task.record.head()));
            }
            tokio::task::coop::consume_budget().await;
        }
    }
}
