//! Triggers workflows for the changes in mounted zones. A workflow without room for more executions
//! stops reading its feeds, so those changes wait in the logs of their zones.

use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use nexus_api::path::{below, join};
use nexus_fs::{Change, ProgressEdits, Record};
use nexus_kernel::{Result, Revision};
use serde_json::{Value, json};

use super::Triggers;
use super::backlogs::has_room;
use crate::causes;
use crate::context::ZoneContext;
use crate::mounts::{Marked, MountFeeds, Reading, Subscriber, mounts_in};
use crate::sandbox_forks::fork_of;
use crate::tree::{Question, parsed};
use crate::workflows::arrivals::{Arrivals, Logged};
use crate::workflows::catalog::Enabled;
use crate::workflows::ledger::OpenRuns;
use crate::workflows::run::Run;
use crate::workflows::trees;

pub(super) struct Mounted {
    pub enabled: Arc<Enabled>,
    pub feeds: MountFeeds,
    next: Option<Marked>,
}

impl Mounted {
    pub(super) fn open(context: &Arc<ZoneContext>, enabled: Arc<Enabled>) -> Self {
        let (how, scope) = (&enabled.how, enabled.watched());
        let feeds = MountFeeds::open(context, (&how.id, &how.owner), scope, enabled.clone());
        Self {
            enabled,
            feeds,
            next: None,
        }
    }

    pub(super) fn is_ready(&mut self, open: &OpenRuns, context: &mut Context<'_>) -> bool {
        if self.next.is_none()
            && let Poll::Ready(next) = self.feeds.events.poll_recv(context)
        {
            self.next = next;
        }
        self.next.is_some() && has_room(&self.enabled, open)
    }
}

impl Triggers {
    /// Returns the executions for one buffered change of a mounted zone. The workflows take turns.
    pub(in crate::workflows) fn of_next_mounted(
        &mut self,
        open: &OpenRuns,
        edits: &mut ProgressEdits,
    ) -> Result<Option<Vec<Run>>> {
        for _ in 0..self.mounted.len() {
            self.mounted.rotate_left(1);
            let one = &mut self.mounted[0];
            if one.next.is_none() {
                one.next = one.feeds.events.try_recv().ok();
            }
            let Some((mark, events)) = one.next.take_if(|_| has_room(&one.enabled, open)) else {
                continue;
            };
            mark.stage(edits);
            let mut runs = Vec::new();
            for event in events {
                let (event, causes) = parsed(event)?;
                runs.push(Run {
                    causes,
                    ..one.enabled.run(event, None, self.context.now())?
                });
            }
            return Ok(Some(runs));
        }
        Ok(None)
    }
}

#[async_trait]
impl Subscriber for Enabled {
    async fn read(&self, reading: &mut Reading, record: &Record) -> Result<()> {
        let (workflow, arrivals) = (&self.definition, &Arrivals::of(record));
        for change in &record.changes {
            let logged = Logged {
                record,
                arrivals,
                change,
            };
            if let Some(tree) = logged.tree(workflow) {
                reading.note_arrival(&tree.path);
                // A mount's own reader passes on its files.
                let points = mounts_in(reading.zone()?).await?;
                if points
                    .iter()
                    .any(|(it, _)| it.via.last() == Some(&tree.ino.0))
                {
                    continue;
                }
                let rest = below(&tree.path, &reading.top);
                let inside = join("/", rest.unwrap_or_default());
                while !reading.has_passed(record, change) {
                    let (at, cursor) = ((&*inside, record.revision), reading.place.cursor.clone());
                    let (mut files, next) =
                        trees::mounted_page(reading, workflow, (record, tree), at, cursor).await?;
                    files.retain(|file| logged.reports(workflow, &file.path));
                    let events = events_of(self, reading, record, &files).await?;
                    reading.emit(record, change, next, events).await?;
                }
            } else if let Some(event) = logged.event(workflow)
                && !reading.has_passed(record, change)
                && fork_of(&event.path).is_none()
            {
                let events = events_of(self, reading, record, std::slice::from_ref(event)).await?;
                reading.emit(record, change, None, events).await?;
            }
        }
        Ok(())
    }

    async fn arrived(
        &self,
        reading: &Reading,
        record: &Record,
        tree: &Change,
        cursor: Option<String>,
    ) -> Result<(Vec<Value>, Option<String>)> {
        let workflow = &self.definition;
        if trees::kind_for_files(workflow, record, tree.kind, &tree.path).is_none() {
            return Ok((Vec::new(), None));
        }
        let then = reading.ask(Question::Start(Some(record.time.0))).await?;
        let at = ("/", Revision(parsed(then)?));
        let (files, next) =
            trees::mounted_page(reading, workflow, (record, tree), at, cursor).await?;
        Ok((events_of(self, reading, record, &files).await?, next))
    }
}

/// Returns the event and the causes of each execution that the changes trigger.
async fn events_of(
    enabled: &Enabled,
    reading: &Reading,
    record: &Record,
    changes: &[Change],
) -> Result<Vec<Value>> {
    let (context, workflow, mut events) = (reading.context(), &enabled.definition, Vec::new());
    let Ok(files) = enabled.files(context).await else {
        return Ok(events);
    };
    let causes = causes::of_mounted(reading, record).await?;
    if causes.last() == Some(&workflow.path) && !workflow.source.on.files.own_changes {
        return Ok(events);
    }
    let causes = causes::seen_by(context, &files, causes).await;
    for change in changes {
        let mut event = workflow.event_of(context, &files, record, change).await?;
        event["mount"] = json!(reading.top);
        events.push(json!([event, causes]));
    }
    Ok(events)
}
