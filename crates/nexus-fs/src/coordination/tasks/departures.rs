//! Ends the tasks of somebody who has left.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use nexus_api::TaskState::{Cancelled, Running, Waiting};
use nexus_kernel::{KeyRange, Result, Scan};
use nexus_macros::compile_once;

use super::committing::contended;
use super::rows::{self, Edit, PAGE, Record};
use crate::keys::next_key;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;

/// Returns what an unfinished task becomes at a time, or `None` if it stays as it is.
type Change<'a> = &'a (dyn Fn(&Record, i64) -> Option<Record> + Sync);

#[compile_once]
impl Session {
    /// Cancels the unfinished tasks that `actors` submitted, and returns those that they are working
    /// on to their queues. Returns the number of tasks.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn end_tasks_of(&self, actors: &BTreeSet<String>, dry_run: bool) -> Result<usize> {
        self.caller.administer().await?;
        let change = |task: &Record, now: i64| without(actors, task, now);
        self.change_unfinished_tasks(&change, dry_run).await
    }

    /// Returns the number of tasks that `change` concerns.
    pub(super) async fn change_unfinished_tasks(
        &self,
        change: Change<'_>,
        dry_run: bool,
    ) -> Result<usize> {
        let (mut count, mut after) = (0, 0);
        while let Some((directory, _)) = rows::next_queue(&self.zone, after).await? {
            after = directory;
            for state in [Waiting, Running] {
                let index = rows::index(directory, Some(state));
                count += self
                    .change_indexed_tasks(directory, index, change, dry_run)
                    .await?;
            }
        }
        Ok(count)
    }

    async fn change_indexed_tasks(
        &self,
        directory: u64,
        mut rest: KeyRange,
        change: Change<'_>,
        dry_run: bool,
    ) -> Result<usize> {
        let (queue, mut count, mut conflicts) = (self.zone.queues.get(directory), 0, 0);
        while conflicts < ATTEMPTS_MAX {
            let index = self
                .zone
                .scan(Scan::forward(rest.clone(), PAGE))
                .await?
                .entries;
            let Some(last) = index.last() else {
                return Ok(count);
            };
            let mut edit = Edit::new(directory);
            for old in rows::read_indexed(&self.zone, directory, &index).await? {
                if let Some(task) = change(&old.record, self.now().0) {
                    edit.replace(&old, &task);
                }
            }
            let found = edit.expected.len();
            if found > 0 && !dry_run {
                if self
                    .commit_tasks(&queue, edit, &mut Vec::new())
                    .await?
                    .is_none()
                {
                    conflicts += 1;
                    continue;
                }
                queue.has_empty_lanes.store(true, Ordering::Relaxed);
            }
            (count, conflicts, rest.start) = (count + found, 0, next_key(&last.key));
        }
        Err(contended())
    }
}

/// Returns what an unfinished task becomes when `actors` leave, if it concerns them.
fn without(actors: &BTreeSet<String>, task: &Record, now: i64) -> Option<Record> {
    let is_among = |actor: Option<&String>| actor.is_some_and(|it| actors.contains(it));
    let mut task = task.clone();
    if actors.contains(&task.submitter) || is_among(task.delegator.as_ref()) {
        task.enter(Cancelled, now);
    } else if task.state() == Running && is_among(task.worker.as_ref()) {
        task.enter(Waiting, now);
        task.attempts = task.attempts.saturating_sub(1);
    } else {
        return None;
    }
    Some(task)
}
