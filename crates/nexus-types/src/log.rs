//! The records of the operation log.

use nexus_api::{EndedLease, ServiceRow};
use nexus_kernel::{Error, Result, Revision, Timestamp};

use crate::{Etag, FileKind, Ino};

/// The record of one commit.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The commit's revision, which is unique and orders the records.
    pub revision: Revision,
    /// The time of the commit.
    pub time: Timestamp,
    /// The caller, as `kind:id`.
    pub actor: String,
    /// The actor on whose behalf the caller acted.
    pub on_behalf_of: Option<String>,
    /// The id of the caller's API key.
    pub key_id: Option<String>,
    /// The name of the session that the commit belongs to.
    pub session: Option<String>,
    /// The name of the calling program, if known.
    pub program: Option<String>,
    /// The id of the request.
    pub request_id: Option<String>,
    /// The name of the overall operation, such as `undo`, `restore` or `merge`, if there is one.
    pub operation: Option<String>,
    /// The revisions that the operation refers to.
    pub about: Vec<Revision>,
    /// For an undo, whether some changes of those revisions were not undone.
    pub partly: bool,
    /// The changes, in order.
    pub changes: Vec<Change>,
    /// The changed rows of the service that `operation` names.
    pub service_rows: Vec<ServiceRow>,
    /// For a merge, the principals other than the actor whose work it contains, as `kind:id`.
    pub authors: Vec<String>,
}

impl Record {
    /// The `operation` of a commit in which a version lost against a change at another site.
    pub const CONFLICT: &str = "conflict";
    /// The operation of the commit that replaces a directory with the mount point of a subzone.
    pub const SPLIT: &str = "split";

    /// Returns a copy of this record with a different list of changes.
    #[must_use]
    pub fn with_changes(&self, changes: Vec<Change>) -> Self {
        Self {
            revision: self.revision,
            time: self.time,
            actor: self.actor.clone(),
            on_behalf_of: self.on_behalf_of.clone(),
            key_id: self.key_id.clone(),
            session: self.session.clone(),
            program: self.program.clone(),
            request_id: self.request_id.clone(),
            operation: self.operation.clone(),
            about: self.about.clone(),
            partly: self.partly,
            service_rows: self.service_rows.clone(),
            authors: self.authors.clone(),
            changes,
        }
    }
}

/// One change in a commit. Removing, moving or copying a directory is one change for the whole
/// tree.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The position of the change in the commit, starting at 0.
    pub sequence: u32,
    /// What happened.
    pub kind: ChangeKind,
    /// The affected path. For a move, it is the new path.
    pub path: String,
    /// The source path of a move, copy or hard link, if the reader may see it.
    pub old_path: Option<String>,
    /// The directory that contains `path`.
    pub parent: Ino,
    /// For a move, the source directory.
    pub old_parent: Option<Ino>,
    /// The inode.
    pub ino: Ino,
    /// The file type.
    pub file_kind: FileKind,
    /// The version after the change.
    pub version: u64,
    /// The etag after the change.
    pub etag: Option<Etag>,
    /// The size after the change.
    pub size: u64,
    /// The lease that the change took from its holder.
    pub lease: Option<EndedLease>,
    /// The name of the snapshot, the name of the workspace (if it has one), or the pattern of the
    /// policy that the change concerns.
    pub subject: Option<String>,
}

impl Change {
    /// Returns whether the change leaves the entries of all directories as they were.
    #[must_use]
    pub fn keeps_names(&self) -> bool {
        match self.kind {
            ChangeKind::AttributeChange | ChangeKind::MetadataChange => true,
            ChangeKind::FileWrite => self.version > 1,
            _ => false,
        }
    }
}

