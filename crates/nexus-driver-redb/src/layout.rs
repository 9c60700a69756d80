//! The redb tables that the store uses, and the encoding of a row.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision, Value};
use redb::{StorageError, TableDefinition};

/// The store's rows. Each value is the revision that wrote it (8 bytes, big-endian), followed by
/// its bytes.
pub(crate) const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");

/// The store's metadata: [`FORMAT_FACT`], [`REVISION_FACT`], [`RESERVED_FACT`] and [`WAL_FACTS`].
pub(crate) const FACTS: TableDefinition<'_, &str, u64> = TableDefinition::new("facts");

/// Recent transaction ids, with one row per flush, keyed by that flush's newest revision. See
/// `recent`.
pub(crate) const RECENT: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("recent");

/// The target revision and note of an unfinished restore. The table has no row otherwise.
pub(crate) const RESTORE: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("restore");

/// The version of the file's layout.
pub(crate) const FORMAT_FACT: &str = "format";
/// The newest revision.
pub(crate) const REVISION_FACT: &str = "revision";
/// The highest revision that may become visible before the next flush. After an unclean shutdown
/// the store resumes after it, because readers may have seen commits that were lost.
pub(crate) const RESERVED_FACT: &str = "reserved";
/// The id, capacity and start of the write-ahead log, while there is one.
pub(crate) const WAL_FACTS: [&str; 3] = ["wal id", "wal capacity", "wal start"];

/// The layout version of a file that holds all its commits.
pub(crate) const FORMAT_WITHOUT_WAL: u64 = 1;
/// The layout version of a file whose newest commits may be in a write-ahead log.
pub(crate) const FORMAT: u64 = 2;

const REVISION_LEN: usize = 8;

/// Writes a row's value into `row`, replacing what was there.
pub(crate) fn encode(row: &mut Vec<u8>, revision: Revision, bytes: &[u8]) {
    row.clear();
    row.extend_from_slice(&revision.0.to_be_bytes());
    row.extend_from_slice(bytes);
}

/// Splits a stored row into its revision and its bytes.
///
/// # Errors
///
/// Fails if the row is too short to hold a revision.
pub(crate) fn split(row: &[u8]) -> Result<(Revision, &[u8]), StorageError> {
    let (revision, bytes) = row
        .split_first_chunk::<REVISION_LEN>()
        .ok_or_else(|| StorageError::Corrupted("a row without a revision".into()))?;
    Ok((Revision(u64::from_be_bytes(*revision)), bytes))
}

/// Decodes a stored row into a kernel value.
///
/// # Errors
///
/// The errors of [`split`].
pub(crate) fn decode(row: &[u8]) -> Result<Value, StorageError> {
    let (revision, bytes) = split(row)?;
    Ok(Value {
        bytes: Bytes::copy_from_slice(bytes),
        revision,
    })
}

/// Converts a key range into redb's range bounds.
pub(crate) fn bounds(range: &KeyRange) -> std::ops::Range<&[u8]> {
    &range.start[..]..&range.end[..]
}
