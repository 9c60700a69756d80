//! The row keys of locks, their leases and their wait queues.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision, STAMP_LEN};

use super::{Key, just_after};

/// Returns the key prefix of the rows of the lock on an inode.
pub fn lock_of_inode(ino: u64) -> Bytes {
    Key::tag(b'k', 9).bytes(b"i").number(ino).done()
}

/// Returns the key prefix of the rows of the lock on a free-form name.
pub fn lock_of_name(name: &str) -> Bytes {
    let key = Key::tag(b'k', 2 + name.len());
    key.bytes(b"n").text(name).zero().done()
}

/// Returns the key prefix of a lock's leases. The stamp completes the key.
pub fn lock_leases(lock: &[u8]) -> Bytes {
    Key(lock.into()).bytes(b"h").done()
}

/// Returns the key prefix of a lock's waiters. The stamp completes the key.
pub fn lock_queue(lock: &[u8]) -> Bytes {
    Key(lock.into()).bytes(b"w").done()
}

/// Returns the key that a commit wrote by stamping `prefix`.
pub fn stamped(prefix: &[u8], stamp: Revision) -> Bytes {
    Key(prefix.into()).number(stamp.0).done()
}

/// Returns the range of the rows that were stamped by commits after `after`.
pub fn stamped_after(prefix: &[u8], after: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(Bytes::copy_from_slice(prefix));
    range.start = just_after(prefix, after);
    range
}

pub fn all_locks() -> KeyRange {
    KeyRange::prefix(&b"k"[..])
}

/// Returns the range of the locks on files and directories, which sort before the locks on names.
pub fn locks_of_inodes() -> KeyRange {
    KeyRange::prefix(&b"ki"[..])
}

/// The parsed key of a lock's row.
#[derive(Debug, PartialEq, Eq)]
pub struct LockRow<'k> {
    /// The key prefix of the lock's rows.
    pub lock: &'k [u8],
    pub on: LockOn<'k>,
    /// True for a lease, and false for a waiter.
    pub is_lease: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LockOn<'k> {
    Inode(u64),
    Name(&'k str),
}

/// Parses the key of a lock's row.
pub fn parse_lock(key: &[u8]) -> Option<LockRow<'_>> {
    let (rest, _) = key.split_last_chunk::<STAMP_LEN>()?;
    let (tag, lock) = rest.split_last()?;
    let is_lease = match tag {
        b'h' => true,
        b'w' => false,
        _ => return None,
    };
    let on = match lock.split_at_checked(2)? {
        (b"ki", ino) => LockOn::Inode(u64::from_be_bytes(ino.try_into().ok()?)),
        (b"kn", name) => LockOn::Name(std::str::from_utf8(name.strip_suffix(&[0])?).ok()?),
        _ => return None,
    };
    Some(LockRow { lock, on, is_lease })
}

#[cfg(test)]
mod tests;
