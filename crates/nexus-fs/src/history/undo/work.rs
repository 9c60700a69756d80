//! The inputs and the outcome of one attempt at an undo or a restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_kernel::{Durability, Guard};

use super::conflicts::Conflicts;
use super::diffs::{DiffBudget, Pairs};
use super::parents::Parents;
use super::plan::Plan;
use super::rebuild::PurgeHold;
use super::rebuild_preview::RebuildPreview;
use super::selection::{DeletedTree, Part, Touched};
use super::{OnConflict, UndoReport};

/// How the caller wants the selected writes to be reverted.
#[derive(Clone)]
pub(super) struct Choices {
    pub on_conflict: OnConflict,
    /// The paths at which foreign work may be discarded.
    pub discard: Vec<String>,
    pub dry_run: bool,
    /// Set if the report is to have diffs.
    pub diffs: Option<Arc<DiffBudget>>,
    pub restore_times: bool,
    pub durability: Durability,
}

/// The outcome of an attempt.
pub(super) enum Attempt {
    Done(Box<Outcome>),
    /// The attempt lost a race with another writer.
    Lost,
    /// These deleted trees may be partly purged, and must be rebuilt before the next attempt.
    Deleted(Vec<DeletedTree>),
    /// The next attempt can do better with these directories.
    Parents(Parents),
    /// These databases are open, and may be about to close.
    Open(Vec<u64>),
}

pub(super) struct Outcome {
    pub report: UndoReport,
    /// The contents that have yet to be compared for the report.
    pub to_compare: Pairs,
    /// Whether nothing remains to be undone.
    pub is_whole: bool,
    /// Whether there is a conflict that undoing the rest of the selection would not remove.
    pub is_blocked: bool,
    /// Whether a directory of ours is kept because it has entries.
    pub keeps_directories: bool,
}

/// One attempt at an undo or a restore.
pub(super) struct Work<'w> {
    pub ours: &'w Part<'w>,
    pub touched: &'w Touched,
    pub parents: &'w Parents,
    /// The trees that have been rebuilt and are protected from purging.
    pub held: &'w [PurgeHold],
    /// In a dry run, the overlay that shows the trees that would be rebuilt.
    pub preview: Option<&'w RebuildPreview>,
    /// The files that cannot be restored with those trees, each with its tree's root.
    pub lost: Vec<(u64, String)>,
    pub choices: &'w Choices,
    /// The inodes at the paths to discard.
    pub discarded: &'w BTreeSet<u64>,
    /// Whether an open database is a conflict, because an earlier attempt has waited for it.
    pub has_waited: bool,
}

/// A final plan, which produces a valid tree.
#[derive(Default)]
pub(super) struct FinalPlan {
    pub plan: Plan,
    pub conflicts: Conflicts,
    pub guards: Vec<Guard>,
    /// The paths at which foreign work is kept.
    pub kept: Vec<String>,
    /// Directories of ours that are kept because they contain other entries.
    pub shared: BTreeSet<u64>,
    /// Deleted directories to which entries would return.
    pub missing: BTreeSet<u64>,
}
