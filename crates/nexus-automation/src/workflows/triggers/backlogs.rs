//! The file changes that wait in the operation log for a workflow that has no room for more
//! executions, or that is reading the files of a directory.
//!
//! The shared reader of the feed skips such a workflow, so the others are not held up. When the
//! workflow has room again, it reads the skipped range itself, and then rejoins the shared reader.

use std::sync::Arc;

use nexus_fs::{FeedPosition, ProgressEdits};
use nexus_kernel::{Kind, Result};
use serde::{Deserialize, Serialize};

use super::reader::Reader;
use super::walks::Walk;
use super::{Triggers, awaits, is_concerned};
use crate::context::{encode, read_entry};
use crate::position::Position;
use crate::workflows::catalog::Enabled;
use crate::workflows::ledger::OpenRuns;
use crate::workflows::run::Run;

const BACKLOGS: &str = "workflows/backlogs";
/// The number of backlogs that are read at a time. Each reader buffers a few batches.
const READERS_MAX: usize = 8;

/// The range of the feed that a workflow has yet to read.
#[derive(Serialize, Deserialize)]
pub(super) struct Backlog {
    pub after: Position,
    /// The last change that the shared reader skipped.
    pub last: Position,
    /// The time up to which the workflow has read the feed.
    pub time: i64,
    #[serde(skip)]
    pub walk: Option<Walk>,
}

pub(super) fn has_room(enabled: &Enabled, open: &OpenRuns) -> bool {
    open.has_room_for(&enabled.definition.path, &enabled.how.owner.actor)
}

impl Triggers {
    pub(in crate::workflows) async fn load_backlogs(&mut self) -> Result<()> {
        let stored = read_entry(&self.context.zone.journal(), BACKLOGS).await?;
        self.backlogs = stored.unwrap_or_default();
        self.has_stored_backlogs = self.has_backlogs();
        Ok(())
    }

    /// Adds the backlogs to the commit that stores the position of the shared reader.
    pub(in crate::workflows) fn stage_backlogs(&mut self, edits: &mut ProgressEdits) {
        if self.has_backlogs() {
            edits.put(BACKLOGS, encode(&self.backlogs));
        } else if self.has_stored_backlogs {
            edits.remove(BACKLOGS);
        }
        self.has_stored_backlogs = self.has_backlogs();
    }

    pub(in crate::workflows) fn has_backlogs(&self) -> bool {
        !self.backlogs.is_empty()
    }

    /// Starts reading the backlogs of the workflows that have room.
    pub(in crate::workflows) async fn open_backlogs(&mut self, open: &OpenRuns) -> Result<()> {
        for enabled in &self.watching {
            let Some(backlog) = self.backlogs.get(&enabled.how.id) else {
                continue;
            };
            let is_read = self
                .catching_up
                .iter()
                .any(|(it, _)| Arc::ptr_eq(it, enabled));
            if is_read || !has_room(enabled, open) {
                continue;
            }
            if self.catching_up.len() == READERS_MAX {
                self.catching_up.retain(|(it, _)| has_room(it, open));
            }
            if self.catching_up.len() == READERS_MAX {
                break;
            }
            let since = Position::after(enabled.how.since.0);
            let after = FeedPosition::from(backlog.after).max(since.into());
            let reader = Reader::open(&self.context, after).await?;
            if reader.start < backlog.last.into() {
                self.catching_up.push_back((Arc::clone(enabled), reader));
            } else {
                self.backlogs.remove(&enabled.how.id);
            }
        }
        Ok(())
    }

    /// Reads one buffered item from a backlog whose workflow has room, and returns the executions
    /// that it triggers. The backlogs take turns.
    pub(in crate::workflows) async fn of_next_backlog(
        &mut self,
        open: &OpenRuns,
        edits: &mut ProgressEdits,
    ) -> Result<Option<Vec<Run>>> {
        for _ in 0..self.catching_up.len() {
            let (enabled, mut reader) = self.catching_up.pop_front().expect("it was counted");
            let item = match has_room(&enabled, open).then(|| reader.next()) {
                // Retention has passed the reader. The next one starts after the gap.
                Some(Err(error)) if error.kind() == Kind::NotFound => continue,
                next => next.transpose()?.flatten(),
            };
            let Some(item) = item else {
                self.catching_up.push_back((enabled, reader));
                continue;
            };
            let mut backlog = self
                .backlogs
                .remove(&enabled.how.id)
                .expect("it is being read");
            let (mut runs, mut has_more_files) = (Vec::new(), false);
            if let Some(logged) = item.change() {
                backlog.time = logged.record.time.0;
                if is_concerned(&enabled, logged) {
                    let page = self.of_next_page(&enabled, logged, &mut backlog.walk, edits);
                    (runs, has_more_files) = Box::pin(page).await?;
                    if !has_more_files {
                        runs.extend(self.of_logged(&enabled, logged).await?);
                    }
                }
            } else if let Some(record) = item.record().filter(|it| awaits(&enabled, it)) {
                backlog.time = record.time.0;
                runs.extend(self.of_review(&enabled, record).await?);
            }
            let continues = has_more_files || item.position() < backlog.last.into();
            match has_more_files {
                true => reader.put_back(item),
                false => backlog.after = item.position().into(),
            }
            if continues {
                self.backlogs.insert(enabled.how.id.clone(), backlog);
                self.catching_up.push_back((enabled, reader));
            }
            return Ok(Some(runs));
        }
        Ok(None)
    }
}
