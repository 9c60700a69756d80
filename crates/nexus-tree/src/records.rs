//! The values of the metastore's rows, as Protocol Buffers messages. Fields may be added, but field
//! numbers are never reused.

use bytes::Bytes;
use nexus_api::convert;
use nexus_kernel::{Result, Revision, Timestamp};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::errors::collected;
pub use crate::errors::unreadable;
use crate::etag::{Etag, HashAlgorithm};
use crate::keys;
use crate::types::{FileKind, Ino, SpecialFile, Stat};

/// An inode.
#[derive(Clone, PartialEq, Message)]
pub struct InodeRecord {
    /// 0 file, 1 directory, 2 symbolic link, 3 [mount point](MOUNT).
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// [`Etag::to_bytes`]; empty for a directory.
    #[prost(bytes = "bytes", tag = "3")]
    pub etag: Bytes,
    #[prost(uint64, tag = "4")]
    pub version: u64,
    /// Where the content is stored: 0 in `inline`, 1 in the blob named by the etag, 2 in the chunks
    /// that the etag's manifest lists, 3 only in the attached store that `external` refers to, 4
    /// in the [delta](crate::content::Delta) whose id is in `inline`.
    #[prost(uint32, tag = "5")]
    pub place: u32,
    /// The content itself, a symbolic link's target, or the id of a delta.
    #[prost(bytes = "bytes", tag = "6")]
    pub inline: Bytes,
    #[prost(uint32, tag = "7")]
    pub mode: u32,
    #[prost(uint32, tag = "8")]
    pub uid: u32,
    #[prost(uint32, tag = "9")]
    pub gid: u32,
    #[prost(string, tag = "10")]
    pub owner: String,
    #[prost(uint32, tag = "11")]
    pub links: u32,
    #[prost(sfixed64, tag = "12")]
    pub created: i64,
    #[prost(sfixed64, tag = "13")]
    pub modified: i64,
    #[prost(sfixed64, tag = "14")]
    pub changed: i64,
    /// The directory that contains the primary name, which is `name`.
    #[prost(uint64, tag = "15")]
    pub parent: u64,
    #[prost(string, tag = "16")]
    pub name: String,
    /// The author of the current content, as `kind:id`. It is empty if the author is the owner.
    #[prost(string, tag = "17")]
    pub author: String,
    /// The access time. 0 means that none was set, and the creation time is used.
    #[prost(sfixed64, tag = "18")]
    pub accessed: i64,
    /// The file that this file replaced. Its versions precede this file's versions at that path.
    #[prost(message, optional, tag = "19")]
    pub follows: Option<Replaced>,
    /// The version number under which the content was written, if it has been renumbered since.
    /// Otherwise 0.
    #[prost(uint64, tag = "20")]
    pub written_as: u64,
    /// The corresponding object or folder, if the inode is in an attached store.
    #[prost(message, optional, tag = "21")]
    pub external: Option<ExternalRecord>,
    /// The move that brought the file from another zone.
    #[prost(message, optional, boxed, tag = "22")]
    pub moved_from: Option<Box<MoveRecord>>,
    /// In an inode's last state, the move that took the file to another zone of the tree.
    #[prost(message, optional, boxed, tag = "23")]
    pub moved_to: Option<Box<MoveRecord>>,
    /// The [type bits](SpecialFile::type_bits) of a named pipe or a socket, or else 0. Such a file
    /// is empty, which is all that earlier versions see.
    #[prost(uint32, tag = "24")]
    pub special: u32,
}

/// Identifies a file in every zone: the number and the creation time of its first inode.
pub type FileId = (u64, i64);

/// One end of a move between zones.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct MoveRecord {
    /// The inode at this end. The record means nothing in a fork or a copy of it.
    #[prost(uint64, tag = "1")]
    pub of: u64,
    /// The zone and the inode at the other end.
    #[prost(string, tag = "2")]
    pub zone: String,
    #[prost(uint64, tag = "3")]
    pub ino: u64,
    /// The revision at which the moved state began in the old zone.
    #[prost(uint64, tag = "4")]
    pub revision: u64,
    #[prost(sfixed64, tag = "5")]
    pub time: i64,
    /// The two parts of the [`FileId`].
    #[prost(uint64, tag = "6")]
    pub first_ino: u64,
    #[prost(sfixed64, tag = "7")]
    pub first_created: i64,
    /// Whether the move crossed no border.
    #[prost(bool, tag = "8")]
    pub in_tree: bool,
}

