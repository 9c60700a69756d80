//! The row keys of change feed cursors.

use bytes::Bytes;
use nexus_kernel::KeyRange;

use super::Key;

/// Returns the key of the row that counts a principal's cursors.
pub fn cursor_owner(owner: &str) -> Bytes {
    Key::tag(b'b', 1 + owner.len()).text(owner).zero().done()
}

pub fn cursor(owner: &str, name: &str) -> Bytes {
    Key::tag(b'b', 1 + owner.len() + name.len())
        .text(owner)
        .zero()
        .text(name)
        .done()
}

/// Returns the range of a principal's cursors, excluding the row that counts them.
pub fn cursors(owner: &str) -> KeyRange {
    let mut range = KeyRange::prefix(cursor_owner(owner));
    range.start = Key::tag(b'b', 2 + owner.len())
        .text(owner)
        .zero()
        .zero()
        .done();
    range
}

pub fn all_cursors() -> Bytes {
    Bytes::from_static(b"b")
}

/// Extracts the owner and name from the key of a cursor. Returns `None` for an owner's count row.
pub fn parse_cursor(key: &[u8]) -> Option<(&str, &str)> {
    let text = std::str::from_utf8(key.get(1..)?).ok()?;
    text.split_once('\0').filter(|(_, name)| !name.is_empty())
}
