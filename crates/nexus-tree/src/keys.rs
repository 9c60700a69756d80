//! The layout of row keys in the metastore, with one function for each kind of row. A key prefix is
//! completed by `Op::PutStamped`, which appends the commit's revision (the stamp).
//!
//! In the table, "lock" is either `i` and an ino, or `n`, a free-form name and 0.
//!
//! Numbers are big-endian, so byte order equals numeric order. A name that is followed by further
//! fields ends in a zero byte, which names cannot contain.
//!
//! | tag | key | value |
//! | --- | --- | --- |
//! | `i` | ino | [`InodeRecord`](crate::records::InodeRecord) |
//! | `d` | parent ino, name | [`DentryRecord`](crate::records::DentryRecord) |
//! | `t` | directory ino | the time at which its entries last changed (8 bytes, only increases) |
//! | `h` | ino, end revision | the state of the inode until that revision |
//! | `e` | parent ino, name, 0, end revision | the dentry until that revision |
//! | `l` | revision | an operation record, or its first row |
//! | `L` | number from 1, revision | a continuation row of an operation record that exceeds one value |
//! | `k` | lock, `h`, revision | a lease; the revision is its token |
//! | `k` | lock, `w`, revision | a waiter in the queue for a lease |
//! | `x` | ino, metadata key | a custom metadata value |
//! | `z` | ino, metadata key, 0, end revision | the metadata value until that revision |
//! | `m` | metadata key, 0, ino | empty; an index of inodes by metadata key |
//! | `p` | ino, parent ino, name | empty; an additional name (hard link) of an inode |
//! | `c` | etag | the reference count of a blob (signed counter) |
//! | `f` | etag | the reference count of a manifest (signed counter) |
//! | `n` | etag, offset | one page of the chunk list of a large content |
//! | `D` | id | a [`Delta`](crate::content::Delta); the id is the hash of the value |
//! | `F` | id | the reference count of a delta (signed counter) |
//! | `o` | ino | an unlinked inode that is still open |
//! | `q` | directory ino, revision | a detached tree that awaits purging; empty while it is intact |
//! | `b` | owner, 0 | the number of change feed cursors that a principal has |
//! | `b` | owner, 0, name | a cursor of the change feed |
//! | `u` | revision | marks an operation as undone by the commit that the row names, or that wrote it |
//! | `s` | name | a setting |
//! | `r` | 1 if secret or 0, service, 0, name | a service row |
//! | `R` | the same, 0, end revision | the service row until that revision |
//! | `v` | name | the filesystem's own variables: format, counters, and [transactions across zones](crate::prepared) |
//! | `j` | session, 0, revision | empty; an index of operations by session |
//! | `g` | name | a snapshot |
//! | `G` | directory ino, number | the name of a snapshot of the directory; under 0, the last number used |
//! | `a` | ino, revision | [`DerivedRecord`](crate::source::DerivedRecord): the sources of that commit's content |
//! | `A` | source ino, ino, revision | empty; an index of the inodes derived from an inode |
//! | `y` | pattern | the retention policy for matching paths |
//! | `P` | revision, holder | a pin that keeps a revision readable, and its expiry |
//! | `wp` | part | [`PartRecord`](crate::forks::PartRecord): the origin of a fork's inodes |
//! | `wm` | fork, target directory ino | the last merge of a fork into a directory |
//! | `wb` | part of an inode, parent ino, name | as in `d`, for a name whose directory is in another part |
//! | `wx` | ino | empty; marks a fork's inode as having its own metadata rows |
//! | `wr` | ino, parent ino, name | empty; a former additional name of an inode |
//! | `wu` | fork, revision | [`UpdateRecord`](crate::forks::UpdateRecord): a later base of a fork |
//! | `wo` | fork, row key, 0, end revision or 0 | a [span](crate::forks::epochs) in which a fork had that row |
//! | `wc` | fork, ino, kind | [`ConflictRecord`](crate::forks::epochs::ConflictRecord): a conflict that an update left |
//! | `wn` | directory ino | a registered workspace |
//! | `wt` | directory ino | empty; rewritten when the names in a fork's directory change |
//!
//! An inode or name that was removed from a fork has an empty `i` or `d` row (a whiteout), which
//! hides the origin's entry.