impl MoveRecord {
    pub fn file(&self) -> FileId {
        (self.first_ino, self.first_created)
    }
}

/// An object or folder in an attached store.
#[derive(Clone, PartialEq, Message)]
pub struct ExternalRecord {
    /// The number of the attached store.
    #[prost(uint64, tag = "1")]
    pub mount: u64,
    /// The object key. A folder's key ends with a slash.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The store's own etag for the object.
    #[prost(string, tag = "3")]
    pub etag: String,
    /// The etag that the file had before its content was imported into the zone.
    #[prost(bytes = "bytes", tag = "4")]
    pub shown_as: Bytes,
}

/// The state of a file at the moment when another file replaced it.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Replaced {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// The revision at which that state began.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The version of the replaced file.
    #[prost(uint64, tag = "3")]
    pub version: u64,
}

/// A directory entry: the inode that a name points to.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct DentryRecord {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    /// Whether the inode is a named pipe or a socket, so that a listing need not read the others.
    #[prost(bool, tag = "3")]
    pub is_special: bool,
}

/// A superseded state and the revision at which it began, or a marker that stands for a range of
/// collected states.
#[derive(Clone, PartialEq, Message)]
pub struct Ended {
    #[prost(uint64, tag = "1")]
    pub since: u64,
    #[prost(bytes = "bytes", tag = "2")]
    record: Bytes,
    /// In a marker, the version of the newest state that it covers.
    #[prost(uint64, optional, tag = "3")]
    covered: Option<u64>,
}

impl Ended {
    pub fn new(since: Revision, record: Bytes) -> Self {
        Self {
            since: since.0,
            record,
            covered: None,
        }
    }

    /// Creates a marker for the states from `since` on. `version` is that of the newest state, and
    /// `known` is the part of that state that is retained.
    pub fn marker(since: Revision, version: u64, known: Bytes) -> Self {
        Self {
            since: since.0,
            record: known,
            covered: Some(version),
        }
    }

    /// Returns the version of the newest covered state if this is a marker.
    pub fn collected(&self) -> Option<u64> {
        self.covered
    }

    /// Returns the stored state, which is incomplete in a marker.
    pub fn into_known(self) -> Bytes {
        self.record
    }

    /// Returns the state that was superseded at `end`.
    ///
    /// # Errors
    ///
    /// `NotFound`, with the oldest readable revision, if the state was collected.
    pub fn into_state(self, end: Revision) -> Result<Bytes> {
        match self.covered {
            Some(_) => Err(collected(end)),
            None => Ok(self.record),
        }
    }
}

/// A sequence of consecutive chunks of a large content.
#[derive(Clone, PartialEq, Message)]
pub struct ManifestPage {
    #[prost(message, repeated, tag = "1")]
    pub chunks: Vec<ChunkRecord>,
    /// The BLAKE3 subtree hashes, 32 bytes each, of the groups of 256 KiB that begin in this page.
    /// They only save work, and may be absent. Those of a hole are zeros, or omitted at the end.
    #[prost(bytes = "bytes", tag = "2")]
    pub group_hashes: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct ChunkRecord {
    #[prost(bytes = "bytes", tag = "1")]
    pub etag: Bytes,
    #[prost(uint32, tag = "2")]
    pub size: u32,
}

/// One commit in the operation log, or a part of it: see [`split`](crate::log::split).
#[derive(Clone, PartialEq, Message)]
pub struct LogRecord {
    #[prost(sfixed64, tag = "1")]
    pub time: i64,
    #[prost(string, tag = "2")]
    pub actor: String,
    #[prost(string, optional, tag = "3")]
    pub on_behalf_of: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub key_id: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub session: Option<String>,
    #[prost(string, optional, tag = "6")]
    pub request_id: Option<String>,
    #[prost(message, repeated, tag = "7")]
    pub changes: Vec<ChangeRecord>,
    #[prost(string, optional, tag = "8")]
    pub program: Option<String>,
    /// The name of the overall operation, such as an undo or a merge, if there is one.
    #[prost(string, optional, tag = "9")]
    pub operation: Option<String>,
    /// The revisions that the operation refers to.
    #[prost(uint64, repeated, tag = "10")]
    pub about: Vec<u64>,
    /// For an undo, whether some changes of those revisions were not undone.
    #[prost(bool, tag = "11")]
    pub partly: bool,
    /// The number of continuation rows.
    #[prost(uint32, tag = "12")]
    pub more_rows: u32,
    /// How far the clock was behind `time`, in nanoseconds. It is 0 for up to a second.
    #[prost(uint64, tag = "13")]
    pub behind: u64,
    /// The total amount by which the clock had been set back, in nanoseconds.
    #[prost(uint64, tag = "14")]
    pub set_back: u64,
    /// The rows that a service's commit changed. Such a commit changes no files.
    #[prost(message, repeated, tag = "15")]
    pub service_rows: Vec<ServiceRowRecord>,
    /// For a merge, the principals other than the actor whose work it contains, as `kind:id`.
    #[prost(string, repeated, tag = "16")]
    pub authors: Vec<String>,
}

/// A row that a service has written or removed.
#[derive(Clone, PartialEq, Message)]
pub struct ServiceRowRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bool, tag = "2")]
    pub removed: bool,
}

