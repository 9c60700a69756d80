//! Requests that compare files and directory trees, and that trace the lineage of a file's content.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay, serde_as, skip_serializing_none};

use crate::files::{At, Stat};
use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "history":
    DiffFiles => FileDiff: "diff", Get "/api/v2/diff", "Files/Diff"
        [Paths(path, to_path), replica; Crosses by crate::crossing::Parts::of_diff];
    DiffTrees => TreeDiffPage:
        "diff_tree", Get "/api/v2/diff/tree", "Compare/DiffTree"
        [Paths(path, to_path), replica; FansOut, at(from)];
    TraceLineage => LineagePage: "lineage", Get "/api/v2/lineage", "Compare/Lineage"
        [Path(path), replica; FansOut, at(at)];
}

/// One side of a diff: a version such as `v3`, or any value that the `at` parameter of a read
/// accepts.
#[derive(Clone, Debug, PartialEq, Eq, SerializeDisplay, DeserializeFromStr)]
pub enum VersionAt {
    /// A version of the file.
    Version(u64),
    /// The file as it was at a point in time.
    At(At),
}

impl Default for VersionAt {
    /// Returns the latest content.
    fn default() -> Self {
        Self::At(At::latest())
    }
}

impl FromStr for VersionAt {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.strip_prefix('v') {
            Some(digits) => digits.parse().map(Self::Version).map_err(|_| {
                Error::invalid("invalid version; expected v followed by a number, such as v3")
                    .with("version", text.escape_debug())
            }),
            None => Ok(Self::At(text.into())),
        }
    }
}

impl fmt::Display for VersionAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(version) => write!(f, "v{version}"),
            Self::At(at) => at.fmt(f),
        }
    }
}

/// The output format of a diff.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DiffMode {
    /// A unified diff, as printed by `diff -u`.
    #[default]
    Unified,
    /// A word diff, as printed by `git diff --word-diff=porcelain`.
    Words,
    /// Sizes and counts only.
    Summary,
}

impl DiffMode {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unified => "unified",
            Self::Words => "words",
            Self::Summary => "summary",
        }
    }
}

impl FromStr for DiffMode {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let all = [Self::Unified, Self::Words, Self::Summary];
        let found = all.into_iter().find(|mode| mode.as_str() == text);
        found.ok_or_else(|| {
            Error::invalid("invalid diff mode; expected unified, words or summary")
                .with("mode", text.escape_debug())
        })
    }
}

/// The difference between two file contents.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FileDiff {
    /// The diff in the requested format. Empty if the contents are equal or only a summary was
    /// requested. For binary files, one line that states that they differ.
    #[serde(rename = "diff")]
    pub text: String,
    /// Whether the contents differ.
    pub differs: bool,
    /// The number of lines added.
    pub added: u64,
    /// The number of lines removed.
    pub removed: u64,
    /// The attributes of the old file. Absent if it did not exist.
    pub old: Option<Stat>,
    /// The attributes of the new file. Absent if it does not exist.
    pub new: Option<Stat>,
    /// The byte-level comparison, for contents that are not UTF-8 text or are too large to compare
    /// as text.
    pub binary: Option<BinaryDiff>,
    /// What to show a person in place of `diff`. Present for documents, notebooks, text that is not
    /// UTF-8, and contents that are too large to compare.
    pub readable: Option<ReadableDiff>,
}

/// A comparison of text that was extracted or decoded from two contents. It cannot be applied as a
/// patch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ReadableDiff {
    /// The hunks in the requested format, without the names of the files. It can be empty although
    /// the contents differ.
    #[serde(rename = "diff")]
    pub text: String,
    /// The number of lines added.
    pub added: u64,
    /// The number of lines removed.
    pub removed: u64,
    /// Sentences that say what was compared, and which changes are not shown. Always show them.
    pub notes: Vec<String>,
}

/// A byte-level comparison of two contents that are not compared as text.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BinaryDiff {
    /// The number of identical bytes at the start. Absent if they were not counted.
    pub common_prefix: Option<u64>,
    /// The number of identical bytes at the end, not counting the common prefix.
    pub common_suffix: Option<u64>,
}

/// One page of the differences between two trees.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TreeDiffPage {
    /// The revision of the old tree.
    #[serde_as(as = "Number")]
    pub from: Revision,
    /// The revision of the new tree.
    #[serde_as(as = "Number")]
    pub to: Revision,
    /// The changes, ordered by path as in a recursive listing.
    pub changes: Vec<TreeChange>,
    /// The total number of changes on all pages.
    pub total: u64,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// One difference between two trees.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TreeChange {
    /// The kind of change.
    pub kind: TreeChangeKind,
    /// The path in the new tree, or in the old tree for a removal.
    pub path: String,
    /// The path in the old tree, if it was different.
    pub old_path: Option<String>,
    /// The attributes in the old tree.
    pub old: Option<Stat>,
    /// The attributes in the new tree.
    pub new: Option<Stat>,
    /// Whether the content differs.
    pub content: bool,
    /// Whether the mode, or the POSIX owner or group, differs.
    pub attributes: bool,
    /// Whether custom metadata or tags differ.
    pub metadata: bool,
    /// For an added or removed directory, the number of entries below it that are not listed
    /// separately.
    pub below: u64,
}

