//! Starts executions for the files of a directory that has arrived, one page at a time.
//!
//! The directory's change stays at the front of the workflow's backlog until the last page. The
//! cursor is committed with the executions of its page, so each file triggers once.

use nexus_fs::{FeedPosition, ProgressEdits};
use nexus_kernel::Result;

use super::Triggers;
use crate::context::{encode, read_entry};
use crate::position::Position;
use crate::workflows::arrivals::Logged;
use crate::workflows::catalog::Enabled;
use crate::workflows::run::{Run, walk_entry};
use crate::workflows::trees;

/// A workflow's progress through a directory.
pub(super) struct Walk {
    /// The change whose directory is partly read, and the cursor in that directory.
    cursor: Option<(Position, String)>,
}

impl Triggers {
    /// Returns the executions for the next page of a directory, and whether more pages follow.
    pub(super) async fn of_next_page(
        &self,
        enabled: &Enabled,
        logged: Logged<'_>,
        walk: &mut Option<Walk>,
        edits: &mut ProgressEdits,
    ) -> Result<(Vec<Run>, bool)> {
        let (workflow, mut runs) = (&enabled.definition, Vec::new());
        let (record, Some(tree)) = (logged.record, logged.tree(workflow)) else {
            return Ok((runs, false));
        };
        let current = match walk.take() {
            Some(current) => current,
            None => Walk {
                cursor: read_entry(&self.context.zone.journal(), &walk_entry(&workflow.path))
                    .await?,
            },
        };
        let walk = walk.insert(current);
        let position = Position::from(FeedPosition::within(record.revision, tree.sequence));
        let before = walk.cursor.take();
        let cursor = before
            .clone()
            .filter(|(of, _)| *of == position)
            .map(|(_, cursor)| cursor);
        // The readers of the mounts in the directory pass on their files.
        let mounted = self
            .mounted
            .iter()
            .find(|it| it.enabled.how.id == enabled.how.id);
        if let (Some(mounted), None) = (mounted, &cursor) {
            mounted.feeds.note_arrival(&tree.path);
        }
        let is_mount = self.context.zone.mount_points().contains(tree.ino.0);
        if !is_mount && self.visible(enabled, record, tree).await?.is_some() {
            // Listing as the owner could pass over any number of hidden entries in one page.
            let system = self.context.system();
            let (changes, next) = trees::page(&system, workflow, (record, tree), cursor).await?;
            for change in changes {
                if logged.reports(workflow, &change.path) {
                    runs.extend(self.of_change(enabled, record, &change).await?);
                }
            }
            walk.cursor = next.map(|next| (position, next));
        }
        match &walk.cursor {
            Some(cursor) => edits.put(&walk_entry(&workflow.path), encode(cursor)),
            None if before.is_some() => edits.remove(&walk_entry(&workflow.path)),
            None => {}
        }
        tokio::task::yield_now().await;
        Ok((runs, walk.cursor.is_some()))
    }
}
