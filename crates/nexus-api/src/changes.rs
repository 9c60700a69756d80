//! Changes, their conditions and their answers.

use bytes::Bytes;
use nexus_kernel::{Durability, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::files::Stat;
use crate::json::{Acknowledged, Number, Octal};
use crate::operation::operations;
use crate::steps::Step;

operations! { "change":
    MakeDirectory => Changed: "mkdir", Post "/api/v2/mkdir", "Files/Mkdir" [Path(path), retry_with_key];
    Rename => Changed: "rename", Post "/api/v2/rename", "Files/Rename" [Paths(from, to), retry_with_key];
    Copy => Changed: "copy", Post "/api/v2/copy", "Files/Copy" [Paths(from, to), retry_with_key];
    MakeSymlink => Changed: "symlink", Post "/api/v2/symlink", "Files/Symlink" [Path(path), retry_with_key];
    MakeHardLink => Changed:
        "hard_link", Post "/api/v2/hard-link", "Files/HardLink" [Paths(existing, path), retry_with_key];
    EditFile => Edited: "edit", Post "/api/v2/edit", "Files/Edit" [Path(path), retry_with_key];
    Batch => BatchChanged: "batch", Post "/api/v2/batch", "Files/Batch" [Paths(steps), retry_with_key];
    Append => Changed: "append", Post "", "Files/Append" [Path(path), retry_with_key];
    WriteBasedOn => MergedWrite: "write_based_on", Post "", "Files/WriteBasedOn" [Path(path), retry_with_key];
    Remove => Changed: "remove", Post "", "Files/Remove" [Path(path), retry_with_key];
    ChangeAttributes => Changed: "set_attributes", Post "", "Files/SetAttributes" [Path(path), retry_with_key];
}

/// What a change answers.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Changed {
    /// The commit; a read with `at=>=revision` sees it on any node.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The attributes after it; none after a removal.
    pub stat: Option<Stat>,
    /// For people to read: who can newly read files after a move, a copy, a fork or a hard link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What became of a write that is based on an earlier content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct MergedWrite {
    /// The commit.
    #[serde(flatten)]
    pub changed: Changed,
    /// The file holds lines that others have written since, too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub merged: bool,
}

impl MergedWrite {
    /// What a write did.
    #[must_use]
    pub const fn new(changed: Changed, merged: bool) -> Self {
        Self { changed, merged }
    }
}

/// What must hold of the target for a write to happen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
    /// Nothing: create or replace.
    #[default]
    None,
    /// The file exists with this etag.
    Etag(String),
    /// The file exists.
    Exists,
    /// There is no such file.
    Absent,
}

/// How content is written.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// What must hold.
    pub precondition: Precondition,
    /// When it is acknowledged.
    pub durability: Durability,
    /// Make missing parent directories.
    pub parents: bool,
    /// Permission bits of a file this creates; `0o644` if not given.
    pub mode: Option<u32>,
    /// Custom metadata to set in the same commit.
    pub metadata: Vec<(String, Bytes)>,
    /// Where outside of the zone the content comes from, such as `file:///home/me/notes.txt`, for
    /// the file's lineage; up to 4096 bytes.
    pub source: Option<String>,
}

/// How directories are made.
#[derive(Clone, Copy, Debug, Default)]
pub struct MkdirOptions {
    /// Make missing parents too.
    pub parents: bool,
    /// An existing directory is no error.
    pub exist_ok: bool,
    /// Permission bits; `0o755` if not given.
    pub mode: Option<u32>,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// What a rename or copy does when the destination exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Replace {
    /// As POSIX: a file replaces a file, a directory an empty directory.
    #[default]
    Allow,
    /// It is an error.
    Refuse,
    /// The two change places; for rename only.
    Exchange,
}

/// How a rename or copy is done.
#[derive(Clone, Copy, Debug, Default)]
pub struct MoveOptions {
    /// What to do when the destination exists.
    pub replace: Replace,
    /// Make missing parents of the destination.
    pub parents: bool,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// One of several changes that apply in one commit or not at all. The durability in their
/// options has no effect: the batch has one.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Step")]
pub enum BatchStep {
    /// Creates a file or replaces its content.
    Write {
        /// Where.
        path: String,
        /// All of it.
        content: Bytes,
        /// How.
        options: WriteOptions,
    },
    /// Removes a file, a link, an empty directory or a tree.
    Remove {
        /// What.
        path: String,
        /// A directory with all below it.
        recursive: bool,
        /// The etag the file must have; a directory has none.
        if_match: Option<String>,
    },
    /// Renames a file or a tree.
    Rename {
        /// What.
        from: String,
        /// Its new path.
        to: String,
        /// How.
        options: MoveOptions,
    },
    /// Makes a directory.
    Mkdir {
        /// Where.
        path: String,
        /// How.
        options: MkdirOptions,
    },
    /// Copies a file or a tree.
    Copy {
        /// What.
        from: String,
        /// The copy's path.
        to: String,
        /// How.
        options: MoveOptions,
    },
}

/// What a batch answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BatchChanged {
    /// One for each step, in order; all have the same revision.
    pub changes: Vec<Changed>,
}

/// A passage to replace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// The passage to look for; not empty.
    pub old: String,
    /// What to put there.
    pub new: String,
    /// Prefer the match nearest to this line, from 1.
    pub hint_line: Option<u64>,
    /// Replace every occurrence; without, more than one is an error.
    #[serde(default)]
    pub all: bool,
}

