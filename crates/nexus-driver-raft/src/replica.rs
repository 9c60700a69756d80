//! The replica of one zone on one member, over any network and disk. It runs three tasks: the Raft
//! loop, the log writer and the state machine.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::future::OptionFuture;
use futures::{FutureExt, StreamExt, TryFutureExt, stream};
use nexus_kernel::{Blob, Error, Kind, ObjectKey, ObjectMeta, Result, Timestamp};
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::config::{TICK, Tuning};
use crate::disk::{Disk, ZoneDisk};
use crate::error::{being_rebuilt, mark_damage, stopped};
use crate::group::{Confirmed, Group, GroupChannels, Health, Role, Root, Task};
use crate::log::{Log, Write};
use crate::network::{Network, SnapshotParts};
use crate::placement::SharedPlacement;
use crate::sources::Sources;
use crate::state::{Outcome, State};
use crate::wire::{Member, Membership};

/// The maximum bytes of entries that are proposed but not yet applied. A larger entry is proposed
/// alone.
pub(crate) const UNAPPLIED_BYTES_MAX: u32 = 32 << 20;
/// The maximum number of calls in one iteration of the Raft loop, and of log writes in one flush.
const AT_ONCE: usize = 1024;
/// How many ticks to wait for a membership change or a leadership transfer.
const CHANGE_TICKS_MAX: u32 = 100;

type Call = Box<dyn FnOnce(&mut Group) + Send>;

/// A handle on a running replica. Cheap to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Replica {
    calls: mpsc::UnboundedSender<Call>,
    pub(crate) zone: Arc<str>,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) has_won: Arc<Notify>,
    pub(crate) members: watch::Receiver<Membership>,
    pub(crate) confirmed: Confirmed,
    pub(crate) placement: SharedPlacement,
    pub(crate) health: watch::Receiver<Health>,
    /// The zone stays open while any handle has this set.
    _hold: Option<Arc<()>>,
    pub(crate) stores: Arc<dyn ZoneDisk>,
    pub(crate) room: Arc<Semaphore>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) network: Arc<dyn Network>,
}

/// The tasks that keep a replica running. Dropping them stops it abruptly, as a crash would.
pub(crate) type Tasks = JoinSet<Result<()>>;

impl Replica {
    /// Starts the replica. A task ends only on failure, and the caller must then stop the others.
    pub(crate) async fn start(
        disk: Arc<dyn Disk>,
        network: Arc<dyn Network>,
        tuning: Tuning,
        zone: Arc<str>,
        root: Option<Root>,
    ) -> Result<(Self, Tasks)> {
        let (log, head, entries) = Log::open(disk.log(), &zone).await?;
        let stores = disk.open(&zone).await?;
        let state = State::open(Arc::clone(&stores), &head)
            .await
            .map_err(mark_damage)?;
        let (tell_members, members) = watch::channel(head.members().clone());
        let ((calls, called), (role, roles)) =
            (mpsc::unbounded_channel(), watch::channel(Role::Nobody));
        let ((to_log, writes), (to_state, work)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (has_won, confirmed) = (Arc::new(Notify::new()), Confirmed::default());
        let (tell_health, health) = watch::channel(Health::default());
        let placement = root
            .as_ref()
            .map_or_else(Arc::default, |it| Arc::clone(&it.placement));
        let out = GroupChannels {
            placement: Arc::clone(&placement),
            health: tell_health,
            has_won: Arc::clone(&has_won),
            zone: Arc::clone(&zone),
            root,
            members: tell_members,
            confirmed: confirmed.clone(),
            uncommitted: state.uncommitted(),
            network: Arc::clone(&network),
            log: to_log,
            state: to_state,
            role,
        };
        let mut group = Group::new((head, entries), (state.index(), state.rows()), out, tuning)?;
        group.applied(state.index(), state.revision(), state.rows());
        let room = Arc::new(Semaphore::new(UNAPPLIED_BYTES_MAX as usize));
        let replica = Self {
            calls,
            zone,
            role: roles,
            has_won,
            members,
            confirmed,
            health,
            placement,
            _hold: None,
            stores,
            room,
            disk,
            network,
        };
        let mut tasks = Tasks::new();
        tasks.spawn(catch_panic(run_raft_loop(group, called)));
        tasks.spawn(catch_panic(replica.clone().write(log, writes)));
        tasks.spawn(catch_panic(
            replica.clone().apply(state, work).map_err(mark_damage),
        ));
        Ok((replica, tasks))
    }

    pub(crate) fn holding(&self, hold: &Arc<()>) -> Self {
        Self {
            _hold: Some(Arc::clone(hold)),
            ..self.clone()
        }
    }

    /// Runs `call` in the Raft loop without waiting for it. If the replica has stopped, `call` is
    /// dropped.
    pub(crate) fn tell(&self, call: impl FnOnce(&mut Group) + Send + 'static) {
        let _ = self.calls.send(Box::new(call));
    }

    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Group) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (reply, answer) = oneshot::channel();
        self.tell(|group| drop(reply.send(call(group))));
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Passes on the result of a read of the local rows. If they are damaged and another member has a
    /// copy, the replica stops so that it is rebuilt, and the caller is told to retry.
    pub(crate) fn unless_damaged<T>(&self, read: Result<T>) -> Result<T> {
        read.map_err(|error| {
            if error.kind() != Kind::Corrupt || self.members.borrow().data_members().count() < 2 {
                return error;
            }
            self.tell(|group| group.failure = Some(mark_damage(error)));
            being_rebuilt()
        })
    }

