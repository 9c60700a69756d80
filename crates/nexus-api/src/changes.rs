//! Requests that change files and directories, with their options, preconditions and results.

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
    MakeDirectory => Changed: "mkdir", Post "/api/v2/mkdir", "Files/Mkdir"
        [Path(path), retry_with_key; Crosses, durability(durability)];
    Rename => Changed: "rename", Post "/api/v2/rename", "Files/Rename"
        [Paths(from, to), retry_with_key; Crosses as entries, durability(durability)];
    Copy => Changed: "copy", Post "/api/v2/copy", "Files/Copy"
        [Paths(from, to), retry_with_key; FansOut, durability(durability)];
    MakeSymlink => Changed: "symlink", Post "/api/v2/symlink", "Files/Symlink"
        [Path(path), retry_with_key; Crosses as entries, durability(durability)];
    MakeHardLink => Changed:
        "hard_link", Post "/api/v2/hard-link", "Files/HardLink"
        [Paths(existing, path), retry_with_key; Crosses as entries, durability(durability)];
    EditFile => Edited: "edit", Post "/api/v2/edit", "Files/Edit"
        [Path(path), retry_with_key; Crosses, durability(durability)];
    Batch => BatchChanged: "batch", Post "/api/v2/batch", "Files/Batch"
        [Paths(steps), retry_with_key; Crosses as steps, durability(durability)];
    Append => Changed: "append", Post "", "Files/Append"
        [Path(path), retry_with_key; Crosses, durability(options.durability)];
    WriteBasedOn => MergedWrite: "write_based_on", Post "", "Files/WriteBasedOn"
        [Path(path), retry_with_key; Crosses, durability(options.durability)];
    Remove => Changed: "remove", Post "", "Files/Remove"
        [Path(path), retry_with_key; Crosses as entries, durability(durability)];
    ChangeAttributes => Changed: "set_attributes", Post "", "Files/SetAttributes"
        [Path(path), retry_with_key; Crosses, durability(durability)];
}

/// The result of a change.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Changed {
    /// The revision of the commit. A read with `at` set to `>=revision` sees the change on any
    /// node.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The attributes of the file after the change. Absent after a removal.
    pub stat: Option<Stat>,
    /// Human-readable warnings that list who gained read access through a move, copy, fork or hard
    /// link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// How far the change had been replicated when it was acknowledged. Absent in a strong zone, where
    /// a majority of the copies has every acknowledged change.
    pub replication: Option<crate::sites::ReplicationLevel>,
}

/// The result of a write that is based on an earlier version of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct MergedWrite {
    /// The result of the commit.
    #[serde(flatten)]
    pub changed: Changed,
    /// Whether the content was merged with lines that others wrote after the base version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub merged: bool,
}

impl MergedWrite {
    /// Creates the result of a write.
    #[must_use]
    pub const fn new(changed: Changed, merged: bool) -> Self {
        Self { changed, merged }
    }
}

/// A condition that the target file must meet for a write to be applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
    /// There is no condition: the file is created or replaced.
    #[default]
    None,
    /// The file must exist and have this etag.
    Etag(String),
    /// The file must exist.
    Exists,
    /// The file must not exist.
    Absent,
}

/// Options for writing a file.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// The condition that the target file must meet.
    pub precondition: Precondition,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
    /// Create missing parent directories.
    pub parents: bool,
    /// The permission bits of the file, if the write creates it. Defaults to `0o644`.
    pub mode: Option<u32>,
    /// Custom metadata to set in the same commit.
    pub metadata: Vec<(String, Bytes)>,
    /// The external origin of the content, such as `file:///home/me/notes.txt`, to record in the
    /// file's lineage. At most 4,096 bytes.
    pub source: Option<String>,
}

/// Options for creating a directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct MkdirOptions {
    /// Create missing parent directories.
    pub parents: bool,
    /// Succeed if the directory already exists.
    pub exist_ok: bool,
    /// The permission bits. Defaults to `0o755`.
    pub mode: Option<u32>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}