use bytes::{BufMut, Bytes, BytesMut};
use nexus_kernel::{KeyRange, Revision, STAMP_LEN};

pub const NEXT_INO: &[u8] = b"vnext-ino";
pub const FORMAT: &[u8] = b"vformat";
/// Rewritten by every change that moves or detaches a directory, so that a commit can detect that
/// its paths were resolved before that change.
pub const TOPOLOGY: &[u8] = b"vtopology";

/// Rewritten whenever a file gets a name in a directory of another part, so that a concurrent fork
/// does not miss it. For a directory, `TOPOLOGY` is rewritten instead.
pub const FILES_CROSSED: &[u8] = b"vfiles-crossed";

/// The oldest readable revision, as 8 bytes. The row is absent while all revisions are readable.
pub const COMPACTED: &[u8] = b"vcompacted";
/// The next part number to allocate to a fork.
pub const NEXT_PART: &[u8] = b"vnext-part";

/// The progress of history collection. Each collector step and each pin of a past revision
/// compare-and-swaps this row.
pub const COLLECTING: &[u8] = b"vcollecting";
/// This row never exists. A commit that frees space or revokes rights deletes it, because only
/// commits with a deletion may use a store's reserved space on a full disk.
pub const ROOM: &[u8] = b"vroom";
/// The prefix of the settings that hold work queues. The settings below `tasks/` are jobs.
pub const TASKS: &[u8] = b"swork/";

mod contents;
mod cursors;
mod forks;
mod history;
mod locks;
mod services;
mod updates;

pub use contents::{
    DELTA_COUNT_TAG, MANIFEST_TAG, all_delta_references, all_manifest_references, all_references,
    content_references, delta, delta_references, manifest, manifest_page, manifest_references,
    parse_references, references,
};
pub use cursors::{all_cursors, cursor, cursor_owner, cursors, parse_cursor};
pub use forks::{
    all_borders, all_merges, all_parts, all_workspaces, border, borders_into, fork_pin,
    former_name, former_names, merge_pin, merged, merges_of, names_of_fork, own_metadata,
    parse_border, parse_former_name, parse_merged, part, workspace,
};
pub use history::{
    all_numbered_snapshots, all_retention, all_snapshots, numbered_snapshot, own_pin,
    parse_numbered_snapshot, parse_snapshot, pin, pinned_revision, pins_between, pins_of,
    retention, snapshot,
};
pub use locks::{
    LockOn, all_locks, lock_leases, lock_of_inode, lock_of_name, lock_queue, locks_of_inodes,
    parse_lock, stamped, stamped_after,
};
pub use services::{
    all_service_rows, is_secret, service_history, service_history_after, service_row,
};
pub use updates::{
    conflict_pin, fork_conflict, fork_conflicts, fork_update, fork_updates_between,
    fork_updates_until, is_update, open_span, rows_of_updates, span, spanned_row, spans_between,
    updated_fork,
};

pub const LOG_TAG: u8 = b'l';
const LOG_MORE_TAG: u8 = b'L';
pub const PURGE_TAG: u8 = b'q';

struct Key(BytesMut);

impl Key {
    fn tag(tag: u8, capacity: usize) -> Self {
        let mut bytes = BytesMut::with_capacity(1 + capacity);
        bytes.put_u8(tag);
        Self(bytes)
    }

    fn number(mut self, number: u64) -> Self {
        self.0.put_u64(number);
        self
    }

    fn text(mut self, text: &str) -> Self {
        self.0.put_slice(text.as_bytes());
        self
    }

    fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.put_slice(bytes);
        self
    }

    fn zero(mut self) -> Self {
        self.0.put_u8(0);
        self
    }

    fn done(self) -> Bytes {
        self.0.freeze()
    }
}

pub fn inode(ino: u64) -> Bytes {
    Key::tag(b'i', 8).number(ino).done()
}

