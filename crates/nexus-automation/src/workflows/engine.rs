//! The workflow engine: a single task that creates executions and decides when each one runs.
//!
//! The engine works in turns. Each turn collects the pending events (file changes, scheduled times,
//! commands and results of executions) and commits all of their consequences atomically, together
//! with the feed position. Only after that commit does the engine start executions and send
//! replies. After an error it discards its in-memory state and reloads the stored state, as it
//! would after a crash.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use nexus_api::RunState;
use nexus_fs::{ProgressEdits, ProgressRecords};
use nexus_kernel::{Durability, Error, Result};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::catalog::Enabled;
use super::ledger::{FinishedRuns, OpenRuns};
use super::purged::Origin;
use super::queue::Queue;
use super::run::{Decision, LoadedBody, PROGRESS, Run};
use super::runner::{Outcome, Runner};
use super::triggers::Triggers;
use crate::context::{GaugeContribution, ZoneContext, encode, read_entry};
use crate::position::Position;

mod approvals;
mod lifecycle;
mod records;

/// A turn stops accepting work after it has changed this many executions.
const TURN_RUNS_MAX: usize = 256;
/// A turn also stops when it has this many bytes of bodies to store. It takes one more command even
/// so, and two of the largest bodies still fit in a commit.
const TURN_BODY_BYTES_MAX: usize = 4 << 20;
const AFTER_AN_ERROR: Duration = Duration::from_secs(1);

pub(super) enum EngineCommand {
    /// The workflow at this path was enabled or disabled.
    Changed(String),
    /// Starts an execution. Its record is not purged while the token is alive.
    Start(Box<Run>, Weak<()>),
    /// Cancels an execution. The string is the actor who requested it.
    Cancel(u64, String),
    /// Resumes an execution, whose concurrency group may depend on its body.
    Retry(u64, Option<LoadedBody>),
    /// Decides the approval with this id, for which the execution must be waiting.
    Decide(u64, String, Decision),
    /// Deletes finished executions.
    Delete(Vec<u64>),
}

/// The reply to a command, which carries the id of the affected execution.
type Reply = oneshot::Sender<Result<u64>>;
type CommandReceiver = mpsc::Receiver<(EngineCommand, Reply)>;

pub(super) struct EngineHandle {
    orders: mpsc::Sender<(EngineCommand, Reply)>,
    /// Holds the receiver until the engine is started.
    inbox: Mutex<Option<CommandReceiver>>,
    task: Mutex<Option<AbortOnDropHandle<()>>>,
    status: Arc<EngineStatus>,
    closing: CancellationToken,
}

/// The engine state that other tasks can observe.
#[derive(Default)]
struct EngineStatus {
    commits: watch::Sender<()>,
    is_busy: AtomicBool,
    awaited: Mutex<Vec<(u64, Weak<()>)>>,
}

impl EngineStatus {
    /// Returns the executions whose results callers are waiting for, each with its caller's token.
    fn awaited(&self) -> MutexGuard<'_, Vec<(u64, Weak<()>)>> {
        let mut awaited = self.awaited.lock();
        awaited.retain(|(_, token)| token.strong_count() > 0);
        awaited
    }
}

impl EngineHandle {
    pub(super) fn new() -> Self {
        let (orders, inbox) = mpsc::channel(TURN_RUNS_MAX);
        Self {
            orders,
            inbox: Mutex::new(Some(inbox)),
            task: Mutex::default(),
            status: Arc::default(),
            closing: CancellationToken::new(),
        }
    }

