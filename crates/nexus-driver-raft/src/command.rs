//! Converts metastore transactions to and from the form that they have in a Raft log entry.

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, KeyRange, Op, Result, Revision, Txn};

use crate::error::unreadable;
use crate::wire::item::Kind;
use crate::wire::{Item, Transaction};

pub(crate) fn to_wire(txn: Txn) -> Transaction {
    Transaction {
        id: txn
            .id
            .map(|id| Bytes::copy_from_slice(&id.0.to_be_bytes()))
            .unwrap_or_default(),
        guards: txn.guards.into_iter().map(guard_to_wire).collect(),
        operations: txn.ops.into_iter().map(op_to_wire).collect(),
    }
}

/// Converts a logged transaction into the form that the local store commits. It is relaxed, because
/// the Raft log already holds it durably. Its id is dropped, because a store that was restored from
/// a snapshot would not recognise the id.
pub(crate) fn to_apply(txn: Transaction) -> Result<Txn> {
    Ok(Txn {
        id: None,
        guards: txn.guards.into_iter().map(guard).collect::<Result<_>>()?,
        ops: txn.operations.into_iter().map(op).collect::<Result<_>>()?,
        durability: Durability::Relaxed,
    })
}

fn item(kind: Kind, key: Bytes, value: Bytes, number: i64) -> Item {
    Item {
        kind: kind.into(),
        key,
        value,
        number,
    }
}

fn guard_to_wire(guard: Guard) -> Item {
    let none = Bytes::new();
    match guard {
        Guard::Absent(key) => item(Kind::Absent, key, none, 0),
        Guard::Present(key) => item(Kind::Present, key, none, 0),
        Guard::RevisionIs(key, revision) => {
            item(Kind::RevisionIs, key, none, revision.0.cast_signed())
        }
        Guard::RangeEmpty(range) => item(Kind::RangeEmpty, range.start, range.end, 0),
    }
}

fn op_to_wire(op: Op) -> Item {
    let none = Bytes::new();
    match op {
        Op::Put(key, value) => item(Kind::Put, key, value, 0),
        Op::Delete(key) => item(Kind::Delete, key, none, 0),
        Op::DeleteRange(range) => item(Kind::DeleteRange, range.start, range.end, 0),
        Op::Add(key, amount) => item(Kind::Add, key, none, amount),
        Op::Max(key, value) => item(Kind::Max, key, value, 0),
        Op::PutStamped(key, value) => item(Kind::PutStamped, key, value, 0),
    }
}

fn guard(item: Item) -> Result<Guard> {
    Ok(match item.kind() {
        Kind::Absent => Guard::Absent(item.key),
        Kind::Present => Guard::Present(item.key),
        Kind::RevisionIs => Guard::RevisionIs(item.key, Revision(item.number.cast_unsigned())),
        Kind::RangeEmpty => Guard::RangeEmpty(range(item)),
        _ => return Err(unreadable("a guard")),
    })
}

fn op(item: Item) -> Result<Op> {
    Ok(match item.kind() {
        Kind::Put => Op::Put(item.key, item.value),
        Kind::Delete => Op::Delete(item.key),
        Kind::DeleteRange => Op::DeleteRange(range(item)),
        Kind::Add => Op::Add(item.key, item.number),
        Kind::Max => Op::Max(item.key, item.value),
        Kind::PutStamped => Op::PutStamped(item.key, item.value),
        _ => return Err(unreadable("an operation")),
    })
}

fn range(item: Item) -> KeyRange {
    KeyRange {
        start: item.key,
        end: item.value,
    }
}