/// Returns the range of all rows.
pub fn everything() -> KeyRange {
    KeyRange {
        start: Bytes::new(),
        end: Bytes::from_static(&[0xFF]),
    }
}

/// Returns whether a row is part of the history, which retention can remove.
pub fn is_history(key: &[u8]) -> bool {
    key.first()
        .is_some_and(|tag| b"hezlLjuaARDFgGP".contains(tag))
}

/// Returns whether a row belongs neither to a file nor to the history.
pub fn is_bookkeeping(key: &[u8]) -> bool {
    key.first().is_some_and(|tag| b"srvkby".contains(tag))
}

pub fn all_inodes() -> KeyRange {
    KeyRange::prefix(&b"i"[..])
}

pub fn dentry(parent: u64, name: &str) -> Bytes {
    Key::tag(b'd', 8 + name.len())
        .number(parent)
        .text(name)
        .done()
}

/// Returns the range of the names in a directory, optionally only those after `after`.
pub fn dentries(parent: u64, after: Option<&str>) -> KeyRange {
    let mut range = KeyRange::prefix(Key::tag(b'd', 8).number(parent).done());
    if let Some(name) = after {
        range.start = Key::tag(b'd', 9 + name.len())
            .number(parent)
            .text(name)
            .zero()
            .done();
    }
    range
}

pub fn all_dentries() -> KeyRange {
    KeyRange::prefix(&b"d"[..])
}

pub fn directory_time(ino: u64) -> Bytes {
    Key::tag(b't', 8).number(ino).done()
}

/// Returns the key prefix of an inode's superseded states.
pub fn inode_history(ino: u64) -> Bytes {
    Key::tag(b'h', 8 + STAMP_LEN).number(ino).done()
}

/// Returns the key of the inode state that was superseded at `end`.
pub fn ended_inode(ino: u64, end: Revision) -> Bytes {
    Key::tag(b'h', 16).number(ino).number(end.0).done()
}

/// Returns the range of an inode's states that were superseded after `after`.
pub fn inode_history_after(ino: u64, after: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(inode_history(ino));
    range.start = just_after(&range.start, after);
    range
}

/// Returns the range of all superseded states of an inode.
pub fn inode_history_of(ino: u64) -> KeyRange {
    KeyRange::prefix(inode_history(ino))
}

/// Returns the range of an inode's states that were superseded before `before`.
pub fn inode_history_before(ino: u64, before: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(inode_history(ino));
    range.end = Key::tag(b'h', 16).number(ino).number(before.0).done();
    range
}

pub fn all_inode_history() -> KeyRange {
    KeyRange::prefix(&b"h"[..])
}

pub fn dentry_history(parent: u64, name: &str) -> Bytes {
    Key::tag(b'e', 9 + name.len() + STAMP_LEN)
        .number(parent)
        .text(name)
        .zero()
        .done()
}

pub fn dentry_history_after(parent: u64, name: &str, after: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(dentry_history(parent, name));
    range.start = just_after(&range.start, after);
    range
}

/// Returns the range of a directory's superseded dentries, optionally only those after `after`.
pub fn dentries_history(parent: u64, after: Option<&str>) -> KeyRange {
    let mut range = KeyRange::prefix(Key::tag(b'e', 8).number(parent).done());
    if let Some(name) = after {
        range.start = Key::tag(b'e', 9 + name.len())
            .number(parent)
            .text(name)
            .bytes(&[1])
            .done();
    }
    range
}

/// Extracts the name and end revision from the key of a superseded dentry.
pub fn parse_dentry_history(key: &[u8]) -> Option<(&str, Revision)> {
    let (rest, end) = key.get(9..)?.split_last_chunk::<STAMP_LEN>()?;
    let name = std::str::from_utf8(rest.strip_suffix(&[0])?).ok()?;
    Some((name, Revision(u64::from_be_bytes(*end))))
}

pub fn log_prefix() -> Bytes {
    Bytes::from_static(b"l")
}

/// Returns the key of a commit's operation record.
pub fn log(revision: Revision) -> Bytes {
    Key::tag(LOG_TAG, STAMP_LEN).number(revision.0).done()
}