    pub(super) fn start(&self, runner: Runner) {
        let Some(mut inbox) = self.inbox.lock().take() else {
            return;
        };
        let (runner, status, closing) = (
            Arc::new(runner),
            Arc::clone(&self.status),
            self.closing.clone(),
        );
        let task = tokio::spawn(async move {
            loop {
                let mut engine = Engine::new(&runner, &status);
                let work = engine.work_or_fail(&mut inbox);
                let ended = closing.run_until_cancelled(work).await;
                engine.tasks.shutdown().await;
                engine.triggers.stop_reading().await;
                let Some(Err(error)) = ended else { return };
                tracing::error!(%error, "the workflow engine failed; restarting it from the stored state");
                let waiting = std::iter::from_fn(|| inbox.try_recv().ok()).map(|(_, reply)| reply);
                for reply in engine
                    .replies
                    .drain(..)
                    .map(|(reply, _)| reply)
                    .chain(waiting)
                {
                    drop(reply.send(Err(
                        Error::new(error.kind(), error.message().to_owned()).outcome_unknown(),
                    )));
                }
                closing
                    .run_until_cancelled(tokio::time::sleep(AFTER_AN_ERROR))
                    .await;
            }
        });
        *self.task.lock() = Some(AbortOnDropHandle::new(task));
    }

    pub(super) async fn close(&self) {
        self.closing.cancel();
        let task = self.task.lock().take();
        if let Some(task) = task {
            drop(task.await);
        }
    }

    /// Sends a command to the engine and returns after its effects are durable.
    pub(super) async fn execute(&self, order: EngineCommand) -> Result<u64> {
        let (reply, answer) = oneshot::channel();
        drop(self.orders.send((order, reply)).await);
        answer.await.unwrap_or_else(|_| {
            Err(Error::unavailable(
                "the workflow engine has stopped; check whether the request took effect \
                 before retrying it",
            )
            .outcome_unknown())
        })
    }

    /// Keeps an execution's record from being purged until the returned token is dropped.
    pub(super) fn keep(&self, id: u64) -> Arc<()> {
        let token = Arc::new(());
        self.status.awaited().push((id, Arc::downgrade(&token)));
        token
    }

    pub(super) fn commits(&self) -> watch::Receiver<()> {
        self.status.commits.subscribe()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.status.is_busy.load(Relaxed)
    }
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Progress {
    position: Position,
    /// The number of executions created so far. `ended` is the number that have finished.
    made: u64,
    ended: u64,
    /// Whether every stored body and approval belongs to a record. An earlier version knows
    /// neither them nor this field, and so resets it.
    #[serde(default)]
    is_swept: bool,
}

struct Engine {
    runner: Arc<Runner>,
    context: Arc<ZoneContext>,
    status: Arc<EngineStatus>,
    journal: ProgressRecords,
    /// The progress as it was last stored. `progress` is the current value.
    stored: Progress,
    progress: Progress,
    triggers: Triggers,
    queue: Queue,
    open: HashMap<u64, Run>,
    admitted: OpenRuns,
    finished: FinishedRuns,
    /// When to purge the records that the last turn had to leave.
    purge_at: Option<i64>,
    gauge: GaugeContribution,
    /// The executions that are collecting a burst of changes, by burst key.
    bursts: HashMap<String, u64>,
    tasks: JoinSet<(u64, Outcome)>,
    at_work: HashMap<u64, AbortHandle>,
    /// The executions whose workflow is no longer enabled, and which have yet to be cancelled.
    orphans: Vec<u64>,
    // The state of the current turn:
    changed: BTreeSet<u64>,
    ended: HashMap<u64, Run>,
    keys: HashMap<String, u64>,
    /// The executions that have stopped performing steps.
    stopped: Vec<u64>,
    deleted: BTreeMap<u64, Origin>,
    edits: ProgressEdits,
    body_bytes: usize,
    replies: Vec<(Reply, Result<u64>)>,
}

impl Engine {
    fn new(runner: &Arc<Runner>, status: &Arc<EngineStatus>) -> Self {
        let context = Arc::clone(&runner.context);
        Self {
            runner: Arc::clone(runner),
            status: Arc::clone(status),
            journal: context.zone.journal(),
            stored: Progress::default(),
            progress: Progress::default(),
            triggers: Triggers::new(&context),
            queue: Queue::default(),
            open: HashMap::new(),
            admitted: OpenRuns::default(),
            finished: FinishedRuns::default(),
            purge_at: None,
            gauge: GaugeContribution::of(&context, |counts| &counts.runs_open),
            bursts: HashMap::new(),
            tasks: JoinSet::new(),
            at_work: HashMap::new(),
            orphans: Vec::new(),
            changed: BTreeSet::new(),
            ended: HashMap::new(),
            keys: HashMap::new(),
            stopped: Vec::new(),
            deleted: BTreeMap::new(),
            edits: ProgressEdits::default(),
            body_bytes: 0,
            replies: Vec::new(),
            context,
        }
    }

