//! Undo: reverts one operation, a range of operations, or all operations of a session or an actor,
//! by committing a new operation.
//!
//! An undo works on rows and does not apply inverse operations. It gives each name, content,
//! attribute and metadata value that the selected operations changed the value that it had before
//! them ([`timeline`]). The result is an ordinary commit, which becomes part of history and can
//! itself be undone. If another operation has since written one of the same rows, its write depends
//! on what would be undone. That is a conflict, and the caller chooses whether such files are left
//! unchanged. This is the selective undo of Berlage (1994), applied to rows instead of objects.
//!
//! In the submodules, *our* writes are those of the selected operations, and a *foreign* write is
//! any other write. A file is *ours* if the selected operations created it.

use std::fmt;

use nexus_kernel::{Durability, Error, Revision};

use crate::steps::ATTEMPTS_MAX;
use crate::types::At;

mod apply;
mod attempts;
mod attributes;
mod chosen;
mod classify;
mod collect;
mod comparison;
mod conflicts;
mod deleted_versions;
mod diffs;
mod discard;
mod engine;
mod exclusions;
mod exposure;
mod files;
mod finalise;
mod force;
mod groups;
pub(crate) mod held;
mod job;
mod limits;
mod lines;
mod marks;
mod meanwhile;
mod merges;
mod outcome;
mod parents;
mod partition;
mod places;
mod plan;
mod rebuild;
mod rebuild_preview;
mod remainder;
mod removal;
mod report;
mod request;
mod restore;
mod returning;
mod rows;
mod selection;
mod structure;
mod text_merge;
mod texts;
mod timeline;
mod times;
mod traces;
mod trees;
mod undelete;
mod units;
mod updates;
mod values;
mod version_chain;
mod visibility;
mod work;

pub use chosen::check_undo_paths;
pub use discard::UNDO_DISCARD_MAX;
pub use job::UndoProgress;
pub use nexus_api::{OnConflict, UndoConflict, UndoLines, UndoMerged, UndoRemainder};
pub use restore::RestoreOptions;

/// The maximum number of operations that an undo reverts in one commit.
pub const UNDO_OPERATIONS_MAX: usize = 100_000;

/// Which operations to undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoWhat {
    /// One operation, identified by its revision.
    Operation(Revision),
    /// All operations in an inclusive range of revisions.
    Range {
        /// The first revision.
        from: Revision,
        /// The last revision.
        to: Revision,
    },
    /// All operations of one session.
    OfSession(String),
    /// All operations of one actor.
    OfActor {
        /// The actor, as `kind:id`.
        actor: String,
        /// Selects only operations after this point. The default is the start of history.
        since: Option<At>,
        /// Selects only operations up to this point. The default is now.
        until: Option<At>,
    },
}

/// Options for an undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoOptions {
    /// The operations to undo.
    pub what: UndoWhat,
    /// Reports what would happen without changing anything.
    pub dry_run: bool,
    /// How to treat files that other operations have changed since.
    pub on_conflict: OnConflict,
    /// Undoes only the changes at or below this path.
    pub path_prefix: Option<String>,
    /// How durable the undo must be before it is acknowledged.
    pub durability: Durability,
}

impl UndoOptions {
    /// Returns options that undo the operations durably, and either completely or not at all.
    #[must_use]
    pub fn new(what: UndoWhat) -> Self {
        Self {
            what,
            dry_run: false,
            on_conflict: OnConflict::default(),
            path_prefix: None,
            durability: Durability::default(),
        }
    }
}

/// The result of an undo or a restore, or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UndoReport {
    /// The revisions of the commits that made the changes. This is empty for a dry run, or if there
    /// was nothing to do.
    pub revisions: Vec<Revision>,
    /// The operations that were undone, oldest first. This is empty for a restore.
    pub operations: Vec<Revision>,
    /// The effect on each file, sorted by path.
    pub effects: Vec<UndoEffect>,
    /// The conflicts, each with the later operation that caused it. The files were either left
    /// unchanged or reverted by force.
    pub conflicts: Vec<UndoConflict>,
    /// The text files that other operations have also changed, sorted by path. Unless such a file
    /// is left unchanged, the undone lines are removed from it and the other operations' lines are
    /// kept.
    pub merged: Vec<UndoMerged>,
    /// The paths at which work by other operations blocks the undo and is kept. Pass them to
    /// [`undo_discarding`](crate::Session::undo_discarding) to discard that work.
    pub kept: Vec<String>,
    /// Selected work that is still in effect although it is not a conflict.
    pub remaining: Vec<UndoRemainder>,
    /// Backups that others made of the undone text when they saved a file. They are left unchanged.
    pub backups: Vec<String>,
    /// The principals whose operations were selected.
    pub actors: Vec<String>,
    /// If the request asked for it, the change to the content of each file, sorted by path.
    pub diffs: Vec<nexus_api::UndoDiff>,
}

/// The effect of an undo on one file or directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UndoEffect {
    /// The path after the undo or, for a removal, before it.
    pub path: String,
    /// The kind of effect.
    pub kind: UndoKind,
    /// For a reverted rename, the path before the undo.
    pub from: Option<String>,
}

/// What an undo does to a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UndoKind {
    /// A name is removed, along with the file if it was the last name. A directory is removed with
    /// all its contents.
    Remove,
    /// A deleted entry is restored. A directory is restored with all its contents.
    BringBack,
    /// The entry is renamed to its previous name.
    RenameBack,
    /// The file's previous content is restored as a new version.
    RestoreContent,
    /// The previous mode, owner or times are restored.
    Attributes,
    /// The previous custom metadata or tags are restored.
    Metadata,
}

impl UndoKind {
    /// Returns the name that the front ends print.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Remove => "remove",
            Self::BringBack => "bring_back",
            Self::RenameBack => "rename_back",
            Self::RestoreContent => "restore_content",
            Self::Attributes => "attributes",
            Self::Metadata => "metadata",
        }
    }
}

impl fmt::Display for UndoKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

fn busy() -> Error {
    Error::conflict("the files kept being changed by other writers; try again")
        .with("attempts", ATTEMPTS_MAX)
}
