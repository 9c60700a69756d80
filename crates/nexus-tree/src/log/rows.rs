//! Splits operation records into metastore rows, and reassembles them.
//!
//! Most records fit in one row. Values have a size limit, however, and a batch, a merge or the undo
//! of a session can change many files. Such a record has continuation rows, which the same commit
//! writes. The record is therefore atomic: after any crash the feed, the log and the state agree,
//! and no recovery is needed. (Splitting the change over several commits would need recovery.)
//! Every row is a message of the same type, and the rows combine by the merge rule of Protocol
//! Buffers, which concatenates repeated fields.
//!
//! Only the first row is in the key range of the log, and it holds the number of continuation rows.
//! Those are fetched by key, and a reader that needs only the actor and the time skips them.

use bytes::Bytes;
use nexus_kernel::{Freshness, Metastore, Result, Revision};
use prost::Message;
use prost::encoding::encoded_len_varint;

use super::{Record, change};
use crate::keys;
use crate::records::{self, LogRecord, unreadable};

#[cfg(test)]
mod tests;

/// The maximum number of rows in one record. With 1 MiB values a record has at most 16 MiB, which
/// front ends can still send in full.
pub const RECORD_ROWS_MAX: usize = 16;

/// The maximum number of bytes of first rows to read at a time, not counting the last row read. One
/// row can be a megabyte long.
pub const HEADS_BYTES_MAX: usize = 1 << 20;

/// The first row of a record.
#[derive(Clone, Debug)]
pub struct Head {
    /// The record, with only the changes in the first row.
    pub record: Record,
    /// The number of continuation rows.
    more: u32,
    /// The stored size of the row in bytes.
    bytes: usize,
}

/// A complete record and its stored size.
#[derive(Clone, Debug)]
pub struct Whole {
    pub record: Record,
    pub bytes: usize,
}

/// Decodes the first row of a record.
pub fn decode(key: &[u8], value: Bytes) -> Result<Head> {
    let bytes = value.len();
    let record: LogRecord = records::decode(value)?;
    Ok(Head {
        more: record.more_rows,
        record: super::record(Revision(keys::last_number(key)), record)?,
        bytes,
    })
}

#[nexus_macros::declare_send]
impl Head {
    /// Reads the continuation rows and returns the complete record. Returns `None` if the record
    /// has been collected since its first row was read.
    ///
    /// # Errors
    ///
    /// `Corrupt` if rows are missing, and the errors of the store.
    pub async fn whole(self, metastore: &dyn Metastore) -> Result<Option<Whole>> {
        let Self {
            mut record,
            more,
            mut bytes,
        } = self;
        if more == 0 {
            return Ok(Some(Whole { record, bytes }));
        }
        let keys = keys_of_more(record.revision, more)?;
        let rows = metastore.get_many(&keys, Freshness::Linearizable).await?;
        for row in rows {
            let Some(row) = row else {
                return gone(metastore, record.revision).await;
            };
            bytes += row.bytes.len();
            let more: LogRecord = records::decode(row.bytes)?;
            record.about.extend(more.about.into_iter().map(Revision));
            for one in more.changes {
                let sequence = u32::try_from(record.changes.len()).unwrap_or(u32::MAX);
                record.changes.push(change((sequence, one))?);
            }
        }
        Ok(Some(Whole { record, bytes }))
    }
}

/// Handles a missing continuation row. One commit deletes all rows of a record, so the record is
/// damaged if its first row still exists.
async fn gone(metastore: &dyn Metastore, revision: Revision) -> Result<Option<Whole>> {
    let key = keys::log(revision);
    match metastore.get(&key, Freshness::Linearizable).await? {
        None => Ok(None),
        Some(_) => Err(unreadable("continuation rows of a log record")),
    }
}

/// Returns the keys of a record's continuation rows.
///
/// # Errors
///
/// `Corrupt` if `more` exceeds the limit for a record.
pub fn keys_of_more(revision: Revision, more: u32) -> Result<Vec<Bytes>> {
    if more as usize >= RECORD_ROWS_MAX {
        return Err(unreadable("row count of a log record"));
    }
    Ok((1..=more)
        .map(|row| keys::log_more_at(row, revision))
        .collect())
}

/// The error for a record that exceeds the size limit of the log.
#[derive(Clone, Copy, Debug)]
pub struct TooLong {
    pub bytes: usize,
    pub bytes_max: usize,
}

/// Encodes a record as rows of at most `row_bytes_max` bytes each.
///
/// # Errors
///
/// Fails if the record needs more than [`RECORD_ROWS_MAX`] rows.
pub fn split(record: LogRecord, row_bytes_max: usize) -> Result<Vec<Bytes>, TooLong> {
    let bytes = record.encoded_len();
    if bytes <= row_bytes_max {
        return Ok(vec![records::encode(&record)]);
    }
    let mut rows = Rows::begin(record, row_bytes_max);
    rows.fill();
    let rows = rows.done;
    if rows.len() > RECORD_ROWS_MAX {
        return Err(TooLong {
            bytes,
            bytes_max: RECORD_ROWS_MAX * row_bytes_max,
        });
    }
    Ok(rows.iter().map(records::encode).collect())
}

/// The state of splitting a record into rows.
struct Rows {
    rest: LogRecord,
    done: Vec<LogRecord>,
    bytes_max: usize,
    /// The number of bytes that are still free in the last row.
    room: usize,
}

impl Rows {
    fn begin(mut record: LogRecord, bytes_max: usize) -> Self {
        let rest = LogRecord {
            changes: std::mem::take(&mut record.changes),
            about: std::mem::take(&mut record.about),
            ..LogRecord::default()
        };
        // Reserve space for the longest possible encoding of the row count.
        record.more_rows = u32::MAX;
        let mut rows = Self {
            rest,
            done: Vec::new(),
            bytes_max,
            room: 0,
        };
        rows.add(record);
        rows
    }

    fn add(&mut self, row: LogRecord) {
        // The list of revisions has one tag and one length in front.
        const LIST_BYTES: usize = 1 + 5;
        let taken = row.encoded_len() + LIST_BYTES;
        self.room = self.bytes_max.saturating_sub(taken);
        self.done.push(row);
    }

    fn fill(&mut self) {
        for about in std::mem::take(&mut self.rest.about) {
            self.make_room(encoded_len_varint(about));
            self.last().about.push(about);
        }
        for change in std::mem::take(&mut self.rest.changes) {
            let bytes = change.encoded_len();
            self.make_room(1 + encoded_len_varint(bytes as u64) + bytes);
            self.last().changes.push(change);
        }
        let more = self.done.len() - 1;
        self.done[0].more_rows = u32::try_from(more).unwrap_or(u32::MAX);
    }

    fn make_room(&mut self, bytes: usize) {
        if bytes > self.room {
            self.add(LogRecord::default());
        }
        self.room = self.room.saturating_sub(bytes);
    }

    fn last(&mut self) -> &mut LogRecord {
        self.done.last_mut().expect("it begins with one")
    }
}
