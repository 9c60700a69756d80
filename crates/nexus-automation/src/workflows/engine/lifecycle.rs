//! The state transitions of a workflow execution: it waits for its start time, queues behind its
//! concurrency group, runs and finishes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use nexus_api::RunState;
use nexus_kernel::{Error, Kind, Result};
use serde_json::{Value, json};
use tokio::task::{Id, JoinError};

use super::Engine;
use crate::context::{encode, later, read_entry, truncated_to};
use crate::tree::{Question, parsed};
use crate::workflows::bodies;
use crate::workflows::catalog::Enabled;
use crate::workflows::definition::{ARRIVALS, BURST_MAX, Definition, Policy};
use crate::workflows::run::{ENDED, Failure, LoadedBody, OPEN, Run, entry, tick_entry, walk_entry};
use crate::workflows::runner::Outcome;

/// An execution is refused if its chain of causes contains this many workflows.
const DEPTH_MAX: usize = 8;
const BURST_PATHS_MAX: usize = 100;
const BURST_PATH_BYTES_MAX: usize = 500;
const REASON_BYTES_MAX: usize = 1_000;
const FAILURES_KEPT: usize = 5;
const GROUP_BYTES_MAX: usize = 1_000;

impl Engine {
    fn enabled(&self, run: &Run) -> Option<Arc<Enabled>> {
        self.runner
            .catalog
            .get(&run.workflow)
            .filter(|enabled| enabled.how.id == run.enabling)
    }

    pub(super) fn offer_all(&mut self, runs: Vec<Run>) {
        for run in runs {
            self.offer(run, false);
        }
    }

    /// Admits an execution if the workflow's condition is true. An explicitly requested execution
    /// gets an id even if it is refused.
    fn offer(&mut self, mut run: Run, was_asked_for: bool) -> Option<u64> {
        let enabled = self.enabled(&run)?;
        let (workflow, id) = (&enabled.definition, self.progress.made + 1);
        let holds = workflow
            .source
            .condition
            .as_ref()
            .map_or(Ok(true), |condition| {
                condition.holds(&run.scope(id, workflow))
            });
        let cannot_wait = matches!(run.event["kind"].as_str(), Some("schedule" | "after"));
        let refusal = match holds {
            Ok(false) if !was_asked_for => return None,
            Ok(false) => Some("the workflow's `if` condition is false".to_owned()),
            Ok(true) if run.causes.len() >= DEPTH_MAX => Some(format!(
                "workflows triggered each other {DEPTH_MAX} times in a row, which \
                 suggests a cycle: {}",
                run.chain().join(" > ")
            )),
            // Requests were checked before, and file changes wait in the operation log instead.
            Ok(true) if cannot_wait && !self.admitted.admits(&run) => Some(FULL.to_owned()),
            Ok(true) => None,
            Err(why) => Some(truncated_to(&why.to_string(), REASON_BYTES_MAX).to_owned()),
        };
        if refusal.is_none()
            && let Some(gathering) = self.gather(&mut run, workflow)
        {
            return Some(gathering);
        }
        self.progress.made = id;
        self.bursts
            .extend(run.burst.clone().map(|burst| (burst, id)));
        let due = run.due.filter(|due| *due > self.context.now());
        if let Some(due) = due {
            self.queue.wait(id, &mut run, due);
        }
        if refusal.is_some() {
            // The bodies of ignored events must not displace other records.
            run.omit_body();
        }
        if let Some(body) = &run.body {
            bodies::stage(id, &body.text, &mut self.edits);
            self.body_bytes += body.text.len();
        }
        self.admit(id, run);
        match (refusal, due) {
            (Some(reason), _) => self.end(id, RunState::Refused, Some(reason)),
            (None, None) => self.enqueue(id),
            (None, Some(_)) => {}
        }
        Some(id)
    }

    fn admit(&mut self, id: u64, run: Run) {
        self.edits.put(&entry(OPEN, id), Bytes::new());
        self.admitted.charge(id, &run, run.bytes(&encode(&run)));
        self.open.insert(id, run);
        self.changed.insert(id);
    }