    async fn work_or_fail(&mut self, orders: &mut CommandReceiver) -> Result<()> {
        let ended = AssertUnwindSafe(self.work(orders)).catch_unwind().await;
        ended.unwrap_or_else(|_| {
            Err(Error::unavailable(
                "the workflow engine panicked; this is a bug, please report it",
            ))
        })
    }

    async fn work(&mut self, orders: &mut CommandReceiver) -> Result<()> {
        self.load().await?;
        loop {
            self.collect_events(orders).await?;
            let begun = self.begin_those_ready();
            let is_full = self.is_turn_full();
            self.end_turn(begun).await?;
            if is_full {
                continue;
            }
            self.triggers.open_backlogs(&self.admitted).await?;
            let due = [
                self.queue.next_due(),
                self.triggers.next_tick(),
                self.purge_at,
            ];
            let due = due.into_iter().flatten().min();
            tokio::select! {
                Some((order, reply)) = orders.recv() => self.handle_command(order, reply).await?,
                Some(back) = self.tasks.join_next_with_id() => self.handle_result(back).await?,
                () = self.triggers.wait_for_changes(&self.admitted) => {}
                () = tokio::time::sleep(self.context.pause_until(due.unwrap_or(0))), if due.is_some() => {}
            }
        }
    }

    async fn load(&mut self) -> Result<()> {
        self.stored = read_entry(&self.journal, PROGRESS)
            .await?
            .unwrap_or_default();
        self.progress = self.stored;
        self.sweep().await?;
        let mut runs = self.load_records().await?;
        // An execution that has already started must be first in its group.
        runs.sort_by_key(|(id, run)| (run.state != RunState::Running, run.queued, *id));
        for (id, mut run) in runs {
            let is_first = run.state != RunState::Waiting && self.queue.join(id, &run);
            match run.due {
                Some(due) => self.queue.wait(id, &mut run, due),
                None if is_first => self.queue.ready(id, &run),
                None => {}
            }
            self.bursts
                .extend(run.burst.clone().map(|burst| (burst, id)));
            self.open.insert(id, run);
        }
        self.find_orphans();
        for enabled in self.runner.catalog.those(|_| true) {
            self.triggers.add(enabled).await?;
        }
        self.triggers.load_backlogs().await?;
        self.triggers.read_on(self.progress.position).await
    }

    fn is_turn_full(&self) -> bool {
        self.changed.len() + self.ended.len() + self.replies.len() >= TURN_RUNS_MAX
            || self.body_bytes >= TURN_BODY_BYTES_MAX
    }

    async fn collect_events(&mut self, orders: &mut CommandReceiver) -> Result<()> {
        // One owner can use half of the capacity.
        self.admitted.bytes_max = 2 * self.context.record_bytes_max();
        while let Some(back) = self.tasks.try_join_next_with_id() {
            self.handle_result(back).await?;
            if self.is_turn_full() {
                break;
            }
        }
        while let Some(id) = self.orphans.pop() {
            self.cancel_orphan(id);
            if self.is_turn_full() {
                break;
            }
        }
        // Each source of work makes progress in every turn, however busy the others are.
        while let Ok((order, reply)) = orders.try_recv() {
            self.handle_command(order, reply).await?;
            if self.is_turn_full() {
                break;
            }
        }
        while let Some(runs) = self.triggers.of_next_tick(&mut self.edits).await? {
            self.offer_all(runs);
            if self.is_turn_full() {
                break;
            }
        }
        while let Some((after, runs)) = self
            .triggers
            .of_next_change(self.progress.position, &self.admitted)
            .await?
        {
            self.progress.position = after;
            self.offer_all(runs);
            if self.is_turn_full() {
                break;
            }
        }
        self.triggers.open_backlogs(&self.admitted).await?;
        // The files of a large directory may trigger nothing, and so never fill the turn.
        for _ in 0..TURN_RUNS_MAX {
            let next = self
                .triggers
                .of_next_backlog(&self.admitted, &mut self.edits);
            let Some(runs) = next.await? else { break };
            self.offer_all(runs);
            if self.is_turn_full() {
                break;
            }
        }
        self.collect_mounted()?;
        while let Some(id) = self.queue.take_due(self.context.now()) {
            self.wake(id).await;
            if self.is_turn_full() {
                break;
            }
        }
        Ok(())
    }