/// A pin, which keeps a revision readable.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Pin {
    /// The pin can be removed once the history before this revision is collected. 0 means that it
    /// lasts as long as its holder.
    #[prost(uint64, tag = "1")]
    pub until: u64,
}

/// One change in a commit, with the details that an undo needs in addition to the history rows.
#[derive(Clone, PartialEq, Message)]
pub struct ChangeRecord {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(string, optional, tag = "3")]
    pub old_path: Option<String>,
    #[prost(uint64, tag = "4")]
    pub ino: u64,
    #[prost(uint32, tag = "5")]
    pub file_kind: u32,
    #[prost(uint64, tag = "6")]
    pub version: u64,
    #[prost(bytes = "bytes", tag = "7")]
    pub etag: Bytes,
    #[prost(uint64, tag = "8")]
    pub size: u64,
    #[prost(uint64, tag = "9")]
    pub parent: u64,
    #[prost(uint64, tag = "10")]
    pub old_parent: u64,
    #[prost(message, optional, tag = "15")]
    pub lease: Option<EndedLeaseRecord>,
    /// The name of the snapshot or workspace, or the pattern of the policy, that the change
    /// concerns.
    #[prost(string, optional, tag = "16")]
    pub subject: Option<String>,
}

/// A lease that was taken from its holder.
#[derive(Clone, PartialEq, Message)]
pub struct EndedLeaseRecord {
    #[prost(uint64, tag = "1")]
    pub token: u64,
    #[prost(string, tag = "2")]
    pub holder: String,
}

pub mod place {
    pub const INLINE: u32 = 0;
    pub const BLOB: u32 = 1;
    pub const CHUNKS: u32 = 2;
    pub const EXTERNAL: u32 = 3;
    pub const DELTA: u32 = 4;
}

/// The kind of a mount point (`DT_MOUNT`). It behaves as a directory that is always empty, and
/// paths below it continue in another zone.
pub const MOUNT: u32 = 3;

impl DentryRecord {
    /// Returns an entry that is not marked as a named pipe or a socket.
    pub const fn new(ino: u64, kind: u32) -> Self {
        Self {
            ino,
            kind,
            is_special: false,
        }
    }

    /// Returns the entry for an inode.
    pub const fn of(ino: u64, record: &InodeRecord) -> Self {
        Self {
            ino,
            kind: record.kind,
            is_special: record.special != 0,
        }
    }

    /// Returns whether the entry is a file that is neither a named pipe nor a socket.
    pub fn is_regular(&self) -> bool {
        self.kind == kind_code(FileKind::File) && !self.is_special
    }

    /// Returns whether the entry is a directory or a mount point.
    pub fn is_dir(&self) -> bool {
        matches!(kind_of(self.kind), Ok(FileKind::Directory))
    }
}

pub const fn kind_code(kind: FileKind) -> u32 {
    match kind {
        FileKind::File => 0,
        FileKind::Directory => 1,
        FileKind::Symlink => 2,
    }
}

pub fn kind_of(code: u32) -> Result<FileKind> {
    match code {
        0 => Ok(FileKind::File),
        1 | MOUNT => Ok(FileKind::Directory),
        2 => Ok(FileKind::Symlink),
        _ => Err(unreadable("file kind").with("code", code)),
    }
}

/// Decodes a record.
pub fn decode<M: Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|why| unreadable("record").because(why))
}

pub fn encode(record: &impl Message) -> Bytes {
    record.encode_to_vec().into()
}

impl Replaced {
    pub fn new(ino: u64, was: &InodeRecord, since: Revision) -> Self {
        Self {
            ino,
            since: since.0,
            version: was.version,
        }
    }
}