/// Returns the range of the operation records after `after`, up to and including `until`.
pub fn log_between(after: Revision, until: Revision) -> KeyRange {
    KeyRange {
        start: just_after(&[LOG_TAG], after),
        end: just_after(&[LOG_TAG], until),
    }
}

/// Returns the key prefix of a continuation row of an operation record.
pub fn log_more(row: u32) -> Bytes {
    let mut key = Key::tag(LOG_MORE_TAG, 4 + STAMP_LEN);
    key.0.put_u32(row);
    key.done()
}

/// Returns the key of a continuation row of a commit's operation record.
pub fn log_more_at(row: u32, revision: Revision) -> Bytes {
    Key(log_more(row).into()).number(revision.0).done()
}

/// Extracts the row number and revision from the key of a continuation row.
pub fn parse_log_more(key: &[u8]) -> Option<(u32, Revision)> {
    let (row, stamp) = key.get(1..)?.split_first_chunk::<4>()?;
    let stamp = u64::from_be_bytes(stamp.try_into().ok()?);
    Some((u32::from_be_bytes(*row), Revision(stamp)))
}

/// Returns the key prefix of a session's entries in the session index.
pub fn session_log(session: &str) -> Bytes {
    Key::tag(b'j', 1 + session.len() + STAMP_LEN)
        .text(session)
        .zero()
        .done()
}

/// Returns the range of a session's operations after `after`, up to and including `until`.
pub fn session_log_between(session: &str, after: Revision, until: Revision) -> KeyRange {
    let prefix = session_log(session);
    KeyRange {
        start: just_after(&prefix, after),
        end: just_after(&prefix, until),
    }
}

pub fn metadata(ino: u64, key: &str) -> Bytes {
    Key::tag(b'x', 8 + key.len()).number(ino).text(key).done()
}

pub fn all_metadata(ino: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'x', 8).number(ino).done())
}

pub fn metadata_history(ino: u64, key: &str) -> Bytes {
    Key::tag(b'z', 9 + key.len() + STAMP_LEN)
        .number(ino)
        .text(key)
        .zero()
        .done()
}

pub fn metadata_history_after(ino: u64, key: &str, after: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(metadata_history(ino, key));
    range.start = just_after(&range.start, after);
    range
}

pub fn all_metadata_history(ino: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'z', 8).number(ino).done())
}

pub fn metadata_index(key: &str, ino: u64) -> Bytes {
    Key::tag(b'm', 9 + key.len())
        .text(key)
        .zero()
        .number(ino)
        .done()
}

/// Returns the index range of the inodes after `after` that have a metadata key.
pub fn metadata_index_after(key: &str, after: u64) -> KeyRange {
    let mut range = KeyRange::prefix(Key::tag(b'm', 1 + key.len()).text(key).zero().done());
    range.start = metadata_index(key, after.saturating_add(1));
    range
}

pub fn extra_name(ino: u64, parent: u64, name: &str) -> Bytes {
    Key::tag(b'p', 16 + name.len())
        .number(ino)
        .number(parent)
        .text(name)
        .done()
}

pub fn extra_names(ino: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'p', 8).number(ino).done())
}

/// Extracts the parent and name from the key of an additional name.
pub fn parse_extra_name(key: &[u8]) -> Option<(u64, &str)> {
    let (parent, name) = key.get(9..)?.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*parent), std::str::from_utf8(name).ok()?))
}

pub fn orphan(ino: u64) -> Bytes {
    Key::tag(b'o', 8).number(ino).done()
}

pub fn all_orphans() -> KeyRange {
    KeyRange::prefix(&b"o"[..])
}

/// Returns the key prefix of a detached tree's entry in the purge queue.
pub fn purge_entry(ino: u64) -> Bytes {
    Key::tag(PURGE_TAG, 8 + STAMP_LEN).number(ino).done()
}

/// Returns the range of a tree's entries in the purge queue. There is at most one.
pub fn purges_of(ino: u64) -> KeyRange {
    KeyRange::prefix(purge_entry(ino))
}

