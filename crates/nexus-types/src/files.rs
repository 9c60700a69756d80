//! Files, directories, points in history, and the options of operations on them.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{ByteStream, Durability, Error, Result, Revision, Timestamp};

use crate::etag::Etag;

pub use nexus_api::{
    FileKind, FileLock, FileLockKind, ForkOptions, InodeAttributes as SetAttributes, KeyPresence,
    MkdirOptions, MoveOptions, Replace, SpecialFile, Usage,
};

/// The maximum length of a file name in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// The maximum size of a file in bytes.
pub const CONTENT_BYTES_MAX: u64 = 64 << 30;
/// The prefix of the reserved metadata keys, under which a mount exposes the zone's own information
/// about a file.
pub const FACT_KEYS: &str = "nexus.";

/// Refuses a file size above [`CONTENT_BYTES_MAX`].
pub fn check_file_size(size: u64) -> Result<()> {
    if size <= CONTENT_BYTES_MAX {
        return Ok(());
    }
    Err(
        Error::limit("a file cannot be larger than 64 GiB; split it")
            .with("size", size)
            .with("bytes_max", CONTENT_BYTES_MAX),
    )
}

/// An inode number. It identifies a file, directory or link for as long as it exists, even across
/// renames, and is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ino(pub u64);

impl Ino {
    /// The zone's root directory.
    pub const ROOT: Self = Self(1);
    /// The number of low bits that an inode keeps in every fork. The bits above them are its *part*.
    #[doc(hidden)]
    pub const PART_SHIFT: u32 = 40;
}

impl fmt::Display for Ino {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Which state of the zone a read sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum At {
    /// The latest state, including every change acknowledged before the call.
    #[default]
    Latest,
    /// The latest state, which must include this revision. Use it to read your own writes on
    /// another node.
    AtLeast(Revision),
    /// The state at exactly this revision.
    Revision(Revision),
    /// The state at the last revision at or before this time.
    Time(Timestamp),
    /// The state as it was this long ago.
    Ago(Duration),
    /// The state just after the operation with this revision, which must exist.
    Operation(Revision),
    /// The state of the snapshot with this name.
    Snapshot(Arc<str>),
}

impl At {
    /// The maximum length of a snapshot name in bytes.
    pub const SNAPSHOT_NAME_BYTES_MAX: usize = 128;

    /// Returns whether `text` is a valid snapshot name. A name begins with a letter, cannot be read
    /// as another kind of point, and can appear in `path@{name}`.
    #[must_use]
    pub fn is_snapshot_name(text: &str) -> bool {
        let begins = text.chars().next().is_some_and(char::is_alphabetic);
        let plain = |c: char| !c.is_control() && !matches!(c, '/' | '{' | '}' | ':' | '^');
        begins
            && text.len() <= Self::SNAPSHOT_NAME_BYTES_MAX
            && text.trim_end() == text
            && text.chars().all(plain)
            && !names_another_point(text)
    }
}

/// Returns whether `text` is `latest`, a revision or a file version.
fn names_another_point(text: &str) -> bool {
    let number = text.strip_prefix(['r', 'v']);
    let digits = |number: &str| !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    text == "latest" || number.is_some_and(digits)
}

/// The attributes of an inode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stat {
    /// The inode number.
    pub ino: Ino,
    /// The file type.
    pub kind: FileKind,
    /// The size of the content in bytes. For a link it is the length of the target, and for a
    /// directory it is 0.
    pub size: u64,
    /// The hash of the content, or `None` for a directory.
    pub etag: Option<Etag>,
    /// The version number of the content, starting at 1. It is 0 for a directory.
    pub version: u64,
    /// The commit that last changed the inode.
    pub revision: Revision,
    /// Permission bits, `0o7777` at most.
    pub mode: u32,
    /// POSIX owner.
    pub uid: u32,
    /// POSIX group.
    pub gid: u32,
    /// The principal that created it, as `kind:id`.
    pub owner: String,
    /// The number of hard links.
    pub links: u32,
    /// When it was created.
    pub created: Timestamp,
    /// The access time that was last set; reading does not change it.
    pub accessed: Timestamp,
    /// When its content, or a directory's entries, last changed.
    pub modified: Timestamp,
    /// When its attributes last changed.
    pub changed: Timestamp,
    /// Where a symbolic link points.
    pub target: Option<String>,
    /// Whether the content exists only in an attached store. If so, the etag is not a hash of the
    /// content.
    pub external: bool,
    /// Whether this directory is a mount point, which leads into another zone.
    pub mount: bool,
    /// Present if the file is a named pipe or a socket.
    pub special: Option<SpecialFile>,
}