    /// Calls `change` once per tick until it returns true.
    pub(crate) async fn until(
        &self,
        change: impl Fn(&mut Group) -> Result<bool> + Clone + Send + 'static,
    ) -> Result<()> {
        for _ in 0..CHANGE_TICKS_MAX {
            if self.ask(change.clone()).await? {
                return Ok(());
            }
            tokio::time::sleep(TICK).await;
        }
        Err(
            Error::unavailable("the cluster did not commit the change in time; retry the request")
                .outcome_unknown(),
        )
    }

    pub(crate) fn sources(&self, members: Vec<Member>) -> Sources {
        Sources {
            network: Arc::clone(&self.network),
            disk: Arc::clone(&self.disk),
            zone: Arc::clone(&self.zone),
            members,
        }
    }

    /// Fetches another member's copy of a blob, in order to repair a damaged local copy.
    pub(crate) async fn other_copy(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        let others = self.ask(|group| Ok(group.reachable_data_members())).await?;
        let copy = self.sources(others).intact_blob(key.as_str()).await;
        Ok(copy.map(|data| Blob {
            meta: ObjectMeta {
                key: key.clone(),
                size: data.len() as u64,
                modified: Timestamp::EPOCH,
            },
            range: 0..data.len() as u64,
            body: stream::iter([Ok(data)]).boxed(),
        }))
    }

    pub(crate) async fn snapshot(&self) -> Result<SnapshotParts> {
        let (reply, answer) = oneshot::channel();
        self.tell(|group| group.snapshot(reply));
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    async fn write(self, mut log: Log, mut writes: mpsc::UnboundedReceiver<Write>) -> Result<()> {
        loop {
            let mut batch = Vec::new();
            let count = writes.recv_many(&mut batch, AT_ONCE).await as u64;
            if count == 0 {
                // The Raft loop has failed, and its task reports the error.
                return std::future::pending().await;
            }
            log.write(batch).await?;
            self.tell(move |group| group.written(count));
        }
    }

    async fn apply(self, mut state: State, mut work: mpsc::UnboundedReceiver<Task>) -> Result<()> {
        let uncommitted = state.uncommitted();
        while let Some(task) = work.recv().await {
            // Once entries are abandoned, flushes fail, and a rewind is queued that repeats this work.
            let is_repeated = matches!(task, Task::Apply(_) | Task::Sync);
            let is_void = || is_repeated && uncommitted.is_abandoned();
            if !is_void()
                && let Err(error) = self.run_task(&mut state, task).await
                && !is_void()
            {
                return Err(error);
            }
            let (index, revision, rows) = (state.index(), state.revision(), state.rows());
            self.tell(move |group| group.applied(index, revision, rows));
        }
        // The Raft loop has failed, and its task reports the error.
        std::future::pending().await
    }

    async fn run_task(&self, state: &mut State, task: Task) -> Result<()> {
        match task {
            Task::Apply(entries) => {
                for (index, command, proposal) in entries {
                    let outcome = state.apply(index, command).await?;
                    // If the snapshot fails, this member is left out of the check.
                    if let Some(Outcome::Check(_)) = outcome
                        && let Ok(rows) = state.rows().snapshot().await
                    {
                        self.tell(move |group| group.keep_checked(index, rows));
                    }
                    if let (Some(outcome), Some(proposal)) = (outcome, proposal) {
                        // Sending fails only if the caller has stopped waiting.
                        let _ = proposal.reply.send(Ok(outcome));
                    }
                    // A store may apply an entry without ever yielding, which would starve the
                    // Raft loop.
                    tokio::task::consume_budget().await;
                }
                if let Some((index, revision)) = state.newly_flushed().await {
                    self.tell(move |group| group.flushed(index, revision));
                }
            }
            Task::Sync => {
                let (revision, index) = (state.sync().await?, state.index());
                self.tell(move |group| group.synced(index, revision));
            }
            Task::Snapshot {
                term,
                membership,
                reply,
            } => drop(reply.send(state.snapshot(term, membership).await)),
            Task::Fetch(from) => {
                let head = state.receiver().fetch(&self.sources(from)).await;
                self.tell(|group| group.fetched(head));
            }
            Task::DiscardFetched => state.receiver().discard_fetched().await?,
            Task::View(reply) => drop(reply.send(state.view().await)),
            Task::Switch(index) => state.switch(index).await?,
            Task::Rewind(compacted, committed) => {
                Box::pin(state.rewind(compacted, committed)).await?;
                self.tell(Group::rewound);
            }
        }
        Ok(())
    }
}

async fn run_raft_loop(mut group: Group, mut calls: mpsc::UnboundedReceiver<Call>) -> Result<()> {
    let mut ticks = tokio::time::interval(TICK);
    // Do not replay missed ticks. After a pause, this member has missed the heartbeats; the leader
    // has not failed to send them.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut batch = Vec::new();
    loop {
        #[cfg(test)]
        OptionFuture::from(group.pause.take().map(tokio::time::sleep)).await;
        group.advance()?;
        tokio::select! {
            biased;
            _ = ticks.tick(), if group.is_awake() => group.tick(),
            _ = calls.recv_many(&mut batch, AT_ONCE) => {
                group.stir();
                batch.drain(..).for_each(|call| call(&mut group));
            }
            Some(()) = OptionFuture::from(group.gathers_until.map(tokio::time::sleep_until)) => {}
        }
    }
}

/// Converts a panic into an error that stops the member. Raft panics when one of its invariants is
/// violated.
async fn catch_panic(task: impl Future<Output = Result<()>>) -> Result<()> {
    let ended = AssertUnwindSafe(task).catch_unwind().await;
    ended.unwrap_or_else(|_| {
        Err(Error::corrupt(
            "a Raft task panicked, so this node cannot continue; see the preceding log \
             lines for the cause",
        ))
    })
}
