//! What was: versions and the log.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Durability, Error, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::formats::CommaSeparator;
use serde_with::{SerializeDisplay, StringWithSeparator, serde_as, skip_serializing_none};

use crate::changes::Changed;
use crate::files::{At, FileKind};
use crate::json::{Acknowledged, Number, Rfc3339};
use crate::operation::{operations, streams};

operations! { "history":
    ListVersions => Vec<Version>: "versions", Get "/api/v2/versions", "Files/Versions" [Path(path), replica];
    Rollback => Changed: "rollback", Post "/api/v2/rollback", "Files/Rollback" [Path(path)];
    ReadLog => LogPage: "log", Get "/api/v2/log", "Files/Log" [Below(path_prefix), replica];
    GetRevision => CurrentRevision: "revision", Get "/api/v2/revision", "Files/Revision" [Zone, replica];
    Sync => CurrentRevision: "sync", Post "/api/v2/sync", "Files/Sync", with_query [Zone];
}

streams! { "history":
    ReadLog => Record: "log", Get "/api/v2/log", "" [Below(path_prefix), replica];
}

/// A past or present content of a file.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Version {
    /// Its number, from 1.
    pub version: u64,
    /// Hash of the content.
    pub etag: String,
    /// Bytes of content.
    pub size: u64,
    /// The commit that made it.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// Who, as `kind:id`.
    pub author: String,
    /// Whether it is today's.
    pub current: bool,
}

/// One page of the log.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LogPage {
    /// The commits, in the order asked for.
    pub records: Vec<Record>,
    /// The cursor of the page after this one; none after the last.
    pub next: Option<String>,
    /// The cursor of the page before this one; none before the first.
    pub previous: Option<String>,
}

/// One commit: who did what, when.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Record {
    /// Its revision.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Who, as `kind:id`.
    pub actor: String,
    /// For whom.
    pub on_behalf_of: Option<String>,
    /// The public id of the key it came with.
    pub key_id: Option<String>,
    /// The run it belongs to.
    pub session: Option<String>,
    /// The name of the program that asked, where it is known.
    pub program: Option<String>,
    /// The request it came with.
    pub request_id: Option<String>,
    /// What it was as a whole, where that is more than its changes: `undo`, `restore`, `merge`.
    pub operation: Option<String>,
    /// The revisions that such an operation is about.
    #[serde_as(as = "Vec<Number>")]
    pub about: Vec<Revision>,
    /// What it did.
    pub changes: Vec<Change>,
    /// What it did beside files, for the service that `operation` names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub service_rows: Vec<ServiceRow>,
}

/// Something of a service that a commit has changed: a key, for instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ServiceRow {
    /// What the service calls it.
    pub name: String,
    /// Whether it is gone, and not written.
    pub removed: bool,
}

/// One thing that a commit did.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Change {
    /// Its place in the commit, from 0.
    pub sequence: u32,
    /// What: `file_write`, `file_delete` and so on.
    #[schemars(with = "String")]
    pub kind: ChangeKind,
    /// Where.
    pub path: String,
    /// Of a rename or copy: where it came from.
    pub old_path: Option<String>,
    /// The inode.
    pub ino: u64,
    /// What the inode is.
    pub file_kind: FileKind,
    /// The file's version after it.
    pub version: u64,
    /// The content after it.
    pub etag: Option<String>,
    /// The size after it.
    pub size: u64,
    /// The inode of the directory that `path` is in.
    pub parent: u64,
    /// Of a move: the inode of the directory it comes from.
    pub old_parent: Option<u64>,
    /// The lease that somebody lost by it.
    pub lease: Option<EndedLease>,
    /// What it is about besides the path: the name of the snapshot, the name of the workspace if it
    /// has one, the pattern of the policy.
    pub subject: Option<String>,
}

/// A lease that was taken from its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EndedLease {
    /// The lease.
    pub token: u64,
    /// Who held it, as `kind:id`.
    pub holder: String,
}

macro_rules! change_kinds {
    ($($kind:ident = $name:literal: $doc:literal,)*) => {
        /// What a change did.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SerializeDisplay)]
        pub enum ChangeKind {
            $(#[doc = $doc] $kind,)*
            /// One that only a newer node knows.
            Unknown,
        }

        impl ChangeKind {
            /// Every kind that is known.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// The name as people and doors write it.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                    Self::Unknown => "unknown",
                }
            }
        }
    };
}

