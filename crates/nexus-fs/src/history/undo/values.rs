//! The parts of an inode that an undo restores separately: its content, its attributes and its
//! names.

use bytes::Bytes;
use nexus_kernel::Revision;

use super::UndoLines;
use crate::records::{ExternalRecord, InodeRecord};

/// The content of a file, with its size, modification time and author.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    pub etag: Bytes,
    pub place: u32,
    pub inline: Bytes,
    pub size: u64,
    pub modified: i64,
    pub author: String,
    /// The location of the content, if it exists only in an attached store.
    pub external: Option<ExternalRecord>,
}

/// Ignores the author and the time. An undo renews both in the content that it restores, and a later
/// undo must still recognise that content as the earlier one. Also ignores the form in which the bytes
/// are stored.
impl PartialEq for Contents {
    fn eq(&self, other: &Self) -> bool {
        (&self.etag, self.size, &self.external) == (&other.etag, other.size, &other.external)
    }
}

impl Contents {
    pub(super) fn of(record: &InodeRecord) -> Option<Self> {
        (record.links > 0).then(|| Self {
            etag: record.etag.clone(),
            place: record.place,
            inline: record.inline.clone(),
            size: record.size,
            modified: record.modified,
            author: record.author.clone(),
            external: record.external_content().cloned(),
        })
    }

    /// Returns an inode record with this content, for reading it.
    pub(super) fn as_record(&self) -> InodeRecord {
        InodeRecord {
            etag: self.etag.clone(),
            place: self.place,
            inline: self.inline.clone(),
            size: self.size,
            external: self.external.clone(),
            ..InodeRecord::default()
        }
    }

    /// Returns whether equal contents also use the same blob, manifest or delta.
    pub(super) fn is_stored_like(&self, other: &Self) -> bool {
        (self.place, &self.inline) == (other.place, &other.inline)
    }

    /// Returns whether a record has the same bytes.
    pub(super) fn is_in(&self, record: &InodeRecord) -> bool {
        (&self.etag, self.size) == (&record.etag, record.size)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Attributes {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub owner: String,
    pub accessed: i64,
}

impl Attributes {
    pub(super) fn of(record: &InodeRecord) -> Option<Self> {
        (record.links > 0).then(|| Self {
            mode: record.mode,
            uid: record.uid,
            gid: record.gid,
            owner: record.owner.clone(),
            accessed: record.accessed,
        })
    }
}

/// Returns the link count and primary name that an inode records.
pub(super) fn naming(record: &InodeRecord) -> Option<(u32, u64, String)> {
    (record.links > 0).then(|| (record.links, record.parent, record.name.clone()))
}

/// A text with our lines removed.
#[derive(Clone, Debug)]
pub(super) struct Merged {
    pub text: Bytes,
    /// Whether the file already has this text.
    pub is_now: bool,
    /// Lines that foreign writes changed after ours. They remain as those writes left them.
    pub odds: Vec<UndoLines>,
    /// The content before our first change, parts of which this text restores.
    pub before: Option<Contents>,
    /// The foreign writes that the text was merged with.
    pub by: Vec<Revision>,
}
