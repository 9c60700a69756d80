//! Determines which workflow executions are triggered by a file change, a scheduled time or the end
//! of another execution.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use nexus_api::RunState;
use nexus_fs::{Change, FeedBatch, FeedPosition, FeedQuery, FeedStart, ProgressEdits, Record};
use nexus_kernel::{Error, Kind, Result};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::catalog::{AHEAD_MAX, Enabled};
use super::definition::stem;
use super::run::{Run, causes_of, tick_entry};
use crate::causes;
use crate::context::{ZoneContext, encode, rfc3339};
use crate::sandbox_forks::fork_of;
use crate::subscription::{Position, open_feed};

pub(super) struct Triggers {
    context: Arc<ZoneContext>,
    watching: Vec<Arc<Enabled>>,
    following: Vec<Arc<Enabled>>,
    /// The scheduled workflows by path, each with its last processed time.
    scheduled: HashMap<String, (Arc<Enabled>, i64)>,
    ticks: BTreeSet<(i64, String)>,
    /// The time at which the clock was last read.
    looked: i64,
    /// The feed reader, or `None` while no workflow watches files.
    reader: Option<Reader>,
}

struct Reader {
    /// Reads the feed in a separate task, so that the engine's other work never interrupts a read.
    task: AbortOnDropHandle<()>,
    batches: mpsc::Receiver<Result<FeedBatch>>,
    /// The current batch, with the index of its next record and of that record's next change.
    current: Option<(FeedBatch, usize, usize)>,
}

impl Reader {
    fn poll_batch(&mut self) -> Result<()> {
        if self.current.is_none()
            && let Ok(batch) = self.batches.try_recv()
        {
            self.current = Some((batch?, 0, 0));
        }
        Ok(())
    }
}

impl Triggers {
    pub(super) fn new(context: &Arc<ZoneContext>) -> Self {
        Self {
            context: Arc::clone(context),
            watching: Vec::new(),
            following: Vec::new(),
            scheduled: HashMap::new(),
            ticks: BTreeSet::new(),
            looked: context.now(),
            reader: None,
        }
    }

    pub(super) async fn add(&mut self, enabled: Arc<Enabled>) -> Result<()> {
        if enabled.definition.watches() {
            self.watching.push(Arc::clone(&enabled));
        }
        if enabled.definition.leaders().next().is_some() {
            self.following.push(Arc::clone(&enabled));
        }
        if enabled.definition.schedule.is_some() {
            let last = enabled.last_tick(&self.context).await?;
            self.schedule(enabled, last);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &str) {
        self.watching.retain(|one| one.definition.path != path);
        self.following.retain(|one| one.definition.path != path);
        if self.scheduled.remove(path).is_some() {
            self.ticks.retain(|(_, other)| other != path);
        }
    }

    fn schedule(&mut self, enabled: Arc<Enabled>, last: i64) {
        let workflow = &enabled.definition;
        let next = workflow
            .schedule
            .as_ref()
            .and_then(|schedule| schedule.next_after(last));
        self.ticks
            .extend(next.map(|next| (next, workflow.path.clone())));
        self.scheduled
            .insert(workflow.path.clone(), (enabled, last));
    }

    pub(super) fn next_tick(&self) -> Option<i64> {
        self.ticks.first().map(|(time, _)| *time)
    }

    /// Returns the executions for the earliest schedule that is due, if any is.
    pub(super) async fn of_next_tick(
        &mut self,
        edits: &mut ProgressEdits,
    ) -> Result<Option<Vec<Run>>> {
        let now = self.context.now();
        if std::mem::replace(&mut self.looked, now) > now.saturating_add(AHEAD_MAX) {
            self.ticks.clear();
            for (enabled, last) in std::mem::take(&mut self.scheduled).into_values() {
                self.schedule(enabled, last.min(now));
            }
        }
        if self.next_tick().is_none_or(|time| time > now) {
            return Ok(None);
        }
        let (_, path) = self.ticks.pop_first().expect("the next tick exists");
        let (enabled, last) = self.scheduled[&path].clone();
        let (mut times, last) = enabled
            .definition
            .schedule
            .as_ref()
            .expect("a workflow with a tick has a schedule")
            .due(last, now);
        edits.put(&tick_entry(&path), encode(&last));
        if enabled.files(&self.context).await.is_err() {
            times.clear();
        }
        let runs = times.into_iter().map(|time| {
            enabled.run(
                json!({ "kind": "schedule", "time": rfc3339(time) }),
                None,
                now,
            )
        });
        let runs = runs.collect::<Result<_>>();
        self.schedule(enabled, last);
        runs.map(Some)
    }

    /// Returns the executions that are triggered by the end of another. Its outputs and failure
    /// reason are passed only to workflows with the same owner, or whose owner is an administrator.
    pub(super) async fn after(&self, id: u64, ended: &Run) -> Result<Vec<Run>> {
        let mut runs = Vec::new();
        for enabled in &self.following {
            let on = &enabled.definition.source.on;
            let leaders = if ended.state == RunState::Succeeded {
                &on.after
            } else {
                &on.after_failure
            };
            if !leaders.iter().any(|leader| leader == stem(&ended.workflow)) {
                continue;
            }
            let Ok(files) = enabled.files(&self.context).await else {
                continue;
            };
            if files
                .check_may(nexus_service_api::Action::Read, &ended.workflow)
                .await
                .is_err()
            {
                continue;
            }
            let mut event = json!({ "kind": "after", "workflow": ended.workflow, "run": id, "state": ended.state });
            if enabled.how.owner == ended.owner || crate::context::administers(&files).await {
                (event["outputs"], event["reason"]) = (ended.outputs.clone(), json!(ended.reason));
            }
            runs.push(Run {
                causes: causes::seen_by(&files, ended.chain()).await,
                ..enabled.run(event, None, self.context.now())?
            });
        }
        Ok(runs)
    }

    /// Reads the feed from `left_at` if any workflow watches files, and otherwise stops reading it.
    pub(super) async fn read_on(&mut self, left_at: Position) -> Result<()> {
        let Some(first) = self.watching.iter().map(|one| one.how.since.0).min() else {
            self.stop_reading().await;
            return Ok(());
        };
        if self.reader.is_some() {
            return Ok(());
        }
        let start =
            FeedStart::After(FeedPosition::from(left_at).max(Position::after(first).into()));
        let (mut feed, _) = open_feed(
            &self.context.system(),
            FeedQuery {
                start,
                ..FeedQuery::default()
            },
        )
        .await?;
        let (sender, batches) = mpsc::channel(2);
        let task =
            tokio::spawn(async move { while sender.send(feed.next().await).await.is_ok() {} });
        self.reader = Some(Reader {
            task: AbortOnDropHandle::new(task),
            batches,
            current: None,
        });
        Ok(())
    }

    pub(super) async fn stop_reading(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.task.abort();
            drop(reader.task.await);
        }
    }