/// What a rename or copy does when the destination exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Replace {
    /// Replace the destination as POSIX does: a file replaces a file, and a directory replaces an
    /// empty directory.
    #[default]
    Allow,
    /// Fail with an error.
    Refuse,
    /// Swap the source and the destination. Only a rename supports this.
    Exchange,
}

/// Options for a rename or a copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct MoveOptions {
    /// What to do when the destination exists.
    pub replace: Replace,
    /// Create missing parent directories of the destination.
    pub parents: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}

/// One step of a [`Batch`]. The durability in a step's options is ignored, because the durability
/// of the batch applies to all steps.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Step")]
pub enum BatchStep {
    /// Creates a file or replaces its content.
    Write {
        /// The path of the file.
        path: String,
        /// The complete new content.
        content: Bytes,
        /// The options for the write.
        options: WriteOptions,
    },
    /// Removes a file, a link, an empty directory or a tree.
    Remove {
        /// The path to remove.
        path: String,
        /// Remove a directory together with everything in it.
        recursive: bool,
        /// The etag that the file must have. Directories have no etag.
        if_match: Option<String>,
    },
    /// Renames a file or a tree.
    Rename {
        /// The path to rename.
        from: String,
        /// The new path.
        to: String,
        /// The options for the rename.
        options: MoveOptions,
    },
    /// Creates a directory.
    Mkdir {
        /// The path of the new directory.
        path: String,
        /// The options for creating the directory.
        options: MkdirOptions,
    },
    /// Copies a file or a tree.
    Copy {
        /// The path to copy.
        from: String,
        /// The path of the copy.
        to: String,
        /// The options for the copy.
        options: MoveOptions,
    },
}

/// The result of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BatchChanged {
    /// The result of each step, in order. All results in one zone have the same revision.
    pub changes: Vec<Changed>,
}

/// A replacement of one passage of text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// The text to find. It must not be empty.
    pub old: String,
    /// The replacement text.
    pub new: String,
    /// Prefer the match nearest to this line. Lines are numbered from 1.
    pub hint_line: Option<u64>,
    /// Replace every occurrence. Otherwise, more than one occurrence is an error.
    #[serde(default)]
    pub all: bool,
}

/// The result of editing a file, or of a preview.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Edited {
    /// Whether every edit found its text. If not, the file is unchanged.
    pub applied: bool,
    /// The changes, as a unified diff.
    pub diff: String,
    /// Where each edit matched.
    pub matches: Vec<EditMatch>,
    /// The attributes of the file after the edits.
    pub stat: Stat,
    /// The revision of the commit. Absent if nothing was changed.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// Why the edits were not applied, and what to do about it.
    pub problem: Option<String>,
    /// Human-readable warnings about new characters that are written in a guessed code page.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// How far the change had been replicated when it was acknowledged. Absent in a strong zone, where
    /// a majority of the copies has every acknowledged change.
    pub replication: Option<crate::sites::ReplicationLevel>,
}

/// Where and how one edit matched the file.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct EditMatch {
    /// The index of the edit in the request, starting at 0.
    pub edit_index: u32,
    /// How the text was matched: `exact`, `whitespace` or `fuzzy`, or `none` if it was not found.
    pub strategy: String,
    /// The similarity between the requested and the matched text, from 0 to 1. If nothing matched,
    /// this field and the following ones describe the closest candidate.
    pub similarity: f64,
    /// The first line of the match, starting at 1, or 0 if there is no match.
    pub line_start: u64,
    /// The last line of the match.
    pub line_end: u64,
    /// The matched text, as it was before the edit.
    pub original_text: String,
    /// Whether the edit was applied to the text.
    pub applied: bool,
    /// The number of places that match.
    pub match_count: u64,
    /// The starting lines of some of those places.
    pub lines: Vec<u64>,
    /// Why the edit was not applied, and what to do about it.
    pub problem: Option<String>,
    /// The first 20 differences between the requested text and the file, which were either
    /// tolerated or prevented the match.
    pub differences: Vec<EditDifference>,
    /// The line at which the new text already appears, if the old text was not found. The edit was
    /// then probably applied earlier.
    pub already_at: Option<u64>,
}

