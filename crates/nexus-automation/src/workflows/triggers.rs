//! Determines which workflow executions are triggered by a file change, a scheduled time or the end
//! of another execution.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;

use nexus_api::RunState;
use nexus_fs::{Change, ChangeKind, FeedPosition, ProgressEdits, Record, Session};
use nexus_kernel::{Kind, Result};
use serde_json::json;

use super::arrivals::Logged;
use super::catalog::{AHEAD_MAX, Enabled};
use super::definition::{Definition, stem};
use super::ledger::OpenRuns;
use super::run::{Run, causes_of, tick_entry};
use crate::causes;
use crate::context::{ZoneContext, encode, rfc3339};
use crate::position::Position;
use crate::sandbox_forks::fork_of;
use crate::tree::{Author, Question};

mod backlogs;
mod mounted;
mod reader;
mod walks;

use backlogs::{Backlog, has_room};
use mounted::Mounted;
use reader::Reader;

pub(super) struct Triggers {
    context: Arc<ZoneContext>,
    watching: Vec<Arc<Enabled>>,
    following: Vec<Arc<Enabled>>,
    /// The scheduled workflows by path, each with its last processed time.
    scheduled: HashMap<String, (Arc<Enabled>, i64)>,
    ticks: BTreeSet<(i64, String)>,
    /// The time at which the clock was last read.
    looked: i64,
    /// The shared feed reader, or `None` while no workflow watches files.
    reader: Option<Reader>,
    /// The backlogs, by the id of the workflow's `EnabledRecord`.
    backlogs: HashMap<String, Backlog>,
    has_stored_backlogs: bool,
    /// The workflows whose backlogs are being read.
    catching_up: VecDeque<(Arc<Enabled>, Reader)>,
    mounted: VecDeque<Mounted>,
}

/// Returns whether a change could trigger a workflow, without reading anything.
fn is_concerned(enabled: &Enabled, logged: Logged<'_>) -> bool {
    let workflow = &enabled.definition;
    let change = logged
        .event(workflow)
        .or_else(|| logged.tree(workflow))
        .or_else(|| may_seem_deleted(workflow, logged).then_some(logged.change));
    logged.record.revision.0 > enabled.how.since.0
        && change.is_some_and(|change| fork_of(&change.path).is_none())
}

/// Returns whether a commit is the event of a proposal, and could trigger a workflow.
fn awaits(enabled: &Enabled, record: &Record) -> bool {
    !record.service_rows.is_empty()
        && record.revision.0 > enabled.how.since.0
        && enabled.definition.awaits_proposals()
}