    /// Adds a change to the execution that is waiting for the same burst to end, and returns its
    /// id. If there is none, `new` becomes the waiting execution.
    fn gather(&mut self, new: &mut Run, workflow: &Definition) -> Option<u64> {
        let (files, path) = (&workflow.source.on.files, new.event.get("path")?.clone());
        let pause = files.debounce.or(files.settle)?.0;
        let burst = format!(
            "{}\0{}",
            new.enabling,
            if files.settle.is_some() {
                &path
            } else {
                &Value::Null
            }
        );
        let due = later(new.created, pause);
        let Some((id, run)) = self
            .bursts
            .get(&burst)
            .and_then(|id| Some((*id, self.open.get_mut(id)?)))
        else {
            (new.event["count"], new.event["paths"]) = (json!(1), json!([path]));
            new.event["first_revision"] = new.event["revision"].clone();
            (new.burst, new.due) = (Some(burst), Some(due));
            return None;
        };
        let mut before = std::mem::replace(&mut run.event, new.event.take());
        if let Some(paths) = before["paths"].as_array_mut().filter(|paths| {
            paths.len() < BURST_PATHS_MAX
                && path.to_string().len() <= BURST_PATH_BYTES_MAX
                && !paths.contains(&path)
        }) {
            paths.push(path);
        }
        run.event["count"] = json!(before["count"].as_u64().unwrap_or(0) + 1);
        (run.event["paths"], run.event["first_revision"]) =
            (before["paths"].take(), before["first_revision"].take());
        if new.causes.len() > run.causes.len() {
            run.causes = std::mem::take(&mut new.causes);
        }
        let latest = later(run.created, BURST_MAX);
        self.queue.wait(id, run, due.min(latest));
        self.changed.insert(id);
        Some(id)
    }

    /// Handles an execution whose timer has expired.
    pub(super) async fn wake(&mut self, id: u64) {
        let Some(run) = self.open.get(&id) else {
            return;
        };
        let (unsettled, latest) = (self.unsettled(run).await, later(run.created, BURST_MAX));
        let (run, now) = (
            self.open.get_mut(&id).expect("the execution is open"),
            self.context.now(),
        );
        match unsettled {
            Ok(Some(pause)) if now < latest => return self.queue.wait(id, run, later(now, pause)),
            Err(why) if why.kind() == Kind::NotFound => {
                return self.end(
                    id,
                    RunState::Cancelled,
                    Some("the file was removed before the `settle` period ended".into()),
                );
            }
            _ => {}
        }
        run.due = None;
        self.changed.insert(id);
        match run.state {
            RunState::Running => self.queue.ready(id, run),
            _ => self.enqueue(id),
        }
    }

    /// Returns how much longer the execution must wait because a writer still has its file open.
    async fn unsettled(&self, run: &Run) -> Result<Option<Duration>> {
        let has_arrived = ARRIVALS
            .iter()
            .any(|kind| run.event["kind"] == kind.as_str());
        let enabled = self
            .enabled(run)
            .filter(|_| has_arrived && run.burst.is_some());
        let Some(pause) = enabled.and_then(|it| it.definition.source.on.files.settle) else {
            return Ok(None);
        };
        let path = run.event["path"].as_str().unwrap_or_default();
        let mut files = self.context.system();
        if self.context.is_mounted(&files, path).await? {
            files = self.context.files_of(&run.owner)?;
        }
        let is_open = self.context.ask(&files, path, Question::IsBeingWritten);
        Ok(parsed::<bool>(is_open.await?)?.then_some(pause.0))
    }

    fn enqueue(&mut self, id: u64) {
        let Some(enabled) = self.enabled(&self.open[&id]) else {
            return self.end(id, RunState::Cancelled, Some(DISABLED.into()));
        };
        let (workflow, run) = (
            &enabled.definition,
            self.open.get_mut(&id).expect("the execution is open"),
        );
        (run.state, run.due, run.queued) = (RunState::Queued, None, self.context.now());
        run.burst
            .take()
            .and_then(|burst| self.bursts.remove(&burst));
        run.group = match group_of(id, run, workflow) {
            Ok(group) => group,
            Err(why) => return self.end(id, RunState::Refused, Some(why.to_string())),
        };
        let policy = workflow
            .source
            .concurrency
            .as_ref()
            .map_or(Policy::Queue, |concurrency| concurrency.policy);
        let others: Vec<_> = self
            .queue
            .others(run)
            .take_while(|_| policy != Policy::Queue)
            .collect();
        for other in others {
            if policy == Policy::Refuse {
                return self.end(
                    id,
                    RunState::Refused,
                    Some(format!(
                        "execution {other} in the same concurrency group had not finished"
                    )),
                );
            }
            self.end(
                other,
                RunState::Cancelled,
                Some(format!(
                    "superseded by execution {id} in the same concurrency group"
                )),
            );
        }
        if self.queue.join(id, &self.open[&id]) {
            self.queue.ready(id, &self.open[&id]);
        }
    }

