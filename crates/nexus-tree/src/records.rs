//! What is stored under the keys, as Protocol Buffers: fields may be added, numbers are
//! never used for something else.

use bytes::Bytes;
use nexus_api::convert;
use nexus_kernel::{Result, Revision, Timestamp};
use prost::Message;

use crate::errors::collected;
pub use crate::errors::unreadable;
use crate::etag::{Etag, HashAlgorithm};
use crate::types::{FileKind, Ino, Stat};

/// An inode.
#[derive(Clone, PartialEq, Message)]
pub struct InodeRecord {
    /// 0 file, 1 directory, 2 symbolic link.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// [`Etag::to_bytes`]; empty for a directory.
    #[prost(bytes = "bytes", tag = "3")]
    pub etag: Bytes,
    #[prost(uint64, tag = "4")]
    pub version: u64,
    /// Where the content lies: 0 in `inline`, 1 in a blob named by the etag, 2 in the chunks
    /// that the manifest of the etag lists, 3 only in the store of `external`.
    #[prost(uint32, tag = "5")]
    pub place: u32,
    /// The content itself, or a symbolic link's target.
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
    /// The directory of the first name, and that name.
    #[prost(uint64, tag = "15")]
    pub parent: u64,
    #[prost(string, tag = "16")]
    pub name: String,
    /// Who made the present content, as `kind:id`, where that is not the owner.
    #[prost(string, tag = "17")]
    pub author: String,
    /// 0 where none was set: then that of creation.
    #[prost(sfixed64, tag = "18")]
    pub accessed: i64,
    /// The file whose place it took: its versions come before those that this one has had there.
    #[prost(message, optional, tag = "19")]
    pub follows: Option<Replaced>,
    /// As which version its content was written, where that has a later number since; else 0.
    #[prost(uint64, tag = "20")]
    pub written_as: u64,
    /// What it is in the store that its directory is mounted from.
    #[prost(message, optional, tag = "21")]
    pub external: Option<ExternalRecord>,
}

/// An object of a store that is mounted, or a folder of it.
#[derive(Clone, PartialEq, Message)]
pub struct ExternalRecord {
    /// The number of the mount.
    #[prost(uint64, tag = "1")]
    pub mount: u64,
    /// Its key there; a folder's ends with a slash.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Which content the store has, in the store's own words.
    #[prost(string, tag = "3")]
    pub etag: String,
    /// The etag that the file had before its content was read into the zone.
    #[prost(bytes = "bytes", tag = "4")]
    pub shown_as: Bytes,
}

/// A file in the state in which another took its place.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Replaced {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// The revision that the state began with.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// Its version.
    #[prost(uint64, tag = "3")]
    pub version: u64,
}

/// What a name points to.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct DentryRecord {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint32, tag = "2")]
    pub kind: u32,
}

/// A state that ended, and the revision it began with; or, in place of states that were collected,
/// a marker of the span in which they held.
#[derive(Clone, PartialEq, Message)]
pub struct Ended {
    #[prost(uint64, tag = "1")]
    pub since: u64,
    #[prost(bytes = "bytes", tag = "2")]
    record: Bytes,
    /// Of a marker: the version of the newest state it covers.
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

    /// Covers states from `since` on, the newest of which had this version, and this much of it
    /// is still known.
    pub fn marker(since: Revision, version: u64, known: Bytes) -> Self {
        Self {
            since: since.0,
            record: known,
            covered: Some(version),
        }
    }

    /// Of a marker, the version of the newest state it covers.
    pub fn collected(&self) -> Option<u64> {
        self.covered
    }

    /// What is known of the state, which a marker knows only in part.
    pub fn into_known(self) -> Bytes {
        self.record
    }

    /// The state that ended at `end`.
    ///
    /// # Errors
    ///
    /// `NotFound` with the oldest readable revision when it was collected.
    pub fn into_state(self, end: Revision) -> Result<Bytes> {
        match self.covered {
            Some(_) => Err(collected(end)),
            None => Ok(self.record),
        }
    }
}

/// A run of the chunks of a large content.
#[derive(Clone, PartialEq, Message)]
pub struct ManifestPage {
    #[prost(message, repeated, tag = "1")]
    pub chunks: Vec<ChunkRecord>,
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
    /// What it was as a whole, where that is more than its changes.
    #[prost(string, optional, tag = "9")]
    pub operation: Option<String>,
    /// The revisions that this is about.
    #[prost(uint64, repeated, tag = "10")]
    pub about: Vec<u64>,
    /// Of an undo: it left some of that as it was.
    #[prost(bool, tag = "11")]
    pub partly: bool,
    /// How many rows follow with more of the lists.
    #[prost(uint32, tag = "12")]
    pub more_rows: u32,
    /// How far the clock was behind `time`, in nanoseconds; 0 for up to a second.
    #[prost(uint64, tag = "13")]
    pub behind: u64,
    /// By how much the clock had been set back in all by then, in nanoseconds.
    #[prost(uint64, tag = "14")]
    pub set_back: u64,
    /// Of the commit of a service, which has no changes of files.
    #[prost(message, repeated, tag = "15")]
    pub service_rows: Vec<ServiceRowRecord>,
}

/// A row that a service has written or removed.
#[derive(Clone, PartialEq, Message)]
pub struct ServiceRowRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bool, tag = "2")]
    pub removed: bool,
}

/// Why a revision stays readable.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Pin {
    /// It may go when history before this revision does; 0: as long as its holder is there.
    #[prost(uint64, tag = "1")]
    pub until: u64,
}

/// One change within a commit, with what its undoing needs beyond the history rows.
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
    /// What it is about besides the path: the name of a snapshot or workspace, the pattern of a
    /// policy.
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
        1 => Ok(FileKind::Directory),
        2 => Ok(FileKind::Symlink),
        _ => Err(unreadable("file kind").with("code", code)),
    }
}

/// Reads a record.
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
    /// The same state of a file, with nothing in it.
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

    /// Lets it be the next version after that of another.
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

    /// Begins a version with another content.
    pub fn begin_version(&mut self, version: u64) {
        self.version = version;
        self.written_as = 0;
    }

    /// Gives the content that it has a later number.
    pub fn renumber(&mut self, version: u64) {
        if version != self.version {
            self.written_as = self.written_version();
            self.version = version;
        }
    }

    /// As which version its content was written.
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

    /// The blob or manifest the content needs, if it is not inline or in another store.
    pub fn stored_content(&self) -> Result<Option<Etag>> {
        match self.place {
            place::INLINE | place::EXTERNAL => Ok(None),
            _ => self.content_etag(),
        }
    }

    /// Whether its content had this etag while only another store had it.
    pub fn was_shown_as(&self, etag: &Etag) -> bool {
        let external = self.external.as_ref();
        external.is_some_and(|object| object.shown_as == etag.to_bytes()[..])
    }

    /// Takes the content from a later state of the same version, if only another store had it then.
    pub fn take_content_of(&mut self, later: &Self) {
        if self.place == place::EXTERNAL && later.place != place::EXTERNAL {
            (self.place, self.etag) = (later.place, later.etag.clone());
            (self.inline, self.external) = (later.inline.clone(), later.external.clone());
        }
    }

    /// The object that alone has the content.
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
            ..self.{size, version, mode, uid, gid, links}
        }))
    }
}