/// Returns whether a change is a move that could trigger a workflow as a deletion, which is how a
/// move to a hidden path appears.
fn may_seem_deleted(workflow: &Definition, logged: Logged<'_>) -> bool {
    let kind = match logged.change.kind {
        ChangeKind::FileRename => ChangeKind::FileDelete,
        ChangeKind::DirRename => ChangeKind::DirDelete,
        _ => return false,
    };
    workflow.reacts_to(logged.record, kind) && workflow.is_near(logged.change)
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
            backlogs: HashMap::new(),
            has_stored_backlogs: false,
            catching_up: VecDeque::new(),
            mounted: VecDeque::new(),
        }
    }

    pub(super) async fn add(&mut self, enabled: Arc<Enabled>) -> Result<()> {
        if enabled.definition.watches() {
            self.watching.push(Arc::clone(&enabled));
            self.mounted
                .push_back(Mounted::open(&self.context, Arc::clone(&enabled)));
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
        self.catching_up
            .retain(|(one, _)| one.definition.path != path);
        self.mounted
            .retain(|one| one.enabled.definition.path != path);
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
            if self
                .context
                .ask(&files, &ended.workflow, Question::MayRead)
                .await
                .is_err()
            {
                continue;
            }
            let mut event = json!({ "kind": "after", "workflow": ended.workflow, "run": id, "state": ended.state });
            if enabled.how.owner == ended.owner || crate::context::administers(&files).await {
                (event["outputs"], event["reason"]) = (ended.outputs.clone(), json!(ended.reason));
            }
            let first = ended.charged_to.as_ref().unwrap_or(&ended.workflow);
            runs.push(Run {
                charged_to: (enabled.how.owner.actor == ended.owner.actor).then(|| first.clone()),
                causes: causes::seen_by(&self.context, &files, ended.chain()).await,
                ..enabled.run(event, None, self.context.now())?
            });
        }
        Ok(runs)
    }

    /// Reads the feed from `left_at` if any workflow watches files, and otherwise stops reading it.
    pub(super) async fn read_on(&mut self, left_at: Position) -> Result<()> {
        self.backlogs
            .retain(|id, _| self.watching.iter().any(|one| one.how.id == *id));
        let Some(first) = self.watching.iter().map(|one| one.how.since.0).min() else {
            self.stop_reading().await;
            return Ok(());
        };
        if self.reader.is_some() {
            return Ok(());
        }
        let after = FeedPosition::from(left_at).max(Position::after(first).into());
        self.reader = Some(Reader::open(&self.context, after).await?);
        Ok(())
    }

    pub(super) async fn stop_reading(&mut self) {
        self.mounted.clear();
        if let Some(reader) = self.reader.take() {
            reader.stop().await;
        }
        while let Some((_, reader)) = self.catching_up.pop_front() {
            reader.stop().await;
        }
    }

    /// Returns the time of the oldest unprocessed change, if there is one.
    pub(super) fn behind_since(&mut self) -> Option<i64> {
        // The age of the changes that wait in a mounted zone is unknown.
        if self.mounted.iter().any(|one| one.feeds.is_behind()) {
            return Some(0);
        }
        let backlogs = self.backlogs.values().map(|backlog| backlog.time);
        backlogs
            .chain(self.reader.as_mut().and_then(Reader::time))
            .min()
    }

    /// Waits until there are changes to process. This method is cancel-safe.
    pub(super) async fn wait_for_changes(&mut self, open: &OpenRuns) {
        std::future::poll_fn(|context| {
            let own = self.catching_up.iter_mut();
            let own = own.filter_map(|(enabled, reader)| has_room(enabled, open).then_some(reader));
            let mut readers = self.reader.iter_mut().chain(own);
            match readers.any(|reader| reader.poll_ready(context).is_ready())
                || self
                    .mounted
                    .iter_mut()
                    .any(|one| one.is_ready(open, context))
            {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
    }

    /// Returns the position after the next buffered change, and the executions that the change
    /// triggers. `before` is the position that the previous call returned.
    pub(super) async fn of_next_change(
        &mut self,
        before: Position,
        open: &OpenRuns,
    ) -> Result<Option<(Position, Vec<Run>)>> {
        let Some(item) = self.reader.as_mut().map_or(Ok(None), Reader::next)? else {
            return Ok(None);
        };
        let (position, mut runs) = (item.position().into(), Vec::new());
        let (Some(record), logged) = (item.record(), item.change()) else {
            return Ok(Some((position, runs)));
        };
        for enabled in &self.watching {
            if !logged.map_or_else(|| awaits(enabled, record), |it| is_concerned(enabled, it)) {
                continue;
            }
            let is_tree = logged.is_some_and(|it| it.tree(&enabled.definition).is_some());
            if let Some(backlog) = self.backlogs.get_mut(&enabled.how.id) {
                backlog.last = position;
            } else if has_room(enabled, open) && !is_tree {
                runs.extend(match logged {
                    Some(logged) => self.of_logged(enabled, logged).await?,
                    None => self.of_review(enabled, record).await?,
                });
            } else {
                let backlog = Backlog {
                    after: before,
                    last: position,
                    time: record.time.0,
                    walk: None,
                };
                self.backlogs.insert(enabled.how.id.clone(), backlog);
            }
        }
        Ok(Some((position, runs)))
    }

    /// Returns the owner's `Session` and the change as the owner sees it, unless it is hidden.
    async fn visible(
        &self,
        enabled: &Enabled,
        record: &Record,
        change: &Change,
    ) -> Result<Option<(Session, Change)>> {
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
        Ok(seen.and_then(|mut seen| Some((files, seen.changes.pop()?))))
    }

    /// Returns the execution for a change itself, as opposed to those for a directory's files.
    async fn of_logged(&self, enabled: &Enabled, logged: Logged<'_>) -> Result<Option<Run>> {
        let Logged { record, change, .. } = logged;
        let mut event = logged.event(&enabled.definition);
        if event.is_none() && may_seem_deleted(&enabled.definition, logged) {
            let seen = self.visible(enabled, record, change).await?;
            event = seen
                .is_some_and(|(_, seen)| seen.kind != change.kind)
                .then_some(change);
        }
        match event {
            Some(event) => self.of_change(enabled, record, event).await,
            None => Ok(None),
        }
    }

    async fn of_review(&self, enabled: &Enabled, record: &Record) -> Result<Option<Run>> {
        let (context, workflow) = (&self.context, &enabled.definition);
        let Ok(files) = enabled.files(context).await else {
            return Ok(None);
        };
        let event = workflow.event_of_review(context, &files, record).await?;
        event
            .map(|event| enabled.run(event, None, context.now()))
            .transpose()
    }

    async fn of_change(
        &self,
        enabled: &Enabled,
        record: &Record,
        change: &Change,
    ) -> Result<Option<Run>> {
        let workflow = &enabled.definition;
        let seen = self.visible(enabled, record, change).await?;
        let Some((files, change)) =
            seen.filter(|(_, change)| workflow.is_started_by(record, change))
        else {
            return Ok(None);
        };
        let causes = causes_of(&self.context.zone.journal(), &Author::of(record)).await?;
        if causes.last() == Some(&workflow.path) && !workflow.source.on.files.own_changes {
            return Ok(None);
        }
        let event = workflow
            .event_of(&self.context, &files, record, &change)
            .await?;
        Ok(Some(Run {
            causes: causes::seen_by(&self.context, &files, causes).await,
            ..enabled.run(event, None, self.context.now())?
        }))
    }
}
