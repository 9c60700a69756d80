//! [`PreparedPart`], and the rows that store it: `vprepared/ID/PAGE`, whose values together are one
//! record.

use std::any::Any;
use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, KeyRange, Op, Result, Txn};

use crate::records::{self, unreadable};

const PREFIX: &str = "vprepared/";
/// The id of the last part that was applied. The row's revision is that of the part.
pub(super) const APPLIED: &[u8] = b"vapplied-part";
pub(super) const DECISIONS: &str = "vdecided/";
/// Rewritten by every abort. Its revision is the zone's epoch, and a transaction commits only in the
/// epoch in which it began.
pub(super) const ABORTS: &[u8] = b"vaborts";

/// Returns whether a row stores a prepared part or an outcome.
pub(crate) fn is_transaction_row(key: &[u8]) -> bool {
    is_prepared_row(key) || key.starts_with(DECISIONS.as_bytes()) || key == ABORTS
}

/// Returns whether a row stores a prepared part.
pub fn is_prepared_row(key: &[u8]) -> bool {
    key.starts_with(PREFIX.as_bytes())
}

pub(super) fn all_rows() -> KeyRange {
    KeyRange::prefix(PREFIX)
}

#[derive(Clone, PartialEq, prost::Message)]
struct PartRecord {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    decider: String,
    #[prost(message, repeated, tag = "3")]
    ops: Vec<OpRecord>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    guarded: Vec<Bytes>,
    /// The start and the end of each range that must stay empty.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    empty: Vec<Bytes>,
    #[prost(sint64, tag = "6")]
    files: i64,
    #[prost(sint64, tag = "7")]
    bytes: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OpRecord {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    value: Bytes,
    #[prost(sint64, tag = "4")]
    amount: i64,
}

impl OpRecord {
    fn of(op: Op) -> Self {
        let (kind, key, value, amount) = match op {
            Op::Put(key, value) => (1, key, value, 0),
            Op::Delete(key) => (2, key, Bytes::new(), 0),
            Op::DeleteRange(range) => (3, range.start, range.end, 0),
            Op::Add(key, amount) => (4, key, Bytes::new(), amount),
            Op::Max(key, value) => (5, key, value, 0),
            Op::PutStamped(key, value) => (6, key, value, 0),
        };
        Self {
            kind,
            key,
            value,
            amount,
        }
    }

    fn into_op(self) -> Result<Op> {
        Ok(match self.kind {
            1 => Op::Put(self.key, self.value),
            2 => Op::Delete(self.key),
            3 => Op::DeleteRange(KeyRange {
                start: self.key,
                end: self.value,
            }),
            4 => Op::Add(self.key, self.amount),
            5 => Op::Max(self.key, self.value),
            6 => Op::PutStamped(self.key, self.value),
            _ => return Err(unreadable("prepared part")),
        })
    }
}

/// A transaction that is ready to be applied.
pub(crate) struct PreparedPart {
    /// The id of the transaction across zones.
    pub id: String,
    /// The zone that stores the outcome.
    pub decider: String,
    pub ops: Vec<Op>,
    /// The files and bytes that the part adds to the zone's usage.
    pub load: (i64, i64),
    /// The keys of the rows that store the part. There is at least one.
    pub rows: Vec<Bytes>,
    /// The in-memory effects of the commit, while this process has them. It is locked while the part
    /// is being stored, applied or aborted.
    pub effects: tokio::sync::Mutex<Option<Box<dyn Any + Send>>>,
    written: BTreeSet<Bytes>,
    guarded: BTreeSet<Bytes>,
    empty: Vec<KeyRange>,
}

impl PreparedPart {
    /// Returns the part for a transaction, and the transaction that checks its guards and stores it.
    pub(crate) fn of(
        (id, decider): (&str, &str),
        mut txn: Txn,
        (files, bytes): (i64, i64),
        row_bytes: usize,
    ) -> Result<(Self, Txn)> {
        let mut record = PartRecord {
            id: id.to_owned(),
            decider: decider.to_owned(),
            ops: txn.ops.drain(..).map(OpRecord::of).collect(),
            files,
            bytes,
            ..PartRecord::default()
        };
        for guard in txn.guards.iter().cloned() {
            match guard {
                Guard::Absent(key) | Guard::Present(key) | Guard::RevisionIs(key, _) => {
                    record.guarded.push(key);
                }
                Guard::RangeEmpty(range) => record.empty.extend([range.start, range.end]),
            }
        }
        let (encoded, mut rows) = (records::encode(&record), Vec::new());
        for (page, value) in encoded.chunks(row_bytes).enumerate() {
            let key = Bytes::from(format!("{PREFIX}{id}/{page:06}"));
            txn.ops.push(Op::Put(key.clone(), encoded.slice_ref(value)));
            rows.push(key);
        }
        txn.guards.push(Guard::RangeEmpty(all_rows()));
        Ok((Self::of_record(record, rows)?, txn))
    }

