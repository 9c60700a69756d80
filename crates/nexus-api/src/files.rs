//! Files, directories and their attributes.

use std::fmt;

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Octal, Rfc3339};
use crate::operation::operations;

operations! { "read":
    StatPath => Stat: "stat", Get "/api/v2/stat", "Files/Stat" [Path(path) at(at), replica];
    ListDirectory => EntryPage: "list", Get "/api/v2/list", "Files/List" [Path(path) at(at), replica];
    MeasureUsage => Usage: "usage", Get "/api/v2/usage", "Files/Usage" [Below(path) at(at), replica];
    FindDuplicates => Vec<Duplicates>: "duplicates", Get "/api/v2/duplicates", "Files/Duplicates" [Below(path)];
}

/// Which state of the zone a read sees. Made from a text as a person would write it:
/// `latest`, a revision (`42` or `r42`), `>=42`, a time (`2026-01-31T12:00:00Z`), or how long
/// ago (`2h`); the node checks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct At(String);

impl At {
    /// Everything acknowledged before the call.
    #[must_use]
    pub fn latest() -> Self {
        Self::default()
    }

    /// Exactly as of this revision.
    #[must_use]
    pub fn revision(revision: Revision) -> Self {
        Self(revision.to_string())
    }

    /// At least this revision: reads your own writes on any node.
    #[must_use]
    pub fn at_least(revision: Revision) -> Self {
        Self(format!(">={revision}"))
    }

    /// Whether this is the latest state.
    #[must_use]
    pub fn is_latest(&self) -> bool {
        matches!(self.as_str(), "" | "latest")
    }

    /// As it was written; empty for the latest state.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for At {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<String> for At {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "latest" } else { &self.0 })
    }
}

/// What an inode is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
}

impl FileKind {
    /// The name as people read it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Directory => "directory",
            Self::Symlink => "symlink",
        }
    }
}

/// The attributes of a file, directory or link.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Stat {
    /// Its number: the same for as long as it exists, whatever it is called.
    pub ino: u64,
    /// What it is.
    pub kind: FileKind,
    /// Bytes of content; of a link, of its target; 0 for a directory.
    pub size: u64,
    /// Hash of the content; none for directories.
    pub etag: Option<String>,
    /// Counts the contents this file has had, from 1; 0 for directories.
    pub version: u64,
    /// The commit that last changed the inode.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Permission bits, `0o7777` at most; as octal digits in JSON.
    #[serde_as(as = "Octal")]
    pub mode: u32,
    /// POSIX owner.
    pub uid: u32,
    /// POSIX group.
    pub gid: u32,
    /// The principal that created it, as `kind:id`.
    pub owner: String,
    /// How many names it has.
    pub links: u32,
    /// When it was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When its content, or a directory's entries, last changed.
    #[serde_as(as = "Rfc3339")]
    pub modified: Timestamp,
    /// When its attributes last changed.
    #[serde_as(as = "Rfc3339")]
    pub changed: Timestamp,
    /// The access time that was last set; reading does not change it.
    #[serde_as(as = "Rfc3339")]
    pub accessed: Timestamp,
    /// Where a symbolic link points.
    pub target: Option<String>,
    /// Only a mounted store has the content, and the etag is no hash of it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
}

impl Stat {
    /// Whether this is a directory.
    #[must_use]
    pub fn is_dir(&self) -> bool {
        self.kind == FileKind::Directory
    }
}

/// A name in a listing.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DirEntry {
    /// The absolute path.
    pub path: String,
    /// The inode it names.
    pub ino: u64,
    /// What that is.
    pub kind: FileKind,
    /// Its attributes, if details were asked for.
    pub stat: Option<Stat>,
}

impl DirEntry {
    /// The last component of the path.
    #[must_use]
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// A page of entries.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EntryPage {
    /// By name in byte order, depth first.
    pub entries: Vec<DirEntry>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// What a subtree holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Usage {
    /// Regular files, each hard link once per name.
    pub files: u64,
    /// Directories, the top one included.
    pub directories: u64,
    /// Symbolic links.
    pub symlinks: u64,
    /// Sum of the sizes of the files.
    pub bytes: u64,
    /// All of these, each once however many names it has.
    pub inodes: u64,
    /// How many contents the files have had, today's included.
    pub versions: u64,
}

/// Files with the same content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Duplicates {
    /// Hash of the content.
    pub etag: String,
    /// Bytes of each.
    pub size: u64,
    /// Where it is.
    pub paths: Vec<String>,
}

/// The attributes of what a path names.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StatPath {
    /// What to look at.
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
    /// The attributes of a symbolic link itself, not of what it points to.
    #[serde(default)]
    pub no_follow: bool,
}

/// One page of a directory, or of all below it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDirectory {
    /// The directory.
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
    /// All below, parents before children.
    #[serde(default)]
    pub recursive: bool,
    /// With attributes.
    #[serde(default)]
    pub details: bool,
    /// Most entries; 1,000 unless given, at most 10,000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// What a subtree holds; `/` is the whole zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MeasureUsage {
    /// The top of it.
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
}

/// Files with equal content, in sets.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindDuplicates {
    /// Where to look.
    pub path: String,
    /// Leave out smaller files.
    #[serde(default)]
    pub min_bytes: u64,
    /// Most sets; 1,000 unless given.
    pub limit: Option<usize>,
}
