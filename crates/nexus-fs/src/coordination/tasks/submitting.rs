//! Adds tasks to a queue.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_api::time::parse_rfc3339;
use nexus_api::{SubmitTask, SubmitTasks, SubmittedTasks, Task};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde_json::Value;

use super::access::Role;
use super::committing::contended;
use super::limits::{self, DAY_MS, HOUR_MS, after, within};
use super::memory::Queue;
use super::rows::{self, Edit, Record, hashed};
use super::schedule::Head;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;

const BATCH_MAX: usize = 1_000;
const CAPABILITIES_MAX: usize = 16;
const DELAY_MS_MAX: u64 = 366 * DAY_MS;
/// The space for all tasks of a zone, unless its quota of bytes is lower.
const ZONE_BYTES_MAX: u64 = 16 << 30;

/// A task and its payload.
type Submission = (Record, Bytes);

#[compile_once]
impl Session {
    /// Returns the id of the task that this caller submits with an idempotency key.
    #[must_use]
    pub fn task_id(&self, idempotency_key: &str) -> String {
        hashed(&[self.caller.actor().as_bytes(), idempotency_key.as_bytes()])
    }

    /// Submits a task. The commit includes the record of [`noting`](Self::noting), but there is no
    /// commit if the idempotency key already has a task.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller is a submitter of the queue, `InvalidArgument` if the
    /// key belongs to a different task, and `LimitExceeded`.
    pub async fn submit_task(&self, request: SubmitTask) -> Result<Task> {
        let (queue, mut tasks) = self.submit_all(vec![request]).await?;
        let (task, payload) = tasks.remove(0);
        task.into_task(&queue, &payload)
    }

    /// Submits several tasks to one queue, in one commit.
    ///
    /// # Errors
    ///
    /// As [`submit_task`](Self::submit_task).
    pub async fn submit_tasks(&self, request: SubmitTasks) -> Result<SubmittedTasks> {
        let (_, tasks) = self.submit_all(request.tasks).await?;
        Ok(SubmittedTasks {
            ids: tasks.into_iter().map(|(task, _)| task.id).collect(),
        })
    }

    async fn submit_all(&self, requests: Vec<SubmitTask>) -> Result<(String, Vec<Submission>)> {
        within("the number of tasks", requests.len(), 1..=BATCH_MAX)?;
        if requests.iter().any(|it| it.queue != requests[0].queue) {
            return Err(Error::invalid(
                "the tasks name different queues; send one request for each queue",
            ));
        }
        let access = self.open_queue(&requests[0].queue, Role::Submitter).await?;
        let (tasks, directory) = (self.new_tasks(requests).await?, access.queue.directory);
        let ids: Vec<_> = tasks.iter().map(|(task, _)| task.id.clone()).collect();
        for _ in 0..ATTEMPTS_MAX {
            let mut known = HashMap::new();
            for task in rows::read_all(&self.zone, directory, &ids).await? {
                known.insert(task.record.id.clone(), (task.record, task.payload));
            }
            let (mut edit, mut bytes) = (Edit::new(directory), 0);
            for new @ (task, payload) in &tasks {
                match known.entry(task.id.clone()) {
                    Entry::Occupied(old) => check_same(old.get(), new)?,
                    Entry::Vacant(place) => {
                        edit.add(task, payload.clone());
                        bytes += place.insert(new.clone()).0.bytes();
                    }
                }
            }
            if bytes == 0 {
                self.zone.metastore.sync().await?;
            } else {
                self.check_task_space(bytes).await?;
                self.check_lanes(&access.queue, &edit.waiting).await?;
                if self
                    .commit_tasks(&access.queue, edit, &mut Vec::new())
                    .await?
                    .is_none()
                {
                    continue;
                }
            }
            return Ok((
                access.path,
                ids.iter().map(|id| known[id].clone()).collect(),
            ));
        }
        Err(contended())
    }