    /// Marks an execution that was taken from the ready queue as running.
    pub(super) fn begin(&mut self, id: u64) -> Option<Arc<Enabled>> {
        let enabled = self.enabled(&self.open[&id]);
        if enabled.is_none() {
            self.queue.stopped(&self.open[&id]);
            self.end(id, RunState::Cancelled, Some(DISABLED.into()));
        }
        self.open.get_mut(&id)?.state = RunState::Running;
        self.changed.insert(id);
        enabled
    }

    pub(super) async fn handle_result(
        &mut self,
        back: Result<(Id, (u64, Outcome)), JoinError>,
    ) -> Result<()> {
        // Ignore the result of a cancelled task; its execution may be running again in a new task.
        let Some((_, (id, outcome))) = back
            .ok()
            .filter(|(task, (id, _))| self.at_work.get(id).is_some_and(|own| own.id() == *task))
        else {
            return Ok(());
        };
        self.at_work.remove(&id);
        self.forget_approval(id);
        self.stopped.push(id);
        let (run, now) = (
            self.open.get_mut(&id).expect("a running execution is open"),
            self.context.now(),
        );
        self.queue.stopped(run);
        match outcome {
            Outcome::Succeeded(outputs) => {
                run.outputs = outputs;
                self.end(id, RunState::Succeeded, None);
            }
            Outcome::Failed {
                step,
                tries,
                error,
                again_after,
            } => {
                let reason = format!(
                    "the step `{step}` failed: {}",
                    error.lines().next().unwrap_or_default()
                );
                run.failures
                    .drain(..run.failures.len().saturating_sub(FAILURES_KEPT - 1));
                run.failures.push(Failure {
                    step: step.clone(),
                    time: now,
                    error,
                });
                run.tries = Some((step, tries));
                if let Some(pause) = again_after {
                    self.queue.wait(id, run, later(now, pause));
                    self.changed.insert(id);
                    return Ok(());
                }
                self.end(id, RunState::Failed, Some(reason));
            }
            Outcome::Asks(question, files, timeout) => {
                self.await_approval(id, question, files, timeout);
                return Ok(());
            }
            Outcome::Broken(error) => return Err(error),
        }
        let followers = self.triggers.after(id, &self.ended[&id]).await?;
        self.offer_all(followers);
        Ok(())
    }

    fn end(&mut self, id: u64, state: RunState, reason: Option<String>) {
        self.forget_approval(id);
        let Some(mut run) = self.open.remove(&id) else {
            return;
        };
        self.admitted.release(id, &run);
        if let Some(task) = self.at_work.remove(&id) {
            task.abort();
            self.stopped.push(id);
            self.queue.stopped(&run);
        }
        if let Some(next) = self.queue.leave(id, &run) {
            self.queue.ready(next, &self.open[&next]);
        }
        run.burst
            .take()
            .and_then(|burst| self.bursts.remove(&burst));
        let counts = &self.context.means.counts;
        counts
            .runs_succeeded
            .fetch_add(u64::from(state == RunState::Succeeded), Relaxed);
        counts
            .runs_failed
            .fetch_add(u64::from(state == RunState::Failed), Relaxed);
        if state == RunState::Failed || run.causes.len() >= DEPTH_MAX {
            tracing::warn!(
                run = id,
                workflow = run.workflow,
                "a workflow execution did not succeed; `nexus workflows show` shows the \
                 reason"
            );
        }
        self.edits.remove(&entry(OPEN, id));
        self.edits.put(
            &entry(ENDED, self.progress.ended),
            encode(&(id, &run.key, self.context.now())),
        );
        (run.state, run.reason, run.due) = (state, reason, None);
        run.ended = Some((self.context.now(), self.progress.ended));
        self.progress.ended += 1;
        self.ended.insert(id, run);
    }

