//! Requests that list the saves of a file, and the files that were deleted.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::Version;
use crate::files::FileKind;
use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "history":
    ListSaves => Vec<Save>: "saves", Get "/api/v2/saves", "Compare/ListSaves" [Path(path), replica; Crosses];
    ListDeleted => DeletionPage:
        "list_deleted", Get "/api/v2/deleted", "Compare/ListDeleted" [Path(path), replica; FansOut];
}

/// List the saves of a file, newest first.
///
/// A save is one change of the file's content, however many operations a program needed for it. The
/// list follows the file through renames, and through editors that replace it with a new file.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListSaves {
    /// The path of the file.
    pub path: String,
    /// The maximum number of saves: 100 by default, and at most 10,000.
    pub limit: Option<u32>,
    /// Only list the saves before the one with this revision.
    pub before: Option<u64>,
}

/// One save of a file. To get its content, read `path` at `revision`.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Save {
    /// The number of this content among the file's versions. Absent if a later save began a new list
    /// of versions.
    pub version: Option<u64>,
    /// The hash of the content.
    pub etag: String,
    /// The size of the content, in bytes.
    pub size: u64,
    /// The revision of the commit that completed the content.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// When the file was saved.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The principal that saved the file, as `kind:id`.
    pub author: String,
    /// Whether this is the current content.
    pub current: bool,
    /// The path of the file at `revision`, if it is still known and the caller may see it.
    pub path: Option<String>,
    /// The program that saved the file, if it is known.
    pub program: Option<String>,
    /// The principal that merged the author's work from a fork, if that was somebody else.
    pub merged_by: Option<String>,
}

/// For a node or peer that is too old to list saves, each version counts as one.
impl From<Version> for Save {
    fn from(version: Version) -> Self {
        crate::convert!(Self {
            version: Some(version.version),
            path: None,
            program: None,
            merged_by: None,
            ..version.{etag, size, revision, created, author, current}
        })
    }
}

/// List what was deleted at or below a path and is still missing, newest first.
///
/// A directory that was deleted with its contents is one entry. Temporary files, and files that an editor
/// replaced, are left out. The list covers the zone that the path leads to, and its subzones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDeleted {
    /// The path, which need not exist any more.
    pub path: String,
    /// The maximum number of entries: 100 by default, and at most 10,000.
    pub limit: Option<u32>,
    /// The `next` cursor of the previous page.
    pub cursor: Option<String>,
}

/// One page of deleted files and directories. It may be empty although more pages follow.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DeletionPage {
    /// The deletions, newest first.
    pub deletions: Vec<Deletion>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// A deleted file or directory. To bring it back, restore `path` at `before` with `only_deleted`.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Deletion {
    /// The path that it had.
    pub path: String,
    /// The file type.
    pub kind: FileKind,
    /// The revision of the commit that deleted it.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The last revision at which it was complete.
    #[serde_as(as = "Number")]
    pub before: Revision,
    /// When it was deleted.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The principal that deleted it, as `kind:id`.
    pub actor: String,
    /// The session of the deletion.
    pub session: Option<String>,
}
