//! The keys of forks, their merges and workspaces.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision};

use super::{Key, pin, two_numbers};

pub fn part(part: u64) -> Bytes {
    Key::tag(b'w', 9).text("p").number(part).done()
}

/// Returns the key of the pin on a fork's base revision.
pub fn fork_pin(base: Revision, fork: u64) -> Bytes {
    pin(base, &format!("fork {fork}"))
}

pub fn all_parts() -> KeyRange {
    KeyRange::prefix(&b"wp"[..])
}

pub fn workspace(directory: u64) -> Bytes {
    Key::tag(b'w', 9).text("n").number(directory).done()
}

pub fn all_workspaces() -> KeyRange {
    KeyRange::prefix(&b"wn"[..])
}

pub fn merged(fork: u64, target: u64) -> Bytes {
    let key = Key::tag(b'w', 17).text("m");
    key.number(fork).number(target).done()
}

pub fn all_merges() -> KeyRange {
    KeyRange::prefix(&b"wm"[..])
}

/// Extracts the fork and the target from the key of a merge record.
pub fn parse_merged(key: &[u8]) -> Option<(u64, u64)> {
    two_numbers(key.get(2..)?)
}

/// Returns the range of a fork's merge records.
pub fn merges_of(fork: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'w', 9).text("m").number(fork).done())
}

/// Returns the key of the pin on the revision of a fork that was last merged.
pub fn merge_pin(merged: Revision, fork: u64, target: u64) -> Bytes {
    pin(merged, &format!("fork {fork} merged into {target}"))
}

/// Returns the key of a name whose directory is in a different part from its inode.
pub fn border(part: u64, parent: u64, name: &str) -> Bytes {
    let key = Key::tag(b'w', 17 + name.len()).text("b");
    key.number(part).number(parent).text(name).done()
}

/// Returns the range of the names in other parts that point into `part`.
pub fn borders_into(part: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'w', 9).text("b").number(part).done())
}

pub fn all_borders() -> KeyRange {
    KeyRange::prefix(&b"wb"[..])
}

/// Extracts the inode's part and the parent from a key that `border` returned.
pub fn parse_border(key: &[u8]) -> Option<(u64, u64)> {
    two_numbers(key.get(2..)?)
}

pub fn own_metadata(ino: u64) -> Bytes {
    Key::tag(b'w', 9).text("x").number(ino).done()
}

pub fn names_of_fork(directory: u64) -> Bytes {
    Key::tag(b'w', 9).text("t").number(directory).done()
}

pub fn former_name(ino: u64, parent: u64, name: &str) -> Bytes {
    let key = Key::tag(b'w', 17 + name.len()).text("r");
    key.number(ino).number(parent).text(name).done()
}

pub fn former_names(ino: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'w', 9).text("r").number(ino).done())
}

/// Extracts the inode, parent and name from the key of a former name.
pub fn parse_former_name(key: &[u8]) -> Option<(u64, u64, &str)> {
    let (ino, rest) = key.get(2..)?.split_first_chunk::<8>()?;
    let (parent, name) = rest.split_first_chunk::<8>()?;
    let name = std::str::from_utf8(name).ok()?;
    Some((u64::from_be_bytes(*ino), u64::from_be_bytes(*parent), name))
}
