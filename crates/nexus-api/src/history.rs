//! Requests that read file versions and the operation log, and the records that they return.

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
    ListVersions => Vec<Version>: "versions", Get "/api/v2/versions", "Files/Versions" [Path(path), replica; Crosses];
    Rollback => Changed: "rollback", Post "/api/v2/rollback", "Files/Rollback"
        [Path(path); Crosses, durability(durability)];
    ReadLog => LogPage: "log", Get "/api/v2/log", "Files/Log"
        [Below(path_prefix), replica; CrossesAndNames, names(actor, on_behalf_of)];
    GetRevision => CurrentRevision: "revision", Get "/api/v2/revision", "Files/Revision" [Zone, replica; Crosses];
    Sync => CurrentRevision: "sync", Post "/api/v2/sync", "Files/Sync", with_query [Zone; FansOut];
}

streams! { "history":
    ReadLog => Record: "log", Get "/api/v2/log", ""
        [Below(path_prefix), replica; CrossesAndNames, names(actor, on_behalf_of)];
}

/// One version of a file's content.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Version {
    /// The version number, starting at 1.
    pub version: u64,
    /// The hash of the content.
    pub etag: String,
    /// The size of the content, in bytes.
    pub size: u64,
    /// The revision of the commit that created the version.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// When the version was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The principal that created the version, as `kind:id`.
    pub author: String,
    /// Whether this is the current version.
    pub current: bool,
}

/// One page of the operation log.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LogPage {
    /// The commits, in the requested order.
    pub records: Vec<Record>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
    /// The `cursor` for the previous page. Absent on the first page.
    pub previous: Option<String>,
}

/// One commit in the operation log.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Record {
    /// The revision of the commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The time of the commit.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The principal that made the commit, as `kind:id`.
    pub actor: String,
    /// The principal on whose behalf the actor worked.
    pub on_behalf_of: Option<String>,
    /// The public id of the API key that was used.
    pub key_id: Option<String>,
    /// The session that the commit belongs to.
    pub session: Option<String>,
    /// The name of the program that sent the request, if known.
    pub program: Option<String>,
    /// The id of the request that caused the commit.
    pub request_id: Option<String>,
    /// The higher-level operation that the commit performed, if any, such as `undo`, `restore` or
    /// `merge`.
    pub operation: Option<String>,
    /// The revisions that `operation` refers to, such as those that were undone.
    #[serde_as(as = "Vec<Number>")]
    pub about: Vec<Revision>,
    /// The changes that the commit made.
    pub changes: Vec<Change>,
    /// The changes to data other than files, made for the service that `operation` names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub service_rows: Vec<ServiceRow>,
    /// For a merge, the principals other than the actor whose work it contains, as `kind:id`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub authors: Vec<String>,
}

/// A record of a service, such as an API key, that a commit changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ServiceRow {
    /// The service's name for the record.
    pub name: String,
    /// Whether the record was removed rather than written.
    pub removed: bool,
}

/// One change within a commit.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Change {
    /// The index of the change in its commit, starting at 0.
    pub sequence: u32,
    /// The kind of change, such as `file_write` or `file_delete`.
    #[schemars(with = "String")]
    pub kind: ChangeKind,
    /// The path that changed.
    pub path: String,
    /// The source path of a rename or copy.
    pub old_path: Option<String>,
    /// The inode number.
    pub ino: u64,
    /// The type of the inode.
    pub file_kind: FileKind,
    /// The version of the file after the change.
    pub version: u64,
    /// The etag of the content after the change.
    pub etag: Option<String>,
    /// The size of the file after the change.
    pub size: u64,
    /// The inode number of the directory that contains `path`.
    pub parent: u64,
    /// For a move, the inode number of the source directory.
    pub old_parent: Option<u64>,
    /// The lease that this change took from its holder.
    pub lease: Option<EndedLease>,
    /// The name of the affected snapshot or workspace, or the pattern of the affected retention
    /// policy.
    pub subject: Option<String>,
}

/// A lease that was taken from its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EndedLease {
    /// The token of the lease.
    pub token: u64,
    /// The former holder, as `kind:id`.
    pub holder: String,
}

