//! Decodes history rows for the collector, and replaces collected states with marker rows.

use bytes::Bytes;
use nexus_kernel::{Entry, Op, Result, Revision};

use crate::keys;
use crate::records::{self, Ended, InodeRecord};

/// A history row: either a state that has ended, or a marker for a range of collected states.
pub(super) struct Row {
    pub key: Bytes,
    pub since: Revision,
    pub end: Revision,
    /// The version of an inode's state. For a marker, the version of the newest state that it
    /// covers.
    pub version: u64,
    pub is_marker: bool,
    /// The record of an inode's state. For a marker, only the location of the newest state that it
    /// covers.
    pub record: Option<InodeRecord>,
}

impl Row {
    /// Decodes a row in the history of an inode.
    pub(super) fn of_inode(entry: Entry) -> Result<Self> {
        let ended: Ended = records::decode(entry.value.bytes)?;
        let mut row = Self::blank(entry.key, &ended);
        let record: InodeRecord = records::decode(ended.into_known())?;
        if !row.is_marker {
            row.version = record.version;
        }
        row.record = Some(record);
        Ok(row)
    }

    /// Decodes a row in the history of a name or metadata value, which has no versions.
    pub(super) fn plain(entry: Entry) -> Result<Self> {
        let ended: Ended = records::decode(entry.value.bytes)?;
        Ok(Self::blank(entry.key, &ended))
    }

    fn blank(key: Bytes, ended: &Ended) -> Self {
        Self {
            end: Revision(keys::last_number(&key)),
            key,
            since: Revision(ended.since),
            version: ended.collected().unwrap_or_default(),
            is_marker: ended.collected().is_some(),
            record: None,
        }
    }

    /// Returns the row key without its revision, which identifies whose history this is.
    pub(super) fn thing(&self) -> &[u8] {
        &self.key[..self.key.len().saturating_sub(8)]
    }

    /// Returns the inode that the row belongs to.
    pub(super) fn ino(&self) -> u64 {
        let ino = self.key.get(1..9).and_then(|key| key.first_chunk());
        ino.map_or(0, |ino| u64::from_be_bytes(*ino))
    }
}

/// A range of collected states, which is stored as one marker under the row key of the last state.
struct Span {
    since: Revision,
    end: Revision,
    key: Bytes,
    version: u64,
    place: Bytes,
    changed: bool,
}

impl Span {
    fn close(self, ops: &mut Vec<Op>) {
        if !self.changed {
            return;
        }
        let marker = Ended::marker(self.since, self.version, self.place);
        ops.push(Op::Put(self.key, records::encode(&marker)));
    }
}

/// Removes the rows selected by `goes` from the history of one item. The rows must be in order. At
/// or below the floor, rows and markers are simply deleted. Above it, each sequence of removed rows
/// at one location is replaced by one marker, so the revision of each move stays known.
pub(super) fn remove(rows: &[Row], goes: &[bool], floor: Revision, ops: &mut Vec<Op>) {
    let mut span: Option<Span> = None;
    for (row, goes) in rows.iter().zip(goes) {
        let gone = *goes || row.is_marker;
        if gone && row.end <= floor {
            ops.push(Op::Delete(row.key.clone()));
            continue;
        }
        let place = row
            .record
            .as_ref()
            .filter(|_| gone)
            .map(place)
            .unwrap_or_default();
        let goes_on = span
            .as_ref()
            .is_some_and(|span| span.end == row.since && span.place == place);
        let before = if gone && goes_on { span.take() } else { None };
        if let Some(closed) = span.take() {
            closed.close(ops);
        }
        if let Some(before) = &before {
            ops.push(Op::Delete(before.key.clone()));
        }
        span = gone.then(|| Span {
            since: before.as_ref().map_or(row.since, |before| before.since),
            end: row.end,
            key: row.key.clone(),
            version: row.version,
            place,
            changed: *goes || before.is_some(),
        });
    }
    if let Some(span) = span {
        span.close(ops);
    }
}

/// Encodes the fields that a marker keeps: the state's location, which policies are still matched
/// against, its predecessor, and its moves between zones.
fn place(record: &InodeRecord) -> Bytes {
    records::encode(&InodeRecord {
        kind: record.kind,
        parent: record.parent,
        name: record.name.clone(),
        links: record.links,
        follows: record.follows,
        moved_from: record.moved_from.clone(),
        moved_to: record.moved_to.clone(),
        ..InodeRecord::default()
    })
}