impl InodeRecord {
    /// Returns the file that this state of the inode `ino` belongs to.
    pub fn file_id(&self, ino: u64) -> FileId {
        let moved = self.moved_from.as_deref().filter(|it| it.of == ino);
        moved
            .or(self.departure(ino))
            .map_or((ino, self.created), MoveRecord::file)
    }

    /// Returns the move within the tree that created the inode `ino`.
    pub fn arrival(&self, ino: u64) -> Option<&MoveRecord> {
        self.moved_from
            .as_deref()
            .filter(|it| it.of == ino && it.in_tree)
    }

    /// Returns the move within the tree that removed the inode `ino`.
    pub fn departure(&self, ino: u64) -> Option<&MoveRecord> {
        self.moved_to.as_deref().filter(|it| it.of == ino)
    }

    /// Returns a copy of this record with empty content.
    #[must_use]
    pub fn emptied(&self, algorithm: HashAlgorithm) -> Self {
        Self {
            size: 0,
            etag: Bytes::copy_from_slice(&Etag::of(algorithm, b"").to_bytes()),
            place: place::INLINE,
            inline: Bytes::new(),
            ..self.clone()
        }
    }

    /// Makes this record the next version after that of the file that it replaces.
    pub fn follow(&mut self, replaced: Replaced) {
        self.renumber(self.version.max(replaced.version + 1));
        self.follows = Some(replaced);
    }

    pub fn file_kind(&self) -> FileKind {
        kind_of(self.kind).unwrap_or(FileKind::File)
    }

    pub fn is_dir(&self) -> bool {
        self.file_kind() == FileKind::Directory
    }

    /// Starts a new version for new content.
    pub fn begin_version(&mut self, version: u64) {
        self.version = version;
        self.written_as = 0;
    }

    /// Gives the current content a later version number.
    pub fn renumber(&mut self, version: u64) {
        if version != self.version {
            self.written_as = self.written_version();
            self.version = version;
        }
    }

    /// Returns the version number under which the content was written.
    pub fn written_version(&self) -> u64 {
        match self.written_as {
            0 => self.version,
            written => written,
        }
    }

    pub fn content_etag(&self) -> Result<Option<Etag>> {
        if self.etag.is_empty() {
            return Ok(None);
        }
        Etag::from_bytes(&self.etag).map(Some)
    }

    /// Returns the etag of the content's blob or manifest, or the id of its delta. Returns `None`
    /// if the content is inline or in an attached store.
    pub fn stored_content(&self) -> Result<Option<Etag>> {
        match self.place {
            place::INLINE | place::EXTERNAL => Ok(None),
            place::DELTA => Etag::from_bytes(&self.inline).map(Some),
            _ => self.content_etag(),
        }
    }

    /// Returns the row key of the content's reference count, if it has one.
    pub fn content_references(&self) -> Result<Option<Bytes>> {
        let stored = self.stored_content()?;
        Ok(stored.map(|etag| keys::content_references(&etag, self.place)))
    }

    /// Returns whether the content had this etag while it existed only in an attached store.
    pub fn was_shown_as(&self, etag: &Etag) -> bool {
        let external = self.external.as_ref();
        external.is_some_and(|object| object.shown_as == etag.to_bytes()[..])
    }

    /// Copies the content from a later state of the same version, if this state's content existed
    /// only in an attached store.
    pub fn take_content_of(&mut self, later: &Self) {
        if self.place == place::EXTERNAL && later.place != place::EXTERNAL {
            (self.place, self.etag) = (later.place, later.etag.clone());
            (self.inline, self.external) = (later.inline.clone(), later.external.clone());
        }
    }

    /// Returns the external object if it holds the only copy of the content.
    pub fn external_content(&self) -> Option<&ExternalRecord> {
        let external = self.external.as_ref();
        external.filter(|_| self.place == place::EXTERNAL)
    }

    pub fn stat(&self, ino: Ino, revision: Revision) -> Result<Stat> {
        let kind = kind_of(self.kind)?;
        let target =
            (kind == FileKind::Symlink).then(|| String::from_utf8_lossy(&self.inline).into_owned());
        Ok(convert!(Stat {
            ino,
            kind,
            etag: self.content_etag()?,
            revision,
            owner: self.owner.clone(),
            created: Timestamp(self.created),
            accessed: Timestamp(match self.accessed {
                0 => self.created,
                set => set,
            }),
            modified: Timestamp(self.modified),
            changed: Timestamp(self.changed),
            target,
            external: self.place == place::EXTERNAL,
            mount: self.kind == MOUNT,
            special: SpecialFile::of_mode(self.special),
            ..self.{size, version, mode, uid, gid, links}
        }))
    }
}
