//! Copies of the tasks that the home site of an eventual zone keeps.
//!
//! A copy is a failed task, so it never runs by itself: it may be older than the task's completion.
//! A task is *open* unless it is done or cancelled. Only the node calls these functions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_api::TaskState::{self, Failed, Running, Waiting};
use nexus_kernel::{Result, Scan};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::access::Role;
use super::committing::contended;
use super::memory::Queue;
use super::rows::{self, Edit, Record, Stored};
use crate::keys::next_key;
use crate::records;
use crate::session::Session;
use crate::types::{At, Ino};

/// In the order of their index keys.
const OPEN: [TaskState; 3] = [Failed, Running, Waiting];
const COPIED: &str = "the task was unfinished at the zone's former home site, and may have been done \
                      there; retry it if it was not";

/// Different versions exchange this, so it must keep its form.
#[derive(Clone, PartialEq, prost::Message)]
struct Copies {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    payloads: Vec<Bytes>,
}

fn is_open(task: &Stored) -> bool {
    OPEN.contains(&task.record.state())
}

#[compile_once]
impl Session {
    /// Returns the path in the zone of a queue that the caller names.
    ///
    /// # Errors
    ///
    /// `NotFound` or `PermissionDenied` for a directory that the caller cannot read.
    #[doc(hidden)]
    pub async fn queue_in_zone(&self, queue: &str) -> Result<String> {
        let view = self.view(At::Latest).await?;
        let found = self.resolve_permitted(&view, Action::Read, queue, true);
        let directory = found.await?.ino;
        let path = self.queue_path_below(Ino::ROOT.0, directory).await?;
        path.ok_or_else(contended)
    }

    /// Returns a queue, the ids of some of its open tasks, and the next cursor. The first is empty.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn open_tasks(
        &self,
        cursor: Bytes,
        limit: usize,
    ) -> Result<Option<(String, Vec<String>, Bytes)>> {
        self.caller.administer().await?;
        let (mut directory, mut start) = match cursor.first_chunk::<8>() {
            Some(directory) => (u64::from_be_bytes(*directory), cursor.slice(8..)),
            None => (0, Bytes::new()),
        };
        loop {
            for state in OPEN {
                let mut rest = rows::index(directory, Some(state));
                rest.start = rest.start.max(start.clone());
                if rest.start >= rest.end {
                    continue;
                }
                let page = self.zone.scan(Scan::forward(rest, limit)).await?.entries;
                if let Some(last) = page.last()
                    && let Some(path) = self.queue_path_below(Ino::ROOT.0, directory).await?
                {
                    let next = [&directory.to_be_bytes()[..], &next_key(&last.key)[..]].concat();
                    let ids = page.iter().map(|row| rows::position(row).map(|it| it.1));
                    let ids = ids.collect::<Result<Vec<_>>>()?;
                    return Ok(Some((path, ids, Bytes::from(next))));
                }
            }
            let Some((next, _)) = rows::next_queue(&self.zone, directory).await? else {
                return Ok(None);
            };
            (directory, start) = (next, Bytes::new());
        }
    }

    /// Returns those of the ids that name no open task.
    ///
    /// # Errors
    ///
    /// `NotFound` if the directory does not exist.
    #[doc(hidden)]
    pub async fn tasks_not_open(&self, queue: &str, mut ids: Vec<String>) -> Result<Vec<String>> {
        let (_, tasks) = self.read_tasks(queue, &ids).await?;
        let open = tasks.into_iter().filter(is_open);
        let open: BTreeSet<_> = open.map(|it| it.record.id).collect();
        ids.retain(|id| !open.contains(id));
        Ok(ids)
    }

    /// Encodes open tasks for another site. With a `home`, only the copies from earlier homes.
    ///
    /// # Errors
    ///
    /// `NotFound` if the directory does not exist.
    #[doc(hidden)]
    pub async fn copy_tasks(
        &self,
        queue: &str,
        ids: &[String],
        home: Option<u64>,
    ) -> Result<Bytes> {
        let (_, tasks) = self.read_tasks(queue, ids).await?;
        let mut copies = Copies::default();
        for task in tasks.into_iter().filter(is_open) {
            if home.is_none() || task.record.copied_from.is_some_and(|it| Some(it) != home) {
                copies.records.push(records::encode(&task.record));
                copies.payloads.push(task.payload);
            }
        }
        Ok(records::encode(&copies))
    }

    /// Stores the copies of the site `home`. Without one this is the home, whose own tasks prevail.
    ///
    /// # Errors
    ///
    /// `NotFound` if the directory does not exist, and `Unavailable` if a task changes meanwhile.
    #[doc(hidden)]
    pub async fn keep_task_copies(
        &self,
        queue: &str,
        copies: Bytes,
        home: Option<u64>,
    ) -> Result<()> {
        let (copies, mut new) = (records::decode::<Copies>(copies)?, BTreeMap::new());
        for (record, payload) in copies.records.into_iter().zip(copies.payloads) {
            let mut task = Record::read(record)?;
            let from = home.or(task.copied_from);
            if task.state() != Failed {
                task.fail(COPIED, true, self.now().0);
            }
            task.copied_from = from;
            new.insert(task.id.clone(), (task, payload));
        }
        let ids: Vec<_> = new.keys().cloned().collect();
        let (queue, known) = self.read_tasks(queue, &ids).await?;
        let mut edit = Edit::new(queue.directory);
        let may_replace = |old: &Stored| home.is_some() && old.record.state().has_ended();
        let mut replaced = Vec::new();
        for old in known {
            if let Some(task) = new.remove(&old.record.id).filter(|_| may_replace(&old)) {
                replaced.push((old, task));
            }
        }
        for (task, payload) in new.into_values() {
            edit.add(&task, payload);
        }
        for (old, (task, payload)) in replaced {
            edit.overwrite(&old, &task, payload);
        }
        self.commit_copies(&queue, edit).await
    }

    /// Deletes the copies of tasks that are no longer open at the home.
    ///
    /// # Errors
    ///
    /// As [`keep_task_copies`](Self::keep_task_copies).
    #[doc(hidden)]
    pub async fn drop_task_copies(&self, queue: &str, ids: &[String]) -> Result<()> {
        let (queue, tasks) = self.read_tasks(queue, ids).await?;
        let mut edit = Edit::new(queue.directory);
        for task in tasks {
            if task.record.state() == Failed {
                edit.remove(&task);
            }
        }
        self.commit_copies(&queue, edit).await
    }

    async fn read_tasks(&self, queue: &str, ids: &[String]) -> Result<(Arc<Queue>, Vec<Stored>)> {
        self.caller.administer().await?;
        let queue = self.open_queue(queue, Role::Reader).await?.queue;
        let tasks = match ids.is_empty() {
            true => Vec::new(),
            false => rows::read_all(&self.zone, queue.directory, ids).await?,
        };
        Ok((queue, tasks))
    }

    async fn commit_copies(&self, queue: &Arc<Queue>, mut edit: Edit) -> Result<()> {
        if edit.expected.is_empty() {
            return Ok(());
        }
        // No purge would delete them.
        edit.ended_bytes = 0;
        let committed = self.commit_tasks(queue, edit, &mut Vec::new()).await?;
        committed.map(drop).ok_or_else(contended)
    }
}