/// Returns the key of the row that marks an operation as undone.
pub fn undo_mark(revision: Revision) -> Bytes {
    Key::tag(b'u', 8).number(revision.0).done()
}

/// Returns the range of the undo marks from `from` to `to`, inclusive.
pub fn undo_marks(from: Revision, to: Revision) -> KeyRange {
    KeyRange {
        start: undo_mark(from),
        end: just_after(b"u", to),
    }
}

/// Extracts the directory from the key of a detached tree.
pub fn purged(key: &[u8]) -> u64 {
    let top = key.get(1..).and_then(|key| key.first_chunk());
    top.map_or(0, |top| u64::from_be_bytes(*top))
}

pub fn purge_queue() -> KeyRange {
    KeyRange::prefix(&b"q"[..])
}

/// Returns the key prefix of an inode's lineage records.
pub fn derivation(ino: u64) -> Bytes {
    Key::tag(b'a', 8 + STAMP_LEN).number(ino).done()
}

/// Returns the key of an inode's lineage record at one revision.
pub fn derivation_at(ino: u64, at: Revision) -> Bytes {
    Key(derivation(ino).into()).number(at.0).done()
}

/// Returns the range of an inode's lineage records up to a revision.
pub fn derivations_until(ino: u64, until: Revision) -> KeyRange {
    let start = derivation(ino);
    let end = just_after(&start, until);
    KeyRange { start, end }
}

/// Returns the key prefix of the index entries that link `source` to a derived inode.
pub fn descendant(source: u64, ino: u64) -> Bytes {
    Key::tag(b'A', 16 + STAMP_LEN)
        .number(source)
        .number(ino)
        .done()
}

/// Returns the key of the index entry for an inode derived from `source` at a revision.
pub fn descendant_at(source: u64, ino: u64, at: Revision) -> Bytes {
    Key(descendant(source, ino).into()).number(at.0).done()
}

/// Extracts the derived inode from the key of a lineage record.
pub fn derived_inode(key: &[u8]) -> u64 {
    let ino = key.get(1..).and_then(|key| key.first_chunk());
    ino.map_or(0, |ino| u64::from_be_bytes(*ino))
}

/// Returns the index range of the inodes derived from `source`.
pub fn descendants(source: u64) -> KeyRange {
    KeyRange::prefix(Key::tag(b'A', 8).number(source).done())
}

/// Extracts the derived inode and the revision from the key of a lineage index entry.
pub fn parse_descendant(key: &[u8]) -> Option<(u64, Revision)> {
    let (ino, stamp) = key.get(9..)?.split_first_chunk::<8>()?;
    let stamp = stamp.first_chunk::<STAMP_LEN>()?;
    let stamp = Revision(u64::from_be_bytes(*stamp));
    Some((u64::from_be_bytes(*ino), stamp))
}

/// The prefix of the settings that record the intended changes of attached stores.
pub const INTENTS: &str = "intents/";

pub fn is_intent(key: &[u8]) -> bool {
    key.strip_prefix(b"s")
        .is_some_and(|name| name.starts_with(INTENTS.as_bytes()))
}

pub fn setting(name: &str) -> Bytes {
    Key::tag(b's', name.len()).text(name).done()
}

/// Returns the first key after `prefix` stamped with `stamp`, even for the maximum revision.
fn just_after(prefix: &[u8], stamp: Revision) -> Bytes {
    Key(prefix.into()).number(stamp.0).zero().done()
}

/// Returns the number in the last eight bytes of a key: its ino, offset or stamp.
pub fn last_number(key: &[u8]) -> u64 {
    key.last_chunk::<8>()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Returns the two numbers at the start of `bytes`.
fn two_numbers(bytes: &[u8]) -> Option<(u64, u64)> {
    let (first, rest) = bytes.split_first_chunk::<8>()?;
    let second = rest.first_chunk::<8>()?;
    Some((u64::from_be_bytes(*first), u64::from_be_bytes(*second)))
}

/// Returns the first key after `key`.
pub fn next_key(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

#[cfg(test)]
mod tests;
