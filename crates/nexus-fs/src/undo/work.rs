//! The inputs and the outcome of one attempt at an undo or a restore.

use nexus_kernel::{Durability, Guard, Result, Revision};

use super::collect::{DeletedTree, Operations, Touched};
use super::conflicts::Conflicts;
use super::plan::Plan;
use super::rebuild::PurgeHold;
use super::rebuild_preview::RebuildPreview;
use super::{OnConflict, UndoReport};
use crate::session::Session;

/// The writes to undo.
pub(super) enum WritesToUndo<'w> {
    Operations(&'w Operations),
    /// Every write after a revision.
    After(Revision),
}

impl WritesToUndo<'_> {
    pub(super) fn contain(&self, revision: Revision) -> bool {
        match self {
            Self::Operations(operations) => operations.contain(revision),
            Self::After(point) => revision > *point,
        }
    }

    /// Checks that the history that was read had not been collected. This works after reading,
    /// because the floor rises before rows are deleted.
    pub(super) async fn check_readable(&self, session: &Session) -> Result<()> {
        match self {
            Self::Operations(operations) => match operations.first() {
                Some(first) => session.check_reaches_back_to(first).await,
                None => Ok(()),
            },
            Self::After(point) => session.zone.check_readable(*point).await,
        }
    }
}

/// The outcome of an attempt.
pub(super) enum Attempt {
    Done(UndoReport),
    /// The attempt lost a race with another writer.
    Lost,
    /// These deleted trees may be partly purged, and must be rebuilt before the next attempt.
    Deleted(Vec<DeletedTree>),
}

/// One attempt at an undo or a restore.
pub(super) struct Work<'w> {
    pub ours: WritesToUndo<'w>,
    pub touched: &'w Touched,
    /// The trees that have been rebuilt and are protected from purging.
    pub held: &'w [PurgeHold],
    /// In a dry run, the overlay that shows the trees that would be rebuilt.
    pub preview: Option<&'w RebuildPreview>,
    /// The files that cannot be restored with those trees, each with its tree's root.
    pub lost: Vec<(u64, String)>,
    pub on_conflict: OnConflict,
    /// The paths at which foreign work may be discarded.
    pub discard: &'w [String],
    pub dry_run: bool,
    pub durability: Durability,
}

/// A final plan, which produces a valid tree.
pub(super) struct FinalPlan {
    pub(super) plan: Plan,
    pub(super) conflicts: Conflicts,
    pub(super) guards: Vec<Guard>,
    /// The paths at which foreign work is kept.
    pub(super) kept: Vec<String>,
}