macro_rules! change_kinds {
    ($($kind:ident = $name:literal: $doc:literal,)*) => {
        /// The kind of a change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SerializeDisplay)]
        pub enum ChangeKind {
            $(#[doc = $doc] $kind,)*
            /// A kind that a newer node reported and this release does not know.
            Unknown,
        }

        impl ChangeKind {
            /// All known kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the name used in the API and on the command line.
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
    DirCreate = "dir_create": "A directory was created.",
    DirDelete = "dir_delete": "A directory was removed, with everything in it.",
    DirRename = "dir_rename": "A directory was renamed.",
    LinkCreate = "link_create": "A hard link was created.",
    SymlinkCreate = "symlink_create": "A symbolic link was created.",
    MetadataChange = "metadata_change": "Custom metadata or tags changed.",
    AttributeChange = "attribute_change": "Permission bits, owner, times or size changed.",
    FileCopy = "file_copy": "A file or link was copied.",
    DirCopy = "dir_copy": "A directory was copied, with everything in it.",
    LockForce = "lock_force": "A lease was ended by a forced unlock.",
    LockExpire = "lock_expire": "A lease expired, and its lock was granted to another holder.",
    SnapshotCreate = "snapshot_create": "A snapshot of a directory was created.",
    SnapshotDelete = "snapshot_delete": "A snapshot of a directory was deleted.",
    SnapshotUpdate = "snapshot_update": "A snapshot's description, tags, pin or expiry changed.",
    WorkspaceRegister = "workspace_register": "A directory was registered as a workspace.",
    WorkspaceUnregister = "workspace_unregister": "A workspace was unregistered.",
    RetentionSet = "retention_set": "A retention policy was set.",
    RetentionRemove = "retention_remove": "A retention policy was removed.",
    DirRestore = "dir_restore": "A removed directory was restored, with everything in it.",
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
                "unknown kind of change; expected a kind such as file_write or dir_delete",
            )
            .with("kind", text.escape_debug())
        })
    }
}

/// A response that contains only a revision.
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

/// List the versions of a file, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListVersions {
    /// The path of the file.
    pub path: String,
    /// The maximum number of versions to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// Only list versions older than this one. To get the next page, pass the last version of the
    /// previous page.
    pub before: Option<u64>,
}

/// Restore an earlier version of a file as its newest version.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rollback {
    /// The path of the file.
    pub path: String,
    /// The version whose content is restored.
    pub version: u64,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// List the commits in the zone's operation log, optionally filtered.
///
/// The response is one page. If the request accepts `application/x-ndjson`, all matching commits
/// are streamed, one per line.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadLog {
    /// Only list changes at or below this path.
    pub path_prefix: Option<String>,
    /// Only list commits by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Only list commits made on behalf of this principal, given as `kind:id`.
    pub on_behalf_of: Option<String>,
    /// Only list commits made with the API key that has this public id.
    pub key_id: Option<String>,
    /// Only list commits made by this program.
    pub program: Option<String>,
    /// Only list these kinds of change, separated by commas, such as `file_write,file_delete`.
    #[serde(rename = "kind", default)]
    #[serde_as(as = "StringWithSeparator::<CommaSeparator, ChangeKind>")]
    pub kinds: Vec<ChangeKind>,
    /// Only list commits of this session.
    pub session: Option<String>,
    /// Only list commits caused by the request with this id.
    pub request_id: Option<String>,
    /// Only list commits of this higher-level operation, such as `undo`, `restore` or `merge`. The
    /// commits of a service, such as `keys`, are listed only for administrators, and only if the
    /// service is named here.
    pub operation: Option<String>,
    /// Only list commits after this revision, time or snapshot.
    pub since: Option<At>,
    /// Only list commits up to and including this revision, time or snapshot.
    pub until: Option<At>,
    /// List the newest commits first.
    #[serde(default)]
    pub newest_first: bool,
    /// Split a commit that is too large for one page into several records with the same revision.
    #[serde(default)]
    pub in_parts: bool,
    /// The maximum number of commits to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show the latest revision of the zone.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRevision {}

/// Make all changes acknowledged so far durable.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Sync {}