/// The kind of a difference between two trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum TreeChangeKind {
    /// The entry exists only in the old tree.
    Removed,
    /// The entry exists only in the new tree.
    Added,
    /// The entry has the same path in both trees but differs. Timestamps are not compared.
    Modified,
    /// The entry was renamed or moved. It may also have been modified.
    Renamed,
}

impl TreeChangeKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Removed, Self::Added, Self::Modified, Self::Renamed];

    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Added => "added",
            Self::Modified => "modified",
            Self::Renamed => "renamed",
        }
    }
}

/// The direction in which to trace a file's lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum LineageDirection {
    /// Towards the sources that the file was derived from.
    Ancestors,
    /// Towards the files that were derived from it.
    Descendants,
}

impl LineageDirection {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ancestors => "ancestors",
            Self::Descendants => "descendants",
        }
    }
}

/// One page of a file's lineage: its sources, and the files derived from it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineagePage {
    /// The file whose lineage was requested.
    pub file: LineageFile,
    /// The derivations. Each entry precedes the entries that are reached through it.
    pub entries: Vec<LineageEntry>,
    /// The number of derivations on this page that the caller may not see. The lineage is not
    /// followed beyond them.
    pub hidden: u64,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// A version of a file, in a lineage.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineageFile {
    /// The inode number of the file.
    pub ino: u64,
    /// The version of the file.
    pub version: u64,
    /// A path that the file had at that time, if the caller may see it.
    pub path: Option<String>,
    /// A current path of the file, if it has one that the caller may see.
    pub path_now: Option<String>,
}

/// A record that one file content was derived from another.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineageEntry {
    /// Whether the entry leads to an ancestor or to a descendant.
    pub direction: LineageDirection,
    /// The number of steps from the requested file, starting at 1.
    pub depth: u32,
    /// The kind of derivation: `copy`, `edit`, `rollback`, `restore`, `merge`, `import`, `fork` or
    /// `undo`.
    pub kind: String,
    /// The source of the content.
    #[serde(flatten)]
    pub source: LineageSource,
    /// The file that was derived from the source.
    pub file: LineageFile,
    /// The revision of the commit that created the derived content.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The time of that commit.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The principal that made the commit, as `kind:id`.
    pub actor: String,
}

/// The source that a file's content was derived from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub enum LineageSource {
    /// A file of the zone.
    #[serde(rename = "source")]
    File(LineageFile),
    /// A source outside the zone, as named by the client that imported the content.
    #[serde(rename = "external")]
    External(String),
}

/// Compare two versions of a file, or two files.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffFiles {
    /// The path of the file.
    pub path: String,
    /// The old side: a version such as `v3`, a revision, a time or a snapshot name.
    #[schemars(with = "String")]
    pub from: VersionAt,
    /// The new side, in the same format as `from`. Defaults to the latest content.
    #[schemars(with = "Option<String>")]
    #[serde(default)]
    pub to: VersionAt,
    /// The path of the new side, if it differs from `path`.
    pub to_path: Option<String>,
    /// The output format: `unified` (the default), `words` (as `git diff --word-diff=porcelain`) or
    /// `summary`.
    #[serde(default)]
    pub mode: DiffMode,
}

/// Compare a directory at two points in time, or two directories.
///
/// The time taken is proportional to the number of changes. A moved directory counts as one change.
/// So does an added or removed directory, unless `expand` is set. If the path is a file, only that
/// file is compared. A comparison of one directory at two times or snapshots includes its subzones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffTrees {
    /// The path of the directory or file.
    pub path: String,
    /// The old side: a revision, a time or a snapshot name.
    pub from: At,
    /// The new side, in the same format as `from`. Defaults to the latest state.
    #[serde(default)]
    pub to: At,
    /// The path of the new side, if it differs from `path`.
    pub to_path: Option<String>,
    /// Also list everything below an added or removed directory.
    #[serde(default)]
    pub expand: bool,
    /// The maximum number of changes to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Later pages compare the same revisions as the first.
    pub cursor: Option<String>,
}

/// Trace the sources of a file, and the files derived from it.
///
/// The trace follows copies, edits, rollbacks, restores, merges and imports, even where files were
/// renamed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TraceLineage {
    /// The path of the file.
    pub path: String,
    /// Omit derivations after this revision, time or snapshot.
    #[serde(default)]
    pub at: At,
    /// The direction to trace: `both` (the default), `ancestors` or `descendants`.
    pub direction: Option<String>,
    /// The maximum number of steps from the file. Defaults to 16; at most 64.
    pub depth: Option<usize>,
    /// The maximum number of entries to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}
