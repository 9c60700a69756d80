//! The row keys of snapshots, pins and retention policies, which determine how long history is
//! kept.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision};

use super::{Key, two_numbers};

pub fn snapshot(name: &str) -> Bytes {
    Key::tag(b'g', name.len()).text(name).done()
}

/// Returns the range of all snapshots, optionally only those with names after `after`.
pub fn all_snapshots(after: Option<&str>) -> KeyRange {
    let mut range = KeyRange::prefix(snapshot(""));
    if let Some(name) = after {
        range.start = Key::tag(b'g', 1 + name.len()).text(name).zero().done();
    }
    range
}

/// Extracts the name from the key of a snapshot.
pub fn parse_snapshot(key: &[u8]) -> nexus_kernel::Result<&str> {
    let name = key.get(1..).and_then(|name| std::str::from_utf8(name).ok());
    name.ok_or_else(|| crate::errors::unreadable("name of a snapshot"))
}

pub fn numbered_snapshot(directory: u64, number: u64) -> Bytes {
    Key::tag(b'G', 16).number(directory).number(number).done()
}

pub fn all_numbered_snapshots() -> KeyRange {
    KeyRange::prefix(&b"G"[..])
}

/// Extracts the directory and the number from the key of a numbered snapshot. Number 0 is the
/// directory's counter.
pub fn parse_numbered_snapshot(key: &[u8]) -> Option<(u64, u64)> {
    two_numbers(key.get(1..)?)
}

/// Returns the key prefix with which a commit pins its own revision.
pub fn own_pin() -> Bytes {
    Bytes::from_static(b"P")
}

/// Returns the key of the pin that `holder` has on a revision.
pub fn pin(revision: Revision, holder: &str) -> Bytes {
    Key::tag(b'P', 8 + holder.len())
        .number(revision.0)
        .text(holder)
        .done()
}

/// Returns the range of the pins from `since` up to, but excluding, `end`.
pub fn pins_between(since: Revision, end: Revision) -> KeyRange {
    KeyRange {
        start: pin(since, ""),
        end: pin(end, ""),
    }
}

/// Extracts the revision from the key of a pin.
pub fn pinned_revision(key: &[u8]) -> Revision {
    let revision = key.get(1..).and_then(|key| key.first_chunk());
    Revision(revision.map_or(0, |revision| u64::from_be_bytes(*revision)))
}

pub fn pins_of(revision: Revision) -> KeyRange {
    KeyRange::prefix(pin(revision, ""))
}

pub fn retention(pattern: &str) -> Bytes {
    Key::tag(b'y', pattern.len()).text(pattern).done()
}

pub fn all_retention() -> KeyRange {
    KeyRange::prefix(&b"y"[..])
}