/// A difference between the text that an edit quotes and the text in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EditDifference {
    /// The line in the file, starting at 1.
    pub line: u64,
    /// The text that the edit has at this point. It may be empty.
    pub quoted: String,
    /// The text that the file has at this point. It may be empty.
    pub found: String,
}

/// Create a directory.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeDirectory {
    /// The path of the new directory.
    pub path: String,
    /// Create missing parent directories.
    #[serde(default)]
    pub parents: bool,
    /// Succeed if the directory already exists.
    #[serde(default)]
    pub exist_ok: bool,
    /// The permission bits. Defaults to `"0755"`.
    #[serde_as(as = "Option<Octal>")]
    #[serde(default)]
    pub mode: Option<u32>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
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
    /// The path to rename.
    pub from: String,
    /// The new path.
    pub to: String,
    /// Fail unless the source still has this etag.
    pub if_match: Option<String>,
    /// What to do when the destination exists.
    #[serde(default)]
    pub replace: Replace,
    /// Create missing parent directories of the destination.
    #[serde(default)]
    pub parents: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Copy a file or a whole tree. The copy shares its stored content with the original.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Copy {
    /// The path to copy.
    pub from: String,
    /// The path of the copy.
    pub to: String,
    /// Fail unless the source still has this etag.
    pub if_match: Option<String>,
    /// What to do when the destination exists.
    #[serde(default)]
    pub replace: Replace,
    /// Create missing parent directories of the destination.
    #[serde(default)]
    pub parents: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Create a symbolic link.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeSymlink {
    /// The path that the link points to. It is resolved when the link is followed.
    pub target: String,
    /// The path of the new link.
    pub path: String,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Create a hard link to a file.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeHardLink {
    /// The path of the existing file.
    pub existing: String,
    /// The path of the new link.
    pub path: String,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Apply several changes in one commit. If one fails, none is applied.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Batch {
    /// The changes, in the order in which they are applied.
    #[schemars(with = "Vec<Step>")]
    pub steps: Vec<BatchStep>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Replace passages of a text file.
///
/// Either all edits are applied or none is.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EditFile {
    /// The path of the file.
    pub path: String,
    /// The edits. They are applied in order, each to the result of the previous one.
    pub edits: Vec<Edit>,
    /// Fail unless the file still has this etag.
    pub if_match: Option<String>,
    /// The minimum similarity for a fuzzy match, from 0 to 1. Defaults to 0.85; 1 tolerates only
    /// differences in white space. Text that differs in a number, name or symbol never matches.
    pub fuzzy_threshold: Option<f64>,
    /// Report what would happen without changing anything.
    #[serde(default)]
    pub preview: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Append bytes to a file, and create the file if it does not exist.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Append {
    /// The path of the file.
    pub path: String,
    /// The bytes to append.
    pub content: Bytes,
    /// The options for the write.
    pub options: WriteOptions,
}

/// Write content that is based on an earlier version of the file. Changes that others made since
/// then are merged line by line, and the write fails if they cannot be merged.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriteBasedOn {
    /// The path of the file.
    pub path: String,
    /// The complete new content.
    pub content: Bytes,
    /// The etag of the version that the new content is based on.
    pub based_on: String,
    /// The options for the write. Any precondition is ignored.
    pub options: WriteOptions,
}

/// Remove a file, a link, an empty directory or a tree.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Remove {
    /// The path to remove.
    pub path: String,
    /// Remove a directory together with everything in it.
    pub recursive: bool,
    /// The etag that the file must have. Directories have no etag.
    pub if_match: Option<String>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}

/// Change the permission bits, owner, modification time or size of a file. Fields that are `None`
/// are left unchanged.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChangeAttributes {
    /// The path of the file or directory.
    pub path: String,
    /// The new permission bits.
    pub mode: Option<u32>,
    /// The new POSIX user id.
    pub uid: Option<u32>,
    /// The new POSIX group id.
    pub gid: Option<u32>,
    /// The new modification time.
    pub modified: Option<Timestamp>,
    /// The new size. The file is truncated, or extended with zeros.
    pub size: Option<u64>,
    /// With `size`, the change is made only if the file has this etag.
    pub if_match: Option<String>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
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