impl Stat {
    /// Returns whether this is a directory.
    #[must_use]
    pub fn is_dir(&self) -> bool {
        self.kind == FileKind::Directory
    }

    /// Returns the attributes after a change of mode, owner or times at the time `changed`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_attributes(self, set: &SetAttributes, changed: Timestamp) -> Self {
        Self {
            mode: set.mode.map_or(self.mode, |mode| mode & 0o7777),
            uid: set.uid.unwrap_or(self.uid),
            gid: set.gid.unwrap_or(self.gid),
            accessed: set.accessed.unwrap_or(self.accessed),
            modified: set.modified.unwrap_or(self.modified),
            changed: self.changed.max(changed),
            ..self
        }
    }

    /// Returns whether a change may close the file to somebody. Other mounts must see that at once.
    #[doc(hidden)]
    #[must_use]
    pub fn is_restricted_by(&self, set: &SetAttributes) -> bool {
        const GROUP_BITS: u32 = 0o070;
        set.mode.is_some_and(|mode| self.mode & !mode != 0)
            || set.gid.is_some_and(|gid| gid != self.gid) && self.mode & GROUP_BITS != 0
    }
}

/// An open file: its attributes and a stream of the requested bytes.
pub struct Content {
    /// The attributes the bytes belong to.
    pub stat: Stat,
    /// The byte range that `body` contains.
    pub range: Range<u64>,
    /// The bytes.
    pub body: ByteStream,
}

/// The content of a file, or a range of it, in memory.
#[derive(Clone, Debug)]
pub struct FileBytes {
    /// The attributes the bytes belong to.
    pub stat: Stat,
    /// The bytes.
    pub bytes: Bytes,
}

/// The result of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The revision of the commit.
    pub revision: Revision,
    /// The new attributes of the file that was written, created, moved or changed. It is `None`
    /// after a removal.
    pub stat: Option<Stat>,
    /// Human-readable warnings about who gained read access through a move, copy, fork or hard
    /// link.
    pub warnings: Vec<String>,
}

impl Changed {
    /// Returns the attributes after a change that leaves the file in place.
    ///
    /// # Panics
    ///
    /// Panics if the change was a removal.
    #[must_use]
    pub fn into_stat(self) -> Stat {
        self.stat.expect("the operation leaves a file in place")
    }
}

/// The condition that the target must meet for a write to succeed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
    /// There is no condition. The write creates or replaces the file.
    #[default]
    None,
    /// The file exists with this etag (`If-Match`).
    Etag(Etag),
    /// The file exists (`If-Match: *`).
    Exists,
    /// There is no such file (`If-None-Match: *`, `O_EXCL`).
    Absent,
}

/// The options of a write.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// The condition that the target must meet.
    pub precondition: Precondition,
    /// Whether the write must be durable before it is acknowledged.
    pub durability: Durability,
    /// Whether to create missing parent directories.
    pub parents: bool,
    /// The permission bits of a newly created file. The default is `0o644`.
    pub mode: Option<u32>,
    /// Custom metadata to set in the same commit.
    pub metadata: Vec<(String, Bytes)>,
    /// The origin of the content outside the zone, such as `file:///home/me/notes.txt`, in at most
    /// `SOURCE_BYTES_MAX` bytes. `Session::lineage` reports it.
    pub source: Option<String>,
}

/// The options of a removal.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoveOptions {
    /// Whether to remove a directory with everything below it. Otherwise a directory must be empty.
    pub recursive: bool,
    /// The etag that the file must have. Directories have no etag.
    pub if_match: Option<Etag>,
    /// Whether the removal must be durable before it is acknowledged.
    pub durability: Durability,
}

/// The access mode of a file handle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OpenMode {
    /// Read.
    #[default]
    Read,
    /// Read and write.
    ReadWrite,
    /// Read, and write at the current end of the file.
    Append,
}

/// The type of a new inode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewKind {
    /// An empty regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link with this target.
    Symlink(String),
}

/// The parameters for creating an inode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewInode {
    /// The file type.
    pub kind: NewKind,
    /// Permission bits. With the [type bits](SpecialFile::type_bits) of a named pipe or a socket,
    /// a [`NewKind::File`] becomes one.
    pub mode: u32,
    /// POSIX owner.
    pub uid: u32,
    /// POSIX group.
    pub gid: u32,
}

/// An entry in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The absolute path.
    pub path: String,
    /// The inode number.
    pub ino: Ino,
    /// The file type.
    pub kind: FileKind,
    /// The attributes, if details were requested.
    pub stat: Option<Stat>,
}

