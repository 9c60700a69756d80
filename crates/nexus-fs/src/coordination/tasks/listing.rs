//! Reads tasks and queues.

use bytes::Bytes;
use nexus_api::{GetTask, ListQueues, ListTasks, Task, TaskPage, TaskQueuePage, TaskState};
use nexus_kernel::{Error, Kind, Result, Scan, ScanDirection};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Places};
use tokio::time::{Instant, timeout_at};

use super::access::Role;
use super::limits::{end_of_wait, within};
use super::rows::{self, PAGE};
use super::taking::LOOK_EVERY;
use crate::keys::next_key;
use crate::services::locator::Locator;
use crate::session::Session;
use crate::types::At;

/// A page ends once its tasks have this size.
const PAGE_BYTES: u64 = 1 << 20;
const CURSOR_BYTES_MAX: usize = 100;

#[compile_once]
impl Session {
    /// Returns a task, after waiting up to `wait_ms` for it to end.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without a role in the queue, and `NotFound` for a task that the caller
    /// may not see.
    pub async fn get_task(&self, request: GetTask) -> Result<Task> {
        let until = end_of_wait(request.wait_ms)?;
        loop {
            let access = self.open_queue(&request.queue, Role::Reader).await?;
            let ended = access.queue.task_ended.notified();
            self.refresh_queue(&access.queue).await;
            let task = self.visible_task(&access, &request.id).await?;
            if task.record.state().has_ended() || Instant::now() >= until {
                return task.record.into_task(&access.path, &task.payload);
            }
            _ = timeout_at(until.min(Instant::now() + LOOK_EVERY), ended).await;
            self.caller.check_may_continue()?;
        }
    }

    /// Returns one page of the tasks that the caller may see in a queue.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without a role in the queue.
    pub async fn list_tasks(&self, request: ListTasks) -> Result<TaskPage> {
        let (limit, access) = (
            page_size(request.limit)?,
            self.open_queue(&request.queue, Role::Reader).await?,
        );
        self.refresh_queue(&access.queue).await;
        let directory = access.queue.directory;
        let (prefix, range) = (
            rows::index(directory, None).start,
            rows::index(directory, request.state),
        );
        let mut scan = match request.state {
            Some(TaskState::Waiting) => Scan::forward(range, PAGE),
            _ => Scan::backward(range, PAGE),
        };
        if let Some(cursor) = &request.cursor {
            let key = Bytes::from([&prefix[..], cursor.as_bytes()].concat());
            if !(rows::POSITION_LENGTH..CURSOR_BYTES_MAX).contains(&cursor.len())
                || !scan.range.contains(&key)
            {
                return Err(invalid_cursor());
            }
            continue_after(&mut scan, &key);
        }
        let (mut bytes, only_of) = (0, access.only_of.as_ref());
        let mut page = TaskPage {
            queue: self.describe_queue(&access).await?,
            tasks: Vec::new(),
            next: None,
        };
        loop {
            self.caller.check_may_continue()?;
            let mut index = self.zone.scan(scan.clone()).await?.entries;
            let Some(last) = index.last() else {
                return Ok(TaskPage { next: None, ..page });
            };
            continue_after(&mut scan, &last.key);
            index.retain(|row| only_of.is_none_or(|it| row.value.bytes == it.as_bytes()));
            for task in rows::read_indexed(&self.zone, directory, &index).await? {
                if page.tasks.len() == limit || bytes >= PAGE_BYTES {
                    return Ok(page);
                }
                let key = task.record.index_key(directory);
                page.next = Some(String::from_utf8_lossy(&key[prefix.len()..]).into_owned());
                bytes += task.record.bytes();
                page.tasks
                    .push(task.record.into_task(&access.path, &task.payload)?);
            }
        }
    }

    /// Returns one page of the queues in which the caller has a role.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat), for `path_prefix`.
    pub async fn list_queues(&self, request: ListQueues) -> Result<TaskQueuePage> {
        let (limit, view) = (page_size(request.limit)?, self.view(At::Latest).await?);
        let top = request.path_prefix.as_deref().unwrap_or("/");
        let top = self
            .resolve_permitted(&view, Action::Stat, top, true)
            .await?
            .ino;
        let mut after = request
            .cursor
            .as_deref()
            .map_or(Ok(0), str::parse::<u64>)
            .map_err(|_| invalid_cursor())?;
        let (mut queues, mut next) = (Vec::new(), None);
        while let Some((directory, _)) = rows::next_queue(&self.zone, after).await? {
            self.caller.check_may_continue()?;
            after = directory;
            let Some(path) = self.queue_path_below(top, directory).await? else {
                continue;
            };
            let access = match self.open_queue(&path, Role::Reader).await {
                Err(error)
                    if matches!(
                        error.kind(),
                        Kind::PermissionDenied | Kind::NotFound | Kind::Unsupported
                    ) =>
                {
                    continue;
                }
                access => access?,
            };
            if queues.len() == limit {
                return Ok(TaskQueuePage { queues, next });
            }
            self.refresh_queue(&access.queue).await;
            queues.push(self.describe_queue(&access).await?);
            next = Some(directory.to_string());
        }
        Ok(TaskQueuePage { queues, next: None })
    }

    /// Fails if a queue at or below `top` has tasks, which a new zone would not inherit.
    #[compile_once]
    pub(crate) async fn check_has_no_tasks(&self, top: u64) -> Result<()> {
        let mut after = 0;
        while let Some((directory, _)) = rows::next_queue(&self.zone, after).await? {
            after = directory;
            if self.queue_path_below(top, directory).await?.is_some()
                && self
                    .zone
                    .first_row(rows::index(directory, None))
                    .await?
                    .is_some()
            {
                return Err(Error::conflict(
                    "the directory contains a work queue, whose tasks cannot move to another zone; \
                     move the queue out, or empty it with `nexus tasks clear`",
                ));
            }
        }
        Ok(())
    }

    #[compile_once]
    pub(super) async fn queue_path_below(
        &self,
        top: u64,
        directory: u64,
    ) -> Result<Option<String>> {
        let place = Locator(self.zone.clone()).way_to(directory).await?;
        Ok(place.and_then(|(path, chain)| chain.contains(&top).then_some(path)))
    }
}

fn page_size(limit: Option<usize>) -> Result<usize> {
    within("`limit`", limit.unwrap_or(100), 1..=1_000)
}

fn invalid_cursor() -> Error {
    Error::invalid("invalid cursor; pass the `next` value of the previous page")
}

fn continue_after(scan: &mut Scan, key: &Bytes) {
    match scan.direction {
        ScanDirection::Forward => scan.range.start = next_key(key),
        ScanDirection::Backward => scan.range.end = key.clone(),
    }
}