change_kinds! {
    FileWrite = "file_write": "A file's content was written.",
    FileDelete = "file_delete": "A file or link was removed.",
    FileRename = "file_rename": "A file or link was renamed.",
    DirCreate = "dir_create": "A directory was made.",
    DirDelete = "dir_delete": "A directory was removed, with all below it.",
    DirRename = "dir_rename": "A directory was renamed.",
    LinkCreate = "link_create": "A file got another name.",
    SymlinkCreate = "symlink_create": "A symbolic link was made.",
    MetadataChange = "metadata_change": "Custom metadata or tags changed.",
    AttributeChange = "attribute_change": "Permission bits, owner, times or size changed.",
    FileCopy = "file_copy": "A file or link was copied.",
    DirCopy = "dir_copy": "A directory was copied, with all below it.",
    LockForce = "lock_force": "Somebody's lease was ended by force.",
    LockExpire = "lock_expire": "A lease had expired and its lock was granted to another.",
    SnapshotCreate = "snapshot_create": "A snapshot of a directory was made.",
    SnapshotDelete = "snapshot_delete": "A snapshot of a directory was deleted.",
    SnapshotUpdate = "snapshot_update": "Something about a snapshot was changed.",
    WorkspaceRegister = "workspace_register": "A directory was registered as a workspace.",
    WorkspaceUnregister = "workspace_unregister": "The registration of a workspace was ended.",
    RetentionSet = "retention_set": "A policy of retention was set.",
    RetentionRemove = "retention_remove": "A policy of retention was removed.",
    DirRestore = "dir_restore": "A directory came back that had been removed, with all that it held.",
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ChangeKind {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut all = Self::ALL.iter().copied();
        all.find(|kind| kind.as_str() == text).ok_or_else(|| {
            Error::invalid(
                "there is no such kind of change; they are like file_write and dir_delete",
            )
            .with("kind", text.escape_debug())
        })
    }
}

/// A revision by itself.
#[serde_as]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CurrentRevision {
    /// The number of a commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

impl From<Revision> for CurrentRevision {
    fn from(revision: Revision) -> Self {
        Self { revision }
    }
}

/// The contents a file has had, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListVersions {
    /// The file.
    pub path: String,
    /// Most versions; 1,000 unless given.
    pub limit: Option<usize>,
    /// Only versions before this one: the last of the page before.
    pub before: Option<u64>,
}

/// Make an earlier content the newest version.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rollback {
    /// The file.
    pub path: String,
    /// The version whose content it gets.
    pub version: u64,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// The zone's commits, filtered.
///
/// A page of them; or to those who accept `application/x-ndjson` all of them, one a line.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadLog {
    /// Of this path or below it.
    pub path_prefix: Option<String>,
    /// By this principal, as `kind:id`.
    pub actor: Option<String>,
    /// For this principal, as `kind:id`.
    pub on_behalf_of: Option<String>,
    /// With the key of this public id.
    pub key_id: Option<String>,
    /// By this program.
    pub program: Option<String>,
    /// One or more of `file_write`, `file_delete` and so on, with commas between.
    #[serde(rename = "kind", default)]
    #[serde_as(as = "StringWithSeparator::<CommaSeparator, ChangeKind>")]
    pub kinds: Vec<ChangeKind>,
    /// Of this run of an agent.
    pub session: Option<String>,
    /// Of this request.
    pub request_id: Option<String>,
    /// What the commit was as a whole: `undo`, `restore`, `merge`. Only so are administrators told the
    /// commits of a service, like `keys`.
    pub operation: Option<String>,
    /// After this point, as `at` of a read.
    pub since: Option<At>,
    /// Up to and with this point.
    pub until: Option<At>,
    /// Backwards.
    #[serde(default)]
    pub newest_first: bool,
    /// A commit that is too large for a page goes on in the next, as another record with the same revision.
    #[serde(default)]
    pub in_parts: bool,
    /// Most commits; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// The newest revision.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRevision {}

/// Make everything acknowledged so far durable.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Sync {}
