//! Lineage records, which describe where a file's content came from.

use nexus_kernel::{Error, Result, Revision};
use prost::Message;

use crate::path::shown;
use crate::records::unreadable;

/// The maximum length in bytes of the name of a source outside the zone.
pub const SOURCE_BYTES_MAX: usize = 4_096;

macro_rules! source_kinds {
    ($($(#[$doc:meta])* $name:ident = $code:literal $text:literal),* $(,)?) => {
        /// How a content was derived from its source.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum SourceKind { $($(#[$doc])* $name),* }

        impl SourceKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            const fn code(self) -> u32 {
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

source_kinds! {
    /// The content was copied.
    Copy = 1 "copy",
    /// The content was edited in place.
    Edit = 2 "edit",
    /// The file was rolled back to an earlier version.
    Rollback = 3 "rollback",
    /// The content was restored from a past state of the zone.
    Restore = 4 "restore",
    /// The content was merged from this source, and possibly from others.
    Merge = 5 "merge",
    /// The content was imported from outside the zone.
    Import = 6 "import",
    /// The content was forked together with its directory.
    Fork = 7 "fork",
    /// An undo restored the previous content.
    Undo = 8 "undo",
}

impl std::str::FromStr for SourceKind {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::ALL.iter().find(|kind| kind.as_str() == text);
        found
            .copied()
            .ok_or_else(|| Error::invalid("unknown kind of source").with("kind", shown(text)))
    }
}

/// The source of a content.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    pub kind: SourceKind,
    pub origin: Origin,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Origin {
    /// An inode of this zone, in the state that began at `since`. `None` means the commit that
    /// derives from it.
    Inode {
        ino: u64,
        version: u64,
        since: Option<Revision>,
        /// A path that the inode had at that time.
        path: String,
    },
    /// A source outside the zone, under the name that the importer gave.
    External(String),
}

/// The sources from which one commit derived an inode's content.
#[derive(Clone, PartialEq, Message)]
pub struct DerivedRecord {
    #[prost(sfixed64, tag = "1")]
    pub time: i64,
    #[prost(string, tag = "2")]
    pub actor: String,
    /// A path that the inode had at that time.
    #[prost(string, tag = "3")]
    pub path: String,
    /// The version of the inode after the commit.
    #[prost(uint64, tag = "4")]
    pub version: u64,
    #[prost(message, repeated, tag = "5")]
    pub sources: Vec<SourceRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub struct SourceRecord {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// The source inode, or 0 for a source outside the zone.
    #[prost(uint64, tag = "2")]
    pub ino: u64,
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The revision at which the source's state began, or 0 for this commit.
    #[prost(uint64, tag = "4")]
    pub since: u64,
    /// A path that the source had at that time, or the name of a source outside the zone.
    #[prost(string, tag = "5")]
    pub path: String,
}

impl From<Source> for SourceRecord {
    fn from(source: Source) -> Self {
        let kind = source.kind.code();
        match source.origin {
            Origin::Inode {
                ino,
                version,
                since,
                path,
            } => Self {
                kind,
                ino,
                version,
                since: since.map_or(0, |since| since.0),
                path,
            },
            Origin::External(path) => Self {
                kind,
                path,
                ..Self::default()
            },
        }
    }
}

impl SourceRecord {
    pub fn source_kind(&self) -> Result<SourceKind> {
        let kinds = SourceKind::ALL.iter();
        let mut kinds = kinds.filter(|kind| kind.code() == self.kind);
        kinds.next().copied().ok_or_else(|| unreadable("source"))
    }
}

/// Validates the name of a source outside the zone.
pub fn check_external(source: &str) -> Result<()> {
    if source.is_empty() || source.contains(char::is_control) {
        return Err(Error::invalid(
            "the name of a source must be non-empty text without control characters, such \
             as file:///home/me/notes.txt",
        )
        .with("source", shown(source)));
    }
    if source.len() > SOURCE_BYTES_MAX {
        return Err(
            Error::limit("the name of a source can have at most 4096 bytes")
                .with("bytes", source.len()),
        );
    }
    Ok(())
}
