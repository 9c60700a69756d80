//! How files and trees differ, and where contents come from.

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
    DiffFiles => FileDiff: "diff", Get "/api/v2/diff", "Files/Diff" [Paths(path, to_path), replica];
    DiffTrees => TreeDiffPage:
        "diff_tree", Get "/api/v2/diff/tree", "Compare/DiffTree" [Paths(path, to_path), replica];
    TraceLineage => LineagePage: "lineage", Get "/api/v2/lineage", "Compare/Lineage" [Path(path), replica];
}

/// One side of a diff: `v3`, or what `at` of a read takes.
#[derive(Clone, Debug, PartialEq, Eq, SerializeDisplay, DeserializeFromStr)]
pub enum VersionAt {
    /// A version of the file.
    Version(u64),
    /// What the file was at a point.
    At(At),
}

impl Default for VersionAt {
    /// The newest content.
    fn default() -> Self {
        Self::At(At::latest())
    }
}

impl FromStr for VersionAt {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.strip_prefix('v') {
            Some(digits) => digits.parse().map(Self::Version).map_err(|_| {
                Error::invalid("a version is written v and its number, like v3")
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

/// How a difference is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DiffMode {
    /// As `diff -u` prints it.
    #[default]
    Unified,
    /// By words, as `git diff --word-diff=porcelain` prints it.
    Words,
    /// Sizes and counts only.
    Summary,
}

impl DiffMode {
    /// The name as doors print it.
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
            Error::invalid("a difference is told as unified, words or summary")
                .with("mode", text.escape_debug())
        })
    }
}

/// How two contents differ.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FileDiff {
    /// The difference as asked for; empty if there is none, or if only a summary was. Of what is
    /// not text, one line that says that it differs.
    #[serde(rename = "diff")]
    pub text: String,
    /// Whether they differ.
    pub differs: bool,
    /// Lines that only the new text has.
    pub added: u64,
    /// Lines that only the old text has.
    pub removed: u64,
    /// The old file; none if there was none.
    pub old: Option<Stat>,
    /// The new one; none if there is none.
    pub new: Option<Stat>,
    /// Of contents that are not UTF-8 text, or too large to be compared as such.
    pub binary: Option<BinaryDiff>,
}

/// Where two contents differ that are not compared as text.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BinaryDiff {
    /// Bytes at the beginning that are the same, if they were counted.
    pub common_prefix: Option<u64>,
    /// Bytes after that that are the same at the end.
    pub common_suffix: Option<u64>,
}

/// One page of how trees differ.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TreeDiffPage {
    /// The revision of the old tree.
    #[serde_as(as = "Number")]
    pub from: Revision,
    /// The revision of the new one.
    #[serde_as(as = "Number")]
    pub to: Revision,
    /// By path in the order of a recursive listing.
    pub changes: Vec<TreeChange>,
    /// How many changes there are in all.
    pub total: u64,
    /// The cursor of the page after this one; none after the last.
    pub next: Option<String>,
}

/// One difference between two trees.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TreeChange {
    /// What happened.
    pub kind: TreeChangeKind,
    /// In the new tree; of a removal, in the old one.
    pub path: String,
    /// In the old tree, if it was elsewhere.
    pub old_path: Option<String>,
    /// What it was.
    pub old: Option<Stat>,
    /// What it is.
    pub new: Option<Stat>,
    /// Whether the content differs.
    pub content: bool,
    /// Whether the mode, or the POSIX owner or group, differs.
    pub attributes: bool,
    /// Whether custom metadata or tags differ.
    pub metadata: bool,
    /// Of a directory that came or went: how much came or went below it that is not listed.
    pub below: u64,
}

/// How something differs between two trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum TreeChangeKind {
    /// Only the old tree has it.
    Removed,
    /// Only the new tree has it.
    Added,
    /// Both have it, in the same place, and it differs. Times are not compared.
    Modified,
    /// It has another name or lies in another directory; it may differ too.
    Renamed,
}

impl TreeChangeKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Removed, Self::Added, Self::Modified, Self::Renamed];

    /// The name as doors print it.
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

/// Which way to go from a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum LineageDirection {
    /// To what it comes from.
    Ancestors,
    /// To what was made of it.
    Descendants,
}

impl LineageDirection {
    /// The name as doors print it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ancestors => "ancestors",
            Self::Descendants => "descendants",
        }
    }
}

/// One page of where a file comes from and what was made of it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineagePage {
    /// The file that was asked about.
    pub file: LineageFile,
    /// Each before those that lead on from it.
    pub entries: Vec<LineageEntry>,
    /// Steps on the way of this page that the caller may not see; nothing beyond them is told.
    pub hidden: u64,
    /// The cursor of the page after this one; none after the last.
    pub next: Option<String>,
}

/// A version of a file, in a lineage.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineageFile {
    /// Its inode.
    pub ino: u64,
    /// Its version.
    pub version: u64,
    /// A path that it had then, if the caller may see that.
    pub path: Option<String>,
    /// A path that it has now, if it has one and the caller may see that.
    pub path_now: Option<String>,
}

/// That one content came from another.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LineageEntry {
    /// Whether it leads to an ancestor or to a descendant.
    pub direction: LineageDirection,
    /// Steps away from the file that was asked about, from 1.
    pub depth: u32,
    /// `copy`, `edit`, `rollback`, `restore`, `merge`, `import`, `fork` or `undo`.
    pub kind: String,
    /// What it came from.
    #[serde(flatten)]
    pub source: LineageSource,
    /// What came from it.
    pub file: LineageFile,
    /// The commit that made it.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Who, as `kind:id`.
    pub actor: String,
}

/// What a content came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub enum LineageSource {
    /// A file of the zone.
    #[serde(rename = "source")]
    File(LineageFile),
    /// Something outside of it, as whoever brought it in named it.
    #[serde(rename = "external")]
    External(String),
}

/// What changed between two contents of a file, or between two files.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffFiles {
    /// The file.
    pub path: String,
    /// A version as `v3`, or what `at` of a read takes.
    #[schemars(with = "String")]
    pub from: VersionAt,
    /// The same; the newest content unless given.
    #[schemars(with = "Option<String>")]
    #[serde(default)]
    pub to: VersionAt,
    /// The path at `to`, if it is another.
    pub to_path: Option<String>,
    /// `unified` (default), `words` as `git diff --word-diff=porcelain` prints them, or `summary`.
    #[serde(default)]
    pub mode: DiffMode,
}

/// How a directory differs between two points, or from another directory.
///
/// Takes time in proportion to what changed. A directory that moved is one change, and so is one
/// that came or went, unless `expand` asks for all below it. A file is compared by itself.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffTrees {
    /// The directory, or file.
    pub path: String,
    /// What `at` of a read takes.
    pub from: At,
    /// The same; the present unless given.
    #[serde(default)]
    pub to: At,
    /// The path at `to`, if it is another.
    pub to_path: Option<String>,
    /// List everything below a directory that came or went, not just the directory.
    #[serde(default)]
    pub expand: bool,
    /// Most changes; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before; the points are those of the first page.
    pub cursor: Option<String>,
}

/// Where a file comes from and what was made of it.
///
/// Follows copies, edits, rollbacks, restores, merges and imports across all names of the files.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TraceLineage {
    /// The file.
    pub path: String,
    /// A point: later derivations are left out.
    #[serde(default)]
    pub at: At,
    /// `both` (default), `ancestors` or `descendants`.
    pub direction: Option<String>,
    /// Most steps away from the file; 16 unless given, at most 64.
    pub depth: Option<usize>,
    /// Most entries; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}