    pub(super) async fn start(&mut self, run: Run) -> Result<u64> {
        let key = run.key.clone();
        if let Some(key) = &key {
            let stored = read_entry(&self.journal, key).await?;
            if let Some(id) = stored.or_else(|| self.keys.get(key).copied()) {
                return Ok(id);
            }
        }
        self.check_room(&run)?;
        self.context
            .zone
            .check_storage(run.bytes(&encode(&run)))
            .await?;
        let id = self
            .offer(run, true)
            .ok_or_else(|| Error::conflict(DISABLED))?;
        if let Some(key) = key {
            self.edits.put(&key, encode(&id));
            self.keys.insert(key, id);
        }
        Ok(id)
    }

    fn check_room(&self, run: &Run) -> Result<()> {
        match self.admitted.admits(run) {
            true => Ok(()),
            false => Err(Error::limit(format!("{FULL}; wait, or cancel some"))),
        }
    }

    pub(super) fn cancel(&mut self, id: u64, actor: &str) -> Result<u64> {
        if !self.open.contains_key(&id) {
            return Err(Error::conflict("the execution has already finished"));
        }
        self.end(
            id,
            RunState::Cancelled,
            Some(format!("cancelled by {actor}")),
        );
        Ok(id)
    }

    pub(super) async fn retry(&mut self, id: u64, body: Option<LoadedBody>) -> Result<u64> {
        let stored = Run::get(&self.journal, id)
            .await?
            .filter(|_| !self.deleted.contains_key(&id))
            .ok_or_else(|| Run::missing(id))?;
        let mut run = self
            .open
            .get(&id)
            .or(self.ended.get(&id))
            .cloned()
            .unwrap_or(stored);
        let (RunState::Failed | RunState::Cancelled, Some((_, number))) =
            (run.state, run.ended.take())
        else {
            return Err(Error::conflict(
                "only a failed or cancelled execution can be retried",
            ));
        };
        let enabled = self
            .runner
            .catalog
            .get(&run.workflow)
            .filter(|enabled| enabled.how.owner == run.owner);
        run.enabling
            .clone_from(&enabled.ok_or_else(|| Error::conflict(DISABLED))?.how.id);
        self.check_room(&run)?;
        (run.reason, run.tries, run.body) = (None, None, body);
        self.edits.remove(&entry(ENDED, number));
        self.finished.remove(&run.workflow, number);
        self.ended.remove(&id);
        self.admit(id, run);
        self.enqueue(id);
        Ok(id)
    }

    pub(super) fn find_orphans(&mut self) {
        let orphans = self
            .open
            .iter()
            .filter(|(_, run)| self.enabled(run).is_none());
        self.orphans = orphans.map(|(id, _)| *id).collect();
        // Running executions sort last, so they are popped first.
        self.orphans.sort_by_key(|id| self.at_work.contains_key(id));
    }

    pub(super) fn cancel_orphan(&mut self, id: u64) {
        if self
            .open
            .get(&id)
            .is_some_and(|run| self.enabled(run).is_none())
        {
            self.end(id, RunState::Cancelled, Some(DISABLED.into()));
        }
    }

    pub(super) async fn follow_change(&mut self, path: &str) -> Result<()> {
        self.triggers.remove(path);
        match self.runner.catalog.get(path) {
            Some(enabled) => self.triggers.add(enabled).await?,
            None => {
                self.edits.remove(&tick_entry(path));
                self.edits.remove(&walk_entry(path));
            }
        }
        self.find_orphans();
        self.triggers.read_on(self.progress.position).await
    }
}

const FULL: &str = "the workflow has too many unfinished executions for its share of the zone";
const DISABLED: &str = "the workflow was disabled, or was enabled again with a different API key";

/// Returns an execution's concurrency group. Unless the workflow sets `concurrency`, executions for
/// the same file run in order, as do debounced executions and scheduled executions.
fn group_of(id: u64, run: &Run, workflow: &Definition) -> Result<Option<String>> {
    let whole = || Some(workflow.path.clone());
    Ok(
        match (&workflow.source.concurrency, run.event.get("path")) {
            (Some(concurrency), _) => match &concurrency.group {
                Some(group) => {
                    let name = group.text(&run.scope(id, workflow))?;
                    Some(format!(
                        "{}\0{}\0{}",
                        workflow.directory,
                        run.owner.actor,
                        truncated_to(&name, GROUP_BYTES_MAX)
                    ))
                }
                None => whole(),
            },
            (None, Some(_)) if workflow.source.on.files.debounce.is_some() => whole(),
            (None, Some(path)) => Some(format!("{}\0{path}", workflow.path)),
            (None, None) => whole().filter(|_| run.event["kind"] == "schedule"),
        },
    )
}