    /// Returns the time of the oldest unprocessed change, if there is one.
    pub(super) fn behind_since(&mut self) -> Result<Option<i64>> {
        let Some(reader) = &mut self.reader else {
            return Ok(None);
        };
        reader.poll_batch()?;
        let first = reader
            .current
            .as_ref()
            .and_then(|(batch, ..)| batch.records().first());
        Ok(first.map(|record| record.time.0))
    }

    /// Waits until a batch of changes is available. This method is cancel-safe.
    pub(super) async fn wait_for_changes(&mut self) -> Result<()> {
        let Some(reader) = &mut self.reader else {
            return std::future::pending().await;
        };
        if reader.current.is_none() {
            let batch = reader
                .batches
                .recv()
                .await
                .ok_or_else(|| Error::unavailable("the change feed has ended"))?;
            reader.current = Some((batch?, 0, 0));
        }
        Ok(())
    }

    /// Returns the position after the next buffered change, and the executions that the change
    /// triggers.
    pub(super) async fn of_next_change(&mut self) -> Result<Option<(Position, Vec<Run>)>> {
        let Some(reader) = &mut self.reader else {
            return Ok(None);
        };
        reader.poll_batch()?;
        let Some((batch, record_at, change_at)) = reader.current.take() else {
            return Ok(None);
        };
        let Some(record) = batch.records().get(record_at) else {
            return Ok(Some((batch.position().into(), Vec::new())));
        };
        let Some(change) = record.changes.get(change_at) else {
            reader.current = Some((batch.clone(), record_at + 1, 0));
            return Ok(Some((Position::after(record.revision.0), Vec::new())));
        };
        reader.current = Some((batch.clone(), record_at, change_at + 1));
        let mut runs = Vec::new();
        for enabled in &self.watching {
            if record.revision.0 > enabled.how.since.0
                && enabled.definition.is_near(change)
                && fork_of(&change.path).is_none()
            {
                runs.extend(self.of_change(enabled, record, change).await?);
            }
        }
        Ok(Some((
            FeedPosition::within(record.revision, change.sequence).into(),
            runs,
        )))
    }

    async fn of_change(
        &self,
        enabled: &Enabled,
        record: &Record,
        change: &Change,
    ) -> Result<Option<Run>> {
        let Ok(files) = enabled.files(&self.context).await else {
            return Ok(None);
        };
        let seen = match files
            .visible_part(record.with_changes(vec![change.clone()]))
            .await
        {
            Err(why) if why.kind() == Kind::Unauthenticated => None,
            seen => seen?,
        };
        let workflow = &enabled.definition;
        let Some(change) = seen
            .iter()
            .flat_map(|seen| &seen.changes)
            .find(|change| workflow.is_started_by(record, change))
        else {
            return Ok(None);
        };
        let causes = causes_of(&self.context.zone.journal(), record).await?;
        if causes.last() == Some(&workflow.path) && !workflow.source.on.files.own_changes {
            return Ok(None);
        }
        let event = workflow.event_of(&files, record, change).await?;
        Ok(Some(Run {
            causes: causes::seen_by(&files, causes).await,
            ..enabled.run(event, None, self.context.now())?
        }))
    }
}
