//! Commits changes of tasks, and then updates the hints in memory and wakes the waiters.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Durability, Error, Freshness, Outcome, Result};
use nexus_macros::compile_once;

use super::memory::Queue;
use super::rows::Edit;
use crate::session::Session;
use crate::steps::{CustomStep, Step};
use crate::tree::Tree;
use crate::tx::{Tx, unchanged};
use crate::types::Changed;

pub(super) fn contended() -> Error {
    Error::unavailable("other requests kept changing the same tasks; try again")
}

async fn is_outdated(tree: &Tree, edit: &Edit) -> Result<bool> {
    let (keys, revisions): (Vec<_>, Vec<_>) = edit.expected.iter().cloned().unzip();
    let rows = tree
        .metastore
        .get_many(&keys, Freshness::Linearizable)
        .await?;
    Ok(rows
        .into_iter()
        .map(|row| Some(row?.revision))
        .ne(revisions))
}

struct EditStep(Arc<Edit>);

#[async_trait]
impl CustomStep for EditStep {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        // The view is fresh after a conflict.
        if tx.view().fresh && is_outdated(tx.tree(), &self.0).await? {
            return Err(contended());
        }
        for (key, revision) in &self.0.expected {
            tx.add_guard(unchanged(key.clone(), *revision));
        }
        self.0.ops().for_each(|op| tx.also(op));
        Ok(None)
    }
}

impl Session {
    /// Commits an edit together with changes to files, and returns their results, the edit's last.
    /// Returns `None` if a task has changed since it was read.
    ///
    /// # Cancel safety
    ///
    /// Once polled, the commit runs to its end, because the schedule must learn of its outcome.
    #[compile_once]
    pub(super) async fn commit_tasks(
        &self,
        queue: &Arc<Queue>,
        edit: Edit,
        steps: &mut Vec<Step>,
    ) -> Result<Option<Vec<Changed>>> {
        let edit = Arc::new(edit);
        if !steps.is_empty() {
            // Only a completion has steps. It moves no hint, and stays in its tenant's scope.
            return self.commit_and_wake(queue, &edit, steps).await;
        }
        let (session, queue) = (self.clone(), Arc::clone(queue));
        let commit = tokio::spawn(async move {
            session
                .commit_and_wake(&queue, &edit, &mut Vec::new())
                .await
        });
        commit.await.map_err(|why| {
            Error::unavailable("the change of the task was interrupted; try again")
                .because(why)
                .outcome_unknown()
        })?
    }

    async fn commit_and_wake(
        &self,
        queue: &Arc<Queue>,
        edit: &Arc<Edit>,
        steps: &mut Vec<Step>,
    ) -> Result<Option<Vec<Changed>>> {
        steps.push(Step::Custom(Box::new(EditStep(Arc::clone(edit)))));
        let outcome = self
            .caller
            .run_once(steps, Durability::Sync, None, self.note.as_deref())
            .await;
        steps.pop();
        let is_refused = outcome
            .as_ref()
            .is_err_and(|it| it.outcome() == Outcome::NotApplied);
        let mut waiting = if is_refused {
            Vec::new()
        } else {
            edit.waiting.clone()
        };
        if let Some(head) = &edit.taken {
            queue.end_take(head);
            waiting.extend(outcome.is_err().then(|| head.clone()));
        }
        if !waiting.is_empty() {
            if let Some(schedule) = &mut *queue.schedule.lock().await {
                waiting.into_iter().for_each(|head| schedule.offer(head));
            }
            queue.work_arrived.notify_waiters();
        }
        if let Some(expiry) = edit.expiry {
            let mut first = queue.first_expiry.lock().await;
            if expiry < *first {
                *first = expiry;
                queue.work_arrived.notify_waiters();
            }
        }
        if edit.ended_bytes > 0 {
            queue.task_ended.notify_waiters();
            self.purge_if_grown(queue, edit.ended_bytes);
        }
        match outcome {
            Ok(changes) => Ok(Some(changes)),
            Err(_) if is_refused && is_outdated(&self.zone, edit).await? => Ok(None),
            Err(error) => Err(error),
        }
    }
}