/// What edits did, or would do.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Edited {
    /// Whether every edit found its passage. If not, the file is unchanged.
    pub applied: bool,
    /// What changed or would change, as a unified diff.
    pub diff: String,
    /// Where each edit found its passage.
    pub matches: Vec<EditMatch>,
    /// The file's attributes afterwards.
    pub stat: Stat,
    /// The commit; none if nothing was changed.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// Why the edits were not applied, and what to do about it.
    pub problem: Option<String>,
}

/// Where an edit found its passage.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct EditMatch {
    /// Which edit, from 0.
    pub edit_index: u32,
    /// How it was found: `exact`, `whitespace`, `fuzzy`; `none` if it was not.
    pub strategy: String,
    /// Of the passage asked for and the one found, 0 to 1. If none was found, of the closest one,
    /// which the next fields tell.
    pub similarity: f64,
    /// First line of the passage, from 1; 0 where there is none.
    pub line_start: u64,
    /// Last line of the passage.
    pub line_end: u64,
    /// What stood there.
    pub original_text: String,
    /// Whether the edit took effect on the text.
    pub applied: bool,
    /// How many places match.
    pub match_count: u64,
    /// The first lines of some of them.
    pub lines: Vec<u64>,
    /// Why the edit was not applied, and what to do about it.
    pub problem: Option<String>,
    /// What was forgiven, or what was in the way; the first 20.
    pub differences: Vec<EditDifference>,
    /// The line where the new text stands already, if the old one was not found: the edit seems to
    /// have been applied before.
    pub already_at: Option<u64>,
}

/// Where a passage is not as it was quoted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EditDifference {
    /// The line in the file, from 1.
    pub line: u64,
    /// What the edit has there; empty for nothing.
    pub quoted: String,
    /// What the file has; empty for nothing.
    pub found: String,
}

/// Make a directory.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeDirectory {
    /// Where.
    pub path: String,
    /// Make missing parents too.
    #[serde(default)]
    pub parents: bool,
    /// An existing directory is no error.
    #[serde(default)]
    pub exist_ok: bool,
    /// Permission bits; `"0755"` unless given.
    #[serde_as(as = "Option<Octal>")]
    #[serde(default)]
    pub mode: Option<u32>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Rename a file or a whole tree, in one commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rename {
    /// What.
    pub from: String,
    /// Its new path.
    pub to: String,
    /// What to do when the destination exists.
    #[serde(default)]
    pub replace: Replace,
    /// Make missing parents of the destination.
    #[serde(default)]
    pub parents: bool,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Copy a file or a whole tree; content is shared, not copied.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Copy {
    /// What.
    pub from: String,
    /// The copy's path.
    pub to: String,
    /// What to do when the destination exists.
    #[serde(default)]
    pub replace: Replace,
    /// Make missing parents of the destination.
    #[serde(default)]
    pub parents: bool,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Make a symbolic link.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeSymlink {
    /// What the link says, resolved when it is followed.
    pub target: String,
    /// The link's own path.
    pub path: String,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Give a file one more name.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeHardLink {
    /// The file.
    pub existing: String,
    /// The new name.
    pub path: String,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Several changes in one commit, or none of them.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Batch {
    /// In this order.
    #[schemars(with = "Vec<Step>")]
    pub steps: Vec<BatchStep>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Replace passages of a text file.
///
/// All edits apply, or none.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EditFile {
    /// The file.
    pub path: String,
    /// Done in order, each on what the one before left.
    pub edits: Vec<Edit>,
    /// Refuse if the file has another etag by now.
    pub if_match: Option<String>,
    /// How similar a passage must be at least, 0 to 1; 0.85 unless given, 1 to forgive nothing
    /// but white space. However similar, a passage with another number, name or sign is never
    /// taken.
    pub fuzzy_threshold: Option<f64>,
    /// Change nothing, just answer what would happen.
    #[serde(default)]
    pub preview: bool,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Add bytes at the end of a file, creating it where it is missing.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Append {
    /// The file.
    pub path: String,
    /// What comes.
    pub content: Bytes,
    /// How.
    pub options: WriteOptions,
}

/// Replace a file's content by one that was made from an earlier content of it. What others have
/// written since is merged with it by lines, or the write is refused.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriteBasedOn {
    /// The file.
    pub path: String,
    /// All of it.
    pub content: Bytes,
    /// The etag of the content that this one was made from.
    pub based_on: String,
    /// How; without a precondition.
    pub options: WriteOptions,
}

/// Remove a file, a link, an empty directory or a tree.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Remove {
    /// What.
    pub path: String,
    /// A directory with all below it.
    pub recursive: bool,
    /// The etag the file must have; a directory has none.
    pub if_match: Option<String>,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// Change permission bits, owner, modification time or the size. What is `None` stays.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChangeAttributes {
    /// What.
    pub path: String,
    /// Permission bits.
    pub mode: Option<u32>,
    /// POSIX owner.
    pub uid: Option<u32>,
    /// POSIX group.
    pub gid: Option<u32>,
    /// Modification time.
    pub modified: Option<Timestamp>,
    /// Truncates, or extends with zeros.
    pub size: Option<u64>,
    /// When it is acknowledged.
    pub durability: Durability,
}

impl crate::policy::PathField for Vec<BatchStep> {
    fn within(&self, directory: &str) -> Option<&str> {
        self.iter().find_map(|step| match step {
            BatchStep::Write { path, .. }
            | BatchStep::Remove { path, .. }
            | BatchStep::Mkdir { path, .. } => path.within(directory),
            BatchStep::Rename { from, to, .. } | BatchStep::Copy { from, to, .. } => {
                from.within(directory).or(to.within(directory))
            }
        })
    }
}
