//! The row keys that the updates of a fork write.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision};

use super::{Key, just_after, last_number, pin};

fn of_fork(kind: &str, fork: u64) -> Key {
    Key::tag(b'w', 25).text(kind).number(fork)
}

pub fn is_update(key: &[u8]) -> bool {
    key.starts_with(b"wu")
}

/// Returns the key prefix of a fork's updates.
pub fn fork_update(fork: u64) -> Bytes {
    of_fork("u", fork).done()
}

/// Returns the range of a fork's updates up to and including `until`.
pub fn fork_updates_until(fork: u64, until: Revision) -> KeyRange {
    let start = fork_update(fork);
    let end = just_after(&start, until);
    KeyRange { start, end }
}

/// Returns the range of a fork's updates after `after`, up to and including `until`.
pub fn fork_updates_between(fork: u64, after: Revision, until: Revision) -> KeyRange {
    let prefix = fork_update(fork);
    KeyRange {
        start: just_after(&prefix, after),
        end: just_after(&prefix, until),
    }
}

/// Returns the key prefix of the ended spans in which a fork had the row `key`.
pub fn span(fork: u64, key: &[u8]) -> Bytes {
    of_fork("o", fork).bytes(key).zero().done()
}

/// Returns the key of the span of a row that the fork still has.
pub fn open_span(fork: u64, key: &[u8]) -> Bytes {
    of_fork("o", fork).bytes(key).zero().number(0).done()
}

/// Returns the range of the spans that ended after `after`, up to and including `until`.
pub fn spans_between(fork: u64, key: &[u8], after: Revision, until: Revision) -> KeyRange {
    let prefix = span(fork, key);
    KeyRange {
        start: just_after(&prefix, after),
        end: just_after(&prefix, until),
    }
}

/// Extracts the fork from the key of an update or a span.
pub fn updated_fork(key: &[u8]) -> u64 {
    last_number(key.get(..10).unwrap_or_default())
}

/// Extracts the key of the fork's row from the key of a span.
pub fn spanned_row(key: &[u8]) -> &[u8] {
    let end = key.len().saturating_sub(9);
    key.get(10..end).unwrap_or_default()
}

pub fn fork_conflict(fork: u64, ino: u64, kind: u32) -> Bytes {
    of_fork("c", fork).number(ino).number(kind.into()).done()
}

pub fn fork_conflicts(fork: u64) -> KeyRange {
    KeyRange::prefix(of_fork("c", fork).done())
}

/// Returns the key of the pin on the common ancestor of a conflict.
pub fn conflict_pin(base: Revision, fork: u64) -> Bytes {
    pin(base, &format!("conflict in fork {fork}"))
}

/// Returns the ranges of all rows that the updates of a fork have written.
pub fn rows_of_updates(fork: u64) -> [KeyRange; 3] {
    ["u", "o", "c"].map(|kind| KeyRange::prefix(of_fork(kind, fork).done()))
}
