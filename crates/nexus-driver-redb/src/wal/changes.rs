//! The encoding of changes in a log record, and the buffer of changes that are not yet logged.
//!
//! A change is a tag followed by its fields. Numbers are little-endian, and a byte string follows
//! its 32-bit length. Changes hold the resulting rows instead of the operations, so replaying them
//! over a database that already has some of them gives the same result.

use bytes::{Buf, BufMut, Bytes};
use nexus_kernel::{KeyRange, Revision, TxnId, Value};

use super::CHANGES_BYTES_MAX;
use crate::memtable::Memtable;

/// A key, the revision that wrote it, and its value.
const PUT: u8 = 1;
/// A key.
const DELETE: u8 = 2;
/// The first key of a range, and the key after its last.
const DELETE_RANGE: u8 = 3;
/// The id of a transaction, and its revision.
const TXN_ID: u8 = 4;

/// The encoded changes of the newest commits. A durable commit makes all earlier relaxed commits
/// durable too, so its record begins with theirs.
pub(crate) struct Unlogged {
    /// The buffer has the changes of every commit after this revision.
    after: Revision,
    bytes: Vec<u8>,
}

/// The first bytes of an [`Unlogged`] buffer, which end with the commit `newest`.
#[derive(Clone, Copy)]
pub(crate) struct Prefix {
    after: Revision,
    bytes: usize,
    pub(crate) newest: Revision,
}

impl Unlogged {
    pub(crate) fn after(revision: Revision) -> Self {
        Self {
            after: revision,
            bytes: Vec::new(),
        }
    }

    /// Adds the changes of the commits up to `newest`. If that makes the buffer too large for a
    /// record, it starts again after them.
    pub(crate) fn push(
        &mut self,
        changes: &Memtable,
        ids: impl IntoIterator<Item = (TxnId, Revision)>,
        newest: Revision,
    ) {
        if self.would_be_too_large(changes) {
            return self.restart(newest);
        }
        let bytes = &mut self.bytes;
        for range in changes.removed().iter() {
            bytes.put_u8(DELETE_RANGE);
            put_string(bytes, &range.start);
            put_string(bytes, &range.end);
        }
        for (key, value) in changes.iter() {
            bytes.put_u8(if value.is_some() { PUT } else { DELETE });
            put_string(bytes, key);
            if let Some(value) = value {
                bytes.put_u64_le(value.revision.0);
                put_string(bytes, &value.bytes);
            }
        }
        for (id, revision) in ids {
            bytes.put_u8(TXN_ID);
            bytes.put_u128_le(id.0);
            bytes.put_u64_le(revision.0);
        }
    }

    pub(crate) fn would_be_too_large(&self, changes: &Memtable) -> bool {
        self.bytes.len() + changes.bytes() > CHANGES_BYTES_MAX
    }

    /// Empties the buffer, which then collects the commits after `revision`.
    pub(crate) fn restart(&mut self, revision: Revision) {
        self.after = revision;
        self.bytes.clear();
    }

    pub(crate) fn free_unused(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Returns the whole buffer, whose last commit is `newest`, if it has every commit after
    /// `durable`.
    pub(crate) fn whole(&self, durable: Revision, newest: Revision) -> Option<Prefix> {
        (self.after <= durable).then_some(Prefix {
            after: self.after,
            bytes: self.bytes.len(),
            newest,
        })
    }

    /// Returns the bytes of a prefix, unless the buffer has lost them since it was taken.
    pub(crate) fn get(&self, prefix: Prefix) -> Option<&[u8]> {
        (prefix.after == self.after).then(|| &self.bytes[..prefix.bytes])
    }

    /// Removes everything that was added after a prefix.
    pub(crate) fn truncate(&mut self, prefix: Prefix) {
        self.bytes.truncate(prefix.bytes);
    }

    /// Removes a prefix that has been logged.
    pub(crate) fn logged(&mut self, prefix: Prefix) {
        self.bytes.drain(..prefix.bytes);
        self.after = prefix.newest;
    }
}

impl Prefix {
    pub(crate) fn bytes(self) -> usize {
        self.bytes
    }
}

/// Applies encoded changes to `rows`, and adds their transaction ids to `ids`. Returns `None` if
/// they are malformed.
pub(super) fn apply(
    mut changes: &[u8],
    rows: &mut Memtable,
    ids: &mut Vec<(TxnId, Revision)>,
) -> Option<()> {
    let changes = &mut changes;
    while let Ok(tag) = changes.try_get_u8() {
        match tag {
            PUT => {
                let key = string(changes)?;
                let revision = Revision(changes.try_get_u64_le().ok()?);
                let bytes = string(changes)?;
                rows.set(key, Some(Value { bytes, revision }));
            }
            DELETE => rows.set(string(changes)?, None),
            DELETE_RANGE => {
                let (start, end) = (string(changes)?, string(changes)?);
                (start <= end).then(|| rows.remove_range(&KeyRange { start, end }))?;
            }
            TXN_ID => {
                let id = TxnId(changes.try_get_u128_le().ok()?);
                ids.push((id, Revision(changes.try_get_u64_le().ok()?)));
            }
            _ => return None,
        }
    }
    Some(())
}

fn put_string(bytes: &mut Vec<u8>, string: &[u8]) {
    bytes.put_u32_le(u32::try_from(string.len()).expect("a record is far below 4 GiB"));
    bytes.put_slice(string);
}

fn string(changes: &mut &[u8]) -> Option<Bytes> {
    let length = usize::try_from(changes.try_get_u32_le().ok()?).ok()?;
    changes.split_off(..length).map(Bytes::copy_from_slice)
}
