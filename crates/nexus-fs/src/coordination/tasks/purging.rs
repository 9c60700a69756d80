//! Deletes tasks: on request, when ended tasks are too old or too many, and with their directory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_api::time::nanos;
use nexus_api::{ClearQueue, EraseReport, ListTasks, TaskQueue, TaskState, ask};
use nexus_kernel::{Durability, Guard, KeyRange, Op, Result, Scan, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_tree::receipts::RECEIPTS_LAST;

use super::access::{Members, Role};
use super::limits::{DAY_MS, after};
use super::memory::Queue;
use super::rows::{self, Edit, PAGE};
use crate::keys::next_key;
use crate::session::Session;
use crate::types::Ino;

const KEPT_MS: [(TaskState, u64); 3] = [
    (TaskState::Done, 7 * DAY_MS),
    (TaskState::Cancelled, 7 * DAY_MS),
    (TaskState::Failed, 30 * DAY_MS),
];
/// How long an undo of the directory's deletion also brings back its tasks.
const DELETED_KEPT_MS: u64 = 7 * DAY_MS;

#[compile_once]
impl Session {
    /// Deletes the tasks of a queue permanently, in several commits.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` except for the directory's creator and administrators, and for an agent if
    /// somebody else has submitted one of the tasks.
    pub async fn clear_queue(&self, request: ClearQueue) -> Result<TaskQueue> {
        let access = self.open_queue(&request.queue, Role::Manager).await?;
        if self.zone.agent(&self.caller.actor()).is_some() {
            self.check_submitted_all(&request).await?;
        }
        for state in TaskState::ALL {
            if request.state.is_none_or(|only| only == state) {
                self.delete_tasks(&access.queue, state, i64::MAX, 0).await?;
            }
        }
        self.describe_queue(&access).await
    }

    async fn check_submitted_all(&self, request: &ClearQueue) -> Result<()> {
        let mut list = ask!(ListTasks {
            queue: request.queue.clone(),
            state: request.state
        });
        loop {
            let page = self.list_tasks(list.clone()).await?;
            if page
                .tasks
                .iter()
                .any(|task| self.is_agent_other_than(&task.submitter))
            {
                return self.refuse_agent("delete the tasks that others have submitted");
            }
            list.cursor = page.next;
            if list.cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Deletes the queues of erased directories, and reports on them and on the other queues.
    #[compile_once]
    pub(crate) async fn erase_queues(
        &self,
        directories: &BTreeSet<u64>,
        report: &mut EraseReport,
    ) -> Result<()> {
        let (mut last, mut others) = (0, 0);
        while let Some((directory, _)) = rows::next_queue(&self.zone, last).await? {
            last = directory;
            let tasks: u64 = rows::counts(&self.zone, directory).await?.iter().sum();
            if !directories.contains(&directory) {
                others += tasks;
                continue;
            }
            report.tasks += tasks;
            if !report.dry_run {
                self.delete_queue(&self.zone.queues.get(directory)).await?;
            }
        }
        let remain = "the tasks in the work queues of other directories may quote the content; see `nexus tasks`";
        report
            .out_of_reach
            .extend((others > 0).then(|| remain.to_owned()));
        Ok(())
    }

    /// Applies the limits on ended tasks to all queues, and removes unused and abandoned queues.
    #[compile_once]
    pub(crate) async fn purge_queues(&self, now: Timestamp) -> Result<()> {
        let mut last = 0;
        while let Some((directory, row)) = rows::next_queue(&self.zone, last).await? {
            last = directory;
            let queue = self.zone.queues.get(directory);
            self.purge_ended(&queue, now.0).await?;
            let exists = self
                .queue_path_below(Ino::ROOT.0, directory)
                .await?
                .is_some();
            let deleted = row
                .value
                .bytes
                .first_chunk()
                .copied()
                .map(i64::from_be_bytes);
            match (exists, deleted) {
                (false, Some(time)) if after(time, DELETED_KEPT_MS) <= now.0 => {
                    self.delete_queue(&queue).await?;
                }
                (false, None) | (true, Some(_)) => {
                    let time = if exists {
                        Bytes::new()
                    } else {
                        Bytes::copy_from_slice(&self.now().0.to_be_bytes())
                    };
                    self.zone
                        .commit_rows(vec![], vec![Op::Put(row.key, time)], Durability::Relaxed)
                        .await?;
                }
                _ if self.queue_members(directory).await? == Members::default() => {
                    self.unlist_if_empty(directory, Guard::RevisionIs(row.key, row.value.revision))
                        .await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Starts a purge in the background whenever a part of the space for ended tasks has been used.
    pub(super) fn purge_if_grown(&self, queue: &Arc<Queue>, bytes: u64) {
        if queue.ended_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
            < self.ended_bytes_max() / 64
        {
            return;
        }
        queue.ended_bytes.store(0, Ordering::Relaxed);
        let (system, queue) = (Self::new(&self.zone, Context::system()), Arc::clone(queue));
        tokio::spawn(async move {
            // Only retention purges by age, because its clock is protected against jumps.
            if let Err(error) = system.purge_ended(&queue, 0).await {
                tracing::warn!(%error, "could not purge ended tasks; the next purge tries again");
            }
        });
    }

    /// Returns the space for the tasks of one queue in one final state.
    fn ended_bytes_max(&self) -> u64 {
        let (live, storage) = self.zone.byte_limits();
        let quota = live.into_iter().chain(storage).min().unwrap_or(u64::MAX);
        (quota / 16).clamp(256 << 10, 64 << 20)
    }

    async fn purge_ended(&self, queue: &Arc<Queue>, now: i64) -> Result<()> {
        let _turn = queue.purging.lock().await;
        for (state, kept_ms) in KEPT_MS {
            let key = rows::key(queue.directory, &["bytes", state.as_str()]);
            let excess =
                rows::counters(&self.zone, &[key]).await?[0].saturating_sub(self.ended_bytes_max());
            self.delete_tasks(queue, state, now - after(0, kept_ms), excess)
                .await?;
        }
        Ok(())
    }

    /// Deletes the first tasks of a state: all whose time is before `before`, and about `bytes`.
    async fn delete_tasks(
        &self,
        queue: &Arc<Queue>,
        state: TaskState,
        before: i64,
        bytes: u64,
    ) -> Result<()> {
        let (mut rest, mut freed) = (rows::index(queue.directory, Some(state)), 0);
        // The request that submitted or completed a more recent task may still be resent.
        let settled = self.now().0 - nanos(RECEIPTS_LAST);
        let goes = |time: i64, freed: u64| time < before || freed < bytes && time < settled;
        loop {
            self.caller.check_may_continue()?;
            let mut page = self
                .zone
                .scan(Scan::forward(rest.clone(), PAGE))
                .await?
                .entries;
            page.retain(|row| rows::position(row).is_ok_and(|it| goes(it.0, freed)));
            let Some(last) = page.last() else {
                return Ok(());
            };
            let (mut edit, mut freeing) = (Edit::new(queue.directory), freed);
            for task in rows::read_indexed(&self.zone, queue.directory, &page).await? {
                // A copy stands for an unfinished task, so it goes only when all tasks do.
                let is_spared = task.record.copied_from.is_some() && before != i64::MAX;
                if goes(task.record.time, freeing) && !is_spared {
                    freeing += task.record.bytes();
                    edit.remove(&task);
                }
            }
            if edit.expected.is_empty()
                || self
                    .commit_tasks(queue, edit, &mut Vec::new())
                    .await?
                    .is_some()
            {
                (rest.start, freed) = (next_key(&last.key), freeing);
                queue
                    .has_empty_lanes
                    .fetch_or(state == TaskState::Waiting, Ordering::Relaxed);
            }
        }
    }

    async fn delete_queue(&self, queue: &Arc<Queue>) -> Result<()> {
        self.store_members(queue.directory, &Members::default())
            .await?;
        for state in TaskState::ALL {
            self.delete_tasks(queue, state, i64::MAX, 0).await?;
        }
        *queue.schedule.lock().await = None;
        self.unlist_if_empty(
            queue.directory,
            Guard::Present(rows::queue_key(queue.directory)),
        )
        .await
    }

    async fn unlist_if_empty(&self, directory: u64, guard: Guard) -> Result<()> {
        let index = rows::index(directory, None);
        if self.zone.first_row(index.clone()).await?.is_none() {
            let all = KeyRange::prefix(rows::key(directory, &[]));
            let ops = vec![Op::DeleteRange(all), Op::Delete(rows::queue_key(directory))];
            self.zone
                .commit_rows(vec![guard, Guard::RangeEmpty(index)], ops, Durability::Sync)
                .await?;
        }
        Ok(())
    }
}