    /// Must follow the turn's commands, because a workflow that is enabled again resumes from its
    /// stored positions.
    fn collect_mounted(&mut self) -> Result<()> {
        for _ in 0..TURN_RUNS_MAX {
            let next = self
                .triggers
                .of_next_mounted(&self.admitted, &mut self.edits);
            let Some(runs) = next? else { break };
            self.offer_all(runs);
            if self.is_turn_full() {
                break;
            }
        }
        Ok(())
    }

    async fn handle_command(&mut self, order: EngineCommand, reply: Reply) -> Result<()> {
        let answer = match order {
            EngineCommand::Changed(path) => {
                self.follow_change(&path).await?;
                Ok(0)
            }
            EngineCommand::Start(run, token) => {
                let started = self.start(*run).await;
                started.inspect(|id| self.status.awaited().push((*id, token)))
            }
            EngineCommand::Cancel(id, actor) => self.cancel(id, &actor),
            EngineCommand::Retry(id, body) => self.retry(id, body).await,
            EngineCommand::Decide(id, approval, decision) => self.decide(id, &approval, decision),
            EngineCommand::Delete(ids) => self.delete(ids).await,
        };
        self.replies.push((reply, answer));
        Ok(())
    }

    /// Marks ready executions as running and returns them. An execution whose workflow is no longer
    /// enabled is cancelled instead.
    fn begin_those_ready(&mut self) -> Vec<(u64, Arc<Enabled>)> {
        let (_, storage_quota) = self.context.zone.byte_limits();
        let mut begun = Vec::new();
        while self.ended.len() < 4 * TURN_RUNS_MAX
            && let Some(id) = self.queue.take_ready(storage_quota)
        {
            begun.extend(self.begin(id).map(|enabled| (id, enabled)));
        }
        begun
    }

    async fn end_turn(&mut self, begun: Vec<(u64, Arc<Enabled>)>) -> Result<()> {
        self.stage_records().await?;
        let mut edits = std::mem::take(&mut self.edits);
        if !edits.is_empty() || self.progress.position.is_far_from(self.stored.position) {
            edits.put(PROGRESS, encode(&self.progress));
            self.triggers.stage_backlogs(&mut edits);
            self.journal.commit(edits, Durability::Sync).await?;
            self.stored = self.progress;
            self.status.commits.send_replace(());
        }
        self.ended.clear();
        self.keys.clear();
        self.body_bytes = 0;
        for (id, enabled) in begun {
            let (runner, run) = (Arc::clone(&self.runner), self.open[&id].clone());
            let steps = AssertUnwindSafe(async move { runner.resume(id, run, &enabled).await })
                .catch_unwind();
            self.at_work.insert(
                id,
                self.tasks.spawn(
                    steps.map(move |outcome| {
                        (id, outcome.unwrap_or_else(|_| Outcome::of_a_panic()))
                    }),
                ),
            );
        }
        self.gauge.set(self.open.len());
        self.status.is_busy.store(
            !self.open.is_empty()
                || self.triggers.next_tick().is_some()
                || self.triggers.has_backlogs(),
            Relaxed,
        );
        for (reply, answer) in self.replies.drain(..) {
            drop(reply.send(answer));
        }
        Ok(())
    }
}