macro_rules! change_kinds {
    ($($(#[$doc:meta])* $name:ident = $code:literal $text:literal),* $(,)?) => {
        /// What happened to a file or directory.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ChangeKind { $($(#[$doc])* $name),* }

        impl ChangeKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the number under which the log stores this kind.
            pub const fn code(self) -> u32 {
                match self { $(Self::$name => $code),* }
            }

            /// Returns the name of the kind as it appears in the API.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

change_kinds! {
    /// A file was created or got new content.
    FileWrite = 1 "file_write",
    /// A file, or one of its names, was removed.
    FileDelete = 2 "file_delete",
    /// A file was moved.
    FileRename = 3 "file_rename",
    /// A file, or a symbolic link, was copied to here.
    FileCopy = 4 "file_copy",
    /// A directory was created.
    DirCreate = 5 "dir_create",
    /// A directory was removed, with everything below it.
    DirDelete = 6 "dir_delete",
    /// A directory was moved, with everything below it.
    DirRename = 7 "dir_rename",
    /// A hard link to a file was created.
    LinkCreate = 8 "link_create",
    /// A symbolic link was created.
    SymlinkCreate = 9 "symlink_create",
    /// Custom metadata or tags changed.
    MetadataChange = 10 "metadata_change",
    /// Mode, owner or times changed.
    AttributeChange = 11 "attribute_change",
    /// A directory was copied to here, with everything below it.
    DirCopy = 12 "dir_copy",
    /// A snapshot of a directory was created.
    SnapshotCreate = 13 "snapshot_create",
    /// A snapshot of a directory was deleted.
    SnapshotDelete = 14 "snapshot_delete",
    /// A snapshot's descriptive fields, pinning or expiry time changed.
    SnapshotUpdate = 16 "snapshot_update",
    /// A directory was registered as a workspace.
    WorkspaceRegister = 17 "workspace_register",
    /// A workspace was unregistered.
    WorkspaceUnregister = 18 "workspace_unregister",
    /// A retention policy was set. The path is `/`.
    RetentionSet = 22 "retention_set",
    /// A retention policy was removed. The path is `/`.
    RetentionRemove = 23 "retention_remove",
    /// A lease was released by force. For a lock on a free-form name, the path is `name:NAME`.
    LockForce = 20 "lock_force",
    /// A lease expired, and its lock was granted to another caller.
    LockExpire = 21 "lock_expire",
    /// A removed directory was restored with all its contents.
    DirRestore = 15 "dir_restore",
}

impl ChangeKind {
    /// Returns the kind that the log stores under this number.
    pub fn of_code(code: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.code() == code)
    }

    /// Returns whether the change leaves files and directories untouched, because it concerns a
    /// lock, a snapshot, a workspace or retention.
    #[must_use]
    pub const fn leaves_files(self) -> bool {
        match self {
            Self::LockForce
            | Self::LockExpire
            | Self::SnapshotCreate
            | Self::SnapshotUpdate
            | Self::SnapshotDelete
            | Self::WorkspaceRegister
            | Self::WorkspaceUnregister
            | Self::RetentionSet
            | Self::RetentionRemove => true,
            Self::FileWrite
            | Self::FileDelete
            | Self::FileRename
            | Self::FileCopy
            | Self::DirCreate
            | Self::DirDelete
            | Self::DirRename
            | Self::DirCopy
            | Self::DirRestore
            | Self::LinkCreate
            | Self::SymlinkCreate
            | Self::MetadataChange
            | Self::AttributeChange => false,
        }
    }

    /// Returns whether the change applies to a directory and everything below it.
    pub const fn is_of_a_tree(self) -> bool {
        matches!(
            self,
            Self::DirDelete | Self::DirRename | Self::DirCopy | Self::DirRestore
        )
    }
}

impl std::str::FromStr for ChangeKind {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::ALL.iter().find(|kind| kind.as_str() == text);
        found.copied().ok_or_else(|| {
            let all: Vec<_> = Self::ALL.iter().map(|kind| kind.as_str()).collect();
            Error::invalid("unknown kind of change")
                .with(
                    "kind",
                    text.chars().take(200).collect::<String>().escape_debug(),
                )
                .with("kinds", all.join(" "))
        })
    }
}
