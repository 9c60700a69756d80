//! Undo and restore.

use std::str::FromStr;

use nexus_kernel::{Durability, Error, Revision};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::files::At;
use crate::json::{Acknowledged, Number};
use crate::operation::operations;

operations! { "history":
    Undo => UndoReport: "undo", Post "/api/v2/undo", "Undo/Undo" [Below(path_prefix)];
    Restore => UndoReport: "restore", Post "/api/v2/restore", "Undo/Restore" [Path(path)];
}

/// What becomes of files that others have changed since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum OnConflict {
    /// Nothing is undone at all.
    #[default]
    Abort,
    /// They stay as they are, the others are undone.
    Skip,
    /// What was done to them is undone too, as far as that loses nothing that others have made.
    Force,
}

impl OnConflict {
    /// The name as doors print it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Abort => "abort",
            Self::Skip => "skip",
            Self::Force => "force",
        }
    }
}

impl FromStr for OnConflict {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "abort" => Ok(Self::Abort),
            "skip" => Ok(Self::Skip),
            "force" => Ok(Self::Force),
            _ => Err(
                Error::invalid("what to do on a conflict is abort, skip or force")
                    .with("on_conflict", text.escape_debug()),
            ),
        }
    }
}

/// What an undo or a restore did, or would do.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoReport {
    /// The commits that did it, oldest first; none of a dry run, or if there was nothing to do.
    #[serde_as(as = "Vec<Number>")]
    pub revisions: Vec<Revision>,
    /// The operations that were undone, oldest first; none of a restore.
    #[serde_as(as = "Vec<Number>")]
    pub operations: Vec<Revision>,
    /// What became of each file, by path.
    pub effects: Vec<UndoEffect>,
    /// The files that stay as they are, or were overruled.
    pub conflicts: Vec<UndoConflict>,
    /// The texts that others have changed too, by path: they keep the lines of others.
    pub merged: Vec<UndoMerged>,
    /// The paths at which others have made something that stands in the way and stays, unless they are
    /// named in `discard`.
    pub kept: Vec<String>,
}

/// A text that others have changed too.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoMerged {
    /// The file.
    pub path: String,
    /// The lines that both have changed, as others have them.
    pub odds: Vec<UndoLines>,
}

/// Lines of a text, as it is before the undo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoLines {
    /// The first, counted from 1.
    pub first: u64,
    /// How many; 0 where others have deleted what stood before the first.
    pub count: u64,
}

/// What becomes of one file or directory.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoEffect {
    /// Where it is afterwards; of what is removed, where it was.
    pub path: String,
    /// What becomes of it.
    pub kind: UndoKind,
    /// Of what is renamed back, where it was.
    pub from: Option<String>,
}

/// What an undo does to a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum UndoKind {
    /// It goes; a directory with all that it holds.
    Remove,
    /// It comes back; a directory with all that it held.
    BringBack,
    /// It gets the name back that it had.
    RenameBack,
    /// It gets the content back that it had.
    RestoreContent,
    /// Mode, owner or times become what they were.
    Attributes,
    /// Custom metadata or tags become what they were.
    Metadata,
    /// Something that this version does not know.
    Unknown,
}

impl UndoKind {
    /// The name as doors print it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Remove => "remove",
            Self::BringBack => "bring_back",
            Self::RenameBack => "rename_back",
            Self::RestoreContent => "restore_content",
            Self::Attributes => "attributes",
            Self::Metadata => "metadata",
            Self::Unknown => "unknown",
        }
    }
}

/// A file that somebody else's later work stands on, or that cannot become what it was.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoConflict {
    /// The file.
    pub path: String,
    /// What stands on it; none if it is not the caller's to know.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// Who did that, as `kind:id`.
    pub actor: Option<String>,
    /// Whether `force` would overrule it.
    pub can_force: bool,
    /// Nothing stands on it: what the file was has been collected from history by retention.
    pub collected: bool,
}

/// Undo operations.
///
/// They are taken back by a new one, which can be undone itself. Refused with `already_exists`
/// when the operation is undone already, with `not_found` when there is nothing to undo, and with
/// `conflict` when later work of others stands on it and `on_conflict` says nothing else. Exactly one
/// of `operation`, `from` with `to`, `session` and `actor` says what to undo.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Undo {
    /// One operation, by its revision.
    pub operation: Option<u64>,
    /// All from this revision up to and with `to`.
    pub from: Option<u64>,
    /// The last of them.
    pub to: Option<u64>,
    /// All of one run of an agent.
    pub session: Option<String>,
    /// All of an actor, as `kind:id`.
    pub actor: Option<String>,
    /// Of an actor: only after this point, as `at` of a read.
    pub since: Option<At>,
    /// Of an actor: only up to this point.
    pub until: Option<At>,
    /// Only tell what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// What becomes of files that others have changed since: `abort` (default) undoes nothing at
    /// all, `skip` leaves them as they are, `force` undoes them too, as far as that loses nothing that
    /// others have made.
    #[serde(default)]
    pub on_conflict: OnConflict,
    /// Paths at which the work of others may be lost, each by itself: the `kept` of a dry run.
    #[serde(default)]
    pub discard: Vec<String>,
    /// Only what was done at this path or below it.
    pub path_prefix: Option<String>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Make a directory, some paths of it or a file what it was at a point.
///
/// What was added since goes, what was deleted comes back, what was moved gets its old name back.
/// It is one operation, which can be undone.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Restore {
    /// A directory or a file.
    pub path: String,
    /// The point it is to be as of; what `at` of a read takes.
    pub at: At,
    /// Only tell what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// Only these, at or below the path, which need not be repeated; all if empty.
    #[serde(default)]
    pub paths: Vec<String>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// How something is restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Only tell what would happen.
    pub dry_run: bool,
    /// Only these paths at or below the one that is restored; all of it if empty.
    pub paths: Vec<String>,
    /// When it is acknowledged.
    pub durability: Durability,
}
