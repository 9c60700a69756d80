//! Encodes a transaction as a call of the SQL function `nexus_store_commit`, and decodes the
//! result.

use nexus_kernel::{Commit, Error, Guard, Op, Restoring, Result, Revision, Txn};
use sqlx::Row;
use sqlx::postgres::PgRow;

use super::error::{failed, other_tables};
use super::position::count_write;
use super::statement::{Statement, query};

/// One guard or operation: its kind, its key, its value or range end, and its numeric argument.
type Item<'a> = (&'static str, &'a [u8], &'a [u8], i64);

fn items(txn: &Txn) -> impl Iterator<Item = Item<'_>> {
    let guards = txn.guards.iter().map(|guard| -> Item<'_> {
        match guard {
            Guard::Absent(key) => ("absent", key, b"", 0),
            Guard::Present(key) => ("present", key, b"", 0),
            Guard::RevisionIs(key, revision) => ("revision is", key, b"", revision.0.cast_signed()),
            Guard::RangeEmpty(range) => ("range empty", &range.start, &range.end, 0),
        }
    });
    guards.chain(txn.ops.iter().map(|op| -> Item<'_> {
        match op {
            Op::Put(key, value) => ("put", key, value, 0),
            Op::Delete(key) => ("delete", key, b"", 0),
            Op::DeleteRange(range) => ("delete range", &range.start, &range.end, 0),
            Op::Add(key, amount) => ("add", key, b"", *amount),
            Op::Max(key, value) => ("max", key, value, 0),
            Op::PutStamped(prefix, value) => ("put stamped", prefix, value, 0),
        }
    }))
}

pub(super) fn call(zone: i32, txn: &Txn) -> Statement {
    const CALL: &str = concat!(
        "WITH done AS (SELECT * FROM nexus_store_commit($1, $2, $3, $4, $5, $6)), counted AS (",
        count_write!(),
        " AND (SELECT outcome FROM done) = 'applied' RETURNING writes) SELECT *, (TABLE counted) AS writes FROM done"
    );
    let (kinds, keys, others, numbers): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) = items(txn).collect();
    let id = txn.id.map(|id| id.0.to_be_bytes());
    query(CALL)
        .bind(zone)
        .bind(id)
        .bind_array(&kinds, |kind| kind.len())
        .bind_array(&keys, |key| key.len())
        .bind_array(&others, |other| other.len())
        .bind_array(&numbers, size_of_val)
}

pub(super) fn outcome(answer: Option<PgRow>, txn: &Txn) -> Result<Commit> {
    let answer = answer.ok_or_else(other_tables)?;
    let result: Option<i64> = answer.try_get(1).map_err(failed)?;
    let result = result.unwrap_or_default().cast_unsigned();
    let about_it = |error: Error| match items(txn).nth(result as usize) {
        Some((_, key, _, amount)) => error.with("key", key.escape_ascii()).with("amount", amount),
        None => error,
    };
    match answer.try_get(0).map_err(failed)? {
        "applied" => Ok(Commit::Applied(Revision(result))),
        "conflict" => Ok(Commit::Conflict {
            guard: result as usize,
        }),
        "restoring" => Err(Restoring::refusal()),
        "no counter" => Err(about_it(no_counter())),
        "overflow" => Err(about_it(overflow())),
        _ => Err(other_tables()),
    }
}

pub(super) fn no_counter() -> Error {
    Error::invalid(
        "cannot add to a value that is not an 8-byte counter; store a counter at this key first",
    )
}

pub(super) fn overflow() -> Error {
    Error::limit("the counter would overflow; nothing was added")
}