    async fn new_tasks(&self, requests: Vec<SubmitTask>) -> Result<Vec<Submission>> {
        let (now, submitter) = (self.now().0, self.caller.actor());
        let delegator = self
            .zone
            .authorizer
            .delegator(self.context())
            .map(|it| it.actor());
        // A request that its client resends gives its tasks the same ids.
        let request_name = match &self.receipt {
            Some(receipt) => receipt.name().to_vec(),
            None => {
                let number = self.zone.queues.submissions.fetch_add(1, Ordering::Relaxed);
                let revision = self.zone.revision().await?;
                format!("{now} {revision} {number}").into_bytes()
            }
        };
        let new = |(request, position): (SubmitTask, i64)| -> Result<Submission> {
            let id = match &request.idempotency_key {
                Some(key) => {
                    within("the length of `idempotency_key`", key.len(), 1..=1_024)?;
                    self.task_id(key)
                }
                None => hashed(&[submitter.as_bytes(), &request_name, &position.to_be_bytes()]),
            };
            let (due, payload) = (
                due_time(&request, now)?,
                limits::json("payload", &request.payload)?,
            );
            let task = Record {
                id,
                // A nanosecond apart, the tasks of one request keep their order.
                time: due + position,
                is_delayed: due > now,
                submitter: submitter.clone(),
                delegator: delegator.clone(),
                priority: within("`priority`", request.priority, -1_000..=1_000)?,
                capabilities: limits::capabilities(request.capabilities, CAPABILITIES_MAX)?,
                max_attempts: within("`max_attempts`", request.max_attempts.unwrap_or(3), 1..=100)?,
                retry_delay_ms: within(
                    "`retry_delay_ms`",
                    request.retry_delay_ms.unwrap_or(1_000),
                    0..=HOUR_MS,
                )?,
                created: now,
                payload_bytes: payload.len() as u64,
                ..Record::default()
            };
            Ok((task, payload))
        };
        requests.into_iter().zip(0..).map(new).collect()
    }

    async fn check_task_space(&self, bytes: u64) -> Result<()> {
        let bytes_max = ZONE_BYTES_MAX.min(self.zone.byte_limits().0.unwrap_or(u64::MAX));
        if rows::counters(&self.zone, &[rows::zone_key("bytes")]).await?[0] + bytes > bytes_max {
            return Err(Error::limit(
                "the zone has no room for more tasks; wait for the workers, or use `nexus tasks clear`",
            )
            .with("task_bytes_max", bytes_max));
        }
        self.zone.quotas.storage.check(bytes).await
    }

    pub(super) async fn check_lanes(&self, queue: &Queue, tasks: &[Head]) -> Result<()> {
        let mut slot = queue.schedule.lock().await;
        loop {
            if slot.is_none() {
                *slot = Some(self.load_schedule(queue.directory).await?);
            }
            match slot.get_or_insert_default().check_room(tasks) {
                Err(_) if queue.has_empty_lanes.swap(false, Ordering::Relaxed) => *slot = None,
                checked => return checked,
            }
        }
    }
}

/// A time in the past counts as now, so that a task cannot claim to have waited.
fn due_time(request: &SubmitTask, now: i64) -> Result<i64> {
    let due = match (&request.not_before, request.delay_ms) {
        (Some(_), Some(_)) => {
            return Err(Error::invalid(
                "give either `not_before` or `delay_ms`, but not both",
            ));
        }
        (None, delay) => after(now, delay.unwrap_or(0)),
        (Some(text), None) => parse_rfc3339(text).map(|it| it.0).ok_or_else(|| {
            Error::invalid("invalid `not_before`; expected RFC 3339, such as 2026-01-31T12:00:00Z")
        })?,
    };
    match due <= after(now, DELAY_MS_MAX) {
        true => Ok(due.max(now)),
        false => Err(Error::invalid(
            "a task can be delayed by at most 366 days; submit it later",
        )),
    }
}

/// The times are not compared, because a submitter that retries usually computes them again.
fn check_same(old: &Submission, new: &Submission) -> Result<()> {
    let terms = |(task, payload): &Submission| {
        let payload = serde_json::from_slice::<Value>(payload).ok();
        let numbers = (task.priority, task.max_attempts, task.retry_delay_ms);
        (
            task.submitter.clone(),
            task.capabilities.clone(),
            numbers,
            payload,
        )
    };
    if terms(old) == terms(new) {
        return Ok(());
    }
    Err(Error::invalid(
        "this idempotency key was used for a different task; use a new key for each task",
    )
    .with("id", &old.0.id))
}