    /// Reads a part from its rows. Returns `None` if there are none.
    pub(super) fn read(rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Option<Self>> {
        let (keys, values): (Vec<Bytes>, Vec<Bytes>) = rows.unzip();
        if keys.is_empty() {
            return Ok(None);
        }
        Self::of_record(records::decode(values.concat().into())?, keys).map(Some)
    }

    fn of_record(record: PartRecord, rows: Vec<Bytes>) -> Result<Self> {
        let ops = record.ops.into_iter().map(OpRecord::into_op);
        let ops: Vec<Op> = ops.collect::<Result<_>>()?;
        let written = ops.iter().filter_map(|op| match op {
            Op::Put(key, _) | Op::Delete(key) => Some(key.clone()),
            _ => None,
        });
        let empty = record.empty.as_chunks::<2>().0.iter().cloned();
        Ok(Self {
            id: record.id,
            decider: record.decider,
            load: (record.files, record.bytes),
            effects: tokio::sync::Mutex::default(),
            written: written.collect(),
            guarded: record.guarded.into_iter().collect(),
            empty: empty.map(|[start, end]| KeyRange { start, end }).collect(),
            rows,
            ops,
        })
    }

    /// Returns the transaction that removes the part, and applies it if it `commits`. It needs no
    /// flush, because a crash that loses it brings the part back.
    pub(crate) fn ending(&self, commits: bool) -> Txn {
        let mut ops: Vec<Op> = self.rows.iter().cloned().map(Op::Delete).collect();
        if commits {
            ops.push(Op::Put(Bytes::from_static(APPLIED), self.id.clone().into()));
            ops.extend_from_slice(&self.ops);
        }
        Txn {
            id: None,
            guards: vec![Guard::Present(self.rows[0].clone())],
            ops,
            durability: Durability::Relaxed,
        }
    }

    pub(crate) fn writes(&self, key: &[u8]) -> bool {
        self.written.contains(key)
    }

    pub(crate) fn writes_in(&self, range: &KeyRange) -> bool {
        has_key_in(&self.written, range)
    }

    /// Returns whether another transaction could break one of the part's guards.
    pub(super) fn conflicts_with(&self, txn: &Txn) -> bool {
        let is_ending = matches!(txn.ops.first(), Some(Op::Delete(key)) if *key == self.rows[0]);
        let conflicts = |op: &Op| match op {
            Op::DeleteRange(range) => has_key_in(&self.guarded, range),
            Op::Put(key, _)
            | Op::Delete(key)
            | Op::Add(key, _)
            | Op::Max(key, _)
            | Op::PutStamped(key, _) => {
                self.guarded.contains(key) || self.empty.iter().any(|range| range.contains(key))
            }
        };
        !is_ending && txn.ops.iter().any(conflicts)
    }
}

fn has_key_in(keys: &BTreeSet<Bytes>, range: &KeyRange) -> bool {
    let first = keys.range::<Bytes, _>(range.start.clone()..).next();
    first.is_some_and(|key| *key < range.end)
}