impl DirEntry {
    /// Returns the last component of the path.
    #[must_use]
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// The options of a listing.
#[derive(Clone, Debug)]
pub struct ListOptions {
    /// The state of the zone to list.
    pub at: At,
    /// Whether to list all descendants, parents before children, instead of only the directory's
    /// own entries.
    pub recursive: bool,
    /// Whether to include attributes.
    pub details: bool,
    /// The maximum number of entries in the page, from 1 to [`ListOptions::LIMIT_MAX`].
    pub limit: usize,
    /// The cursor from the previous page.
    pub cursor: Option<String>,
}

impl ListOptions {
    /// The maximum page size.
    pub const LIMIT_MAX: usize = 10_000;
}

impl Default for ListOptions {
    fn default() -> Self {
        Self {
            at: At::Latest,
            recursive: false,
            details: false,
            limit: 1_000,
            cursor: None,
        }
    }
}

/// One page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage {
    /// The entries, sorted by name in byte order, and depth first in a recursive listing.
    pub entries: Vec<DirEntry>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<String>,
}

/// A past or current version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The version number, starting at 1.
    pub version: u64,
    /// The hash of the content.
    pub etag: Etag,
    /// The size of the content in bytes.
    pub size: u64,
    /// The revision that created this version.
    pub revision: Revision,
    /// The time at which this version was created.
    pub created: Timestamp,
    /// The author, as `kind:id`.
    pub author: String,
    /// Whether this is the current version.
    pub current: bool,
}

impl fmt::Display for At {
    /// Formats the point in the syntax that [`FromStr`] accepts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::AtLeast(revision) => write!(f, ">={revision}"),
            Self::Revision(revision) => write!(f, "r{revision}"),
            Self::Time(time) => f.write_str(&crate::time::format_rfc3339(*time)),
            Self::Ago(age) => write!(f, "{}s", age.as_secs()),
            Self::Operation(revision) => write!(f, "op:{revision}"),
            Self::Snapshot(name) => f.write_str(name),
        }
    }
}

impl FromStr for At {
    type Err = Error;

    /// Parses one of these forms:
    ///
    /// - `latest`.
    /// - A revision (`42`, `r42`), the state just before it (`r42^`), or a minimum revision
    ///   (`>=42`).
    /// - An RFC 3339 time (`2026-01-31T12:00:00Z`), with or without fractions of a second.
    /// - An age (`30s`, `90m`, `2h`, `3d`, `1w`).
    /// - An operation (`op:42`), or the state just before it (`op:42^`).
    /// - A snapshot name. `yesterday` means one day ago, unless a snapshot has that name.
    fn from_str(text: &str) -> Result<Self> {
        parse_point(text).ok_or_else(|| {
            Error::invalid(
                "invalid point in history; use latest, a revision (r42, r42^ for just \
                 before it, >=42, op:42), a time (2026-01-31T12:00:00Z), an age (90m, 2h, \
                 3d) or a snapshot name",
            )
            .with("at", text.escape_debug())
        })
    }
}

fn parse_point(text: &str) -> Option<At> {
    if text == "latest" {
        return Some(At::Latest);
    }
    if let Some(digits) = text.strip_prefix(">=") {
        return revision(digits).map(At::AtLeast);
    }
    if let Some(operation) = text.strip_prefix("op:") {
        return before(operation).or_else(|| revision(operation).map(At::Operation));
    }
    let number = text.strip_prefix('r').unwrap_or(text);
    before(number)
        .or_else(|| revision(number).map(At::Revision))
        .or_else(|| parse_age(text).map(At::Ago))
        .or_else(|| crate::time::parse_rfc3339(text).map(At::Time))
        .or_else(|| At::is_snapshot_name(text).then(|| At::Snapshot(text.into())))
}

fn revision(digits: &str) -> Option<Revision> {
    let plain = digits.bytes().all(|b| b.is_ascii_digit());
    digits.parse().ok().filter(|_| plain).map(Revision)
}

/// Parses `42^`, the state just before revision 42.
fn before(text: &str) -> Option<At> {
    let Revision(number) = revision(text.strip_suffix('^')?)?;
    number
        .checked_sub(1)
        .map(|number| At::Revision(Revision(number)))
}

fn parse_age(text: &str) -> Option<Duration> {
    let unit_at = text.len().checked_sub(1)?;
    let (count, unit) = text.split_at_checked(unit_at)?;
    let seconds: u64 = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 60 * 60,
        "d" => 24 * 60 * 60,
        "w" => 7 * 24 * 60 * 60,
        _ => return None,
    };
    let count: u64 = count.parse().ok()?;
    count.checked_mul(seconds).map(Duration::from_secs)
}
