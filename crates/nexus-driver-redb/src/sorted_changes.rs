//! Applies a memtable's changes to the table of rows.
//!
//! Most new rows, such as inodes and log entries, have ascending keys with no stored row between
//! them. Such a run goes in through a cursor, which builds each page once and fills it completely.

use std::ops::Bound;

use bytes::Bytes;
use nexus_kernel::Value;
use redb::{Error, Table};

use crate::layout;

/// The length from which a run is worth a cursor. It is also the number of single changes between
/// two searches for a run.
const RUN_MIN: usize = 16;
/// A run ends at this size. redb buffers it, and the buffer should stay in the processor's cache.
const RUN_BYTES_MAX: usize = 100 << 10;

type Rows<'txn> = Table<'txn, &'static [u8], &'static [u8]>;
/// A key with its new value, or with `None` if it is deleted.
type Change<'a> = (&'a Bytes, Option<&'a Value>);

/// Applies changes that are in the order of their keys.
pub(crate) fn apply(rows: &mut Rows<'_>, mut changes: &[Change<'_>]) -> Result<(), Error> {
    let mut row = Vec::new();
    while !changes.is_empty() {
        let run = insert_run(rows, changes, &mut row)?;
        if run > 0 {
            changes = &changes[run..];
            continue;
        }
        let single;
        (single, changes) = changes.split_at(changes.len().min(RUN_MIN));
        for (key, value) in single {
            match value {
                Some(value) => {
                    layout::encode(&mut row, value.revision, &value.bytes);
                    rows.insert(&key[..], &row[..])?;
                }
                None => drop(rows.remove(&key[..])?),
            }
        }
    }
    Ok(())
}

/// Inserts the run with which `changes` begins, if there is one, and returns its length.
fn insert_run(
    rows: &mut Rows<'_>,
    changes: &[Change<'_>],
    row: &mut Vec<u8>,
) -> Result<usize, Error> {
    if changes.len() < RUN_MIN {
        return Ok(0);
    }
    let mut cursor = rows.lower_bound_mut(Bound::Included(&changes[0].0[..]))?;
    let in_gap = match cursor.peek_next()? {
        Some((stored, _)) => changes.partition_point(|(key, _)| &key[..] < stored.value()),
        None => changes.len(),
    };
    let (mut length, mut bytes) = (0, 0);
    while in_gap >= RUN_MIN && length < in_gap && bytes < RUN_BYTES_MAX {
        let (key, value) = changes[length];
        length += 1;
        // A deletion has nothing to do, because no row is stored in the gap.
        if let Some(value) = value {
            layout::encode(row, value.revision, &value.bytes);
            cursor.insert_before(&key[..], &row[..])?;
            bytes += key.len() + row.len();
        }
    }
    cursor.close()?;
    Ok(length)
}
