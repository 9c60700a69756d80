//! Applies a group of transactions, of any zones, with one read and one write.
//!
//! The node reads the rows that the transactions depend on, evaluates the transactions in order,
//! and writes the last value of each key. Nothing can change between the two statements, because
//! both run on the connection that holds the lock. The outcomes are those that the SQL function
//! `nexus_store_commit` gives for one transaction after another.
//!
//! The read may also run earlier, on another connection, while other groups of the same database
//! transaction are being written. It misses only their changes, which [`Earlier`] adds.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use nexus_kernel::{Commit, Guard, Op, Restoring, Result, Revision, Txn, Value};

use super::position::count_write;
use super::reads::revision;
use super::statement::{PIECE_BYTES, Statement, query};
use super::transaction::{no_counter, overflow};

/// The size of a zone's ring in `nexus_store_ids`.
const ID_SLOTS: i64 = 4096;

/// `LATERAL` with `LIMIT` forces one index lookup for each key, whatever the statistics say.
///
/// Here and in [`WRITE`], subqueries hide the lengths of arrays from the planner. It would otherwise
/// plan the statement again at each call whose arrays are shorter than it assumes for a stored plan.
const READ: &str = "\
    SELECT 'zone', z.* FROM unnest((SELECT $1::integer[])) a (zone), LATERAL \
        (SELECT zone, ''::bytea AS key, ''::bytea AS value, revision, ids FROM nexus_store_zones \
        WHERE zone = a.zone AND restoring IS NULL LIMIT 1) z \
    UNION ALL SELECT 'row', r.*, 0 FROM unnest((SELECT $2::integer[]), (SELECT $3::bytea[]), (SELECT $4::bigint[])) \
        a (zone, key, bytes), LATERAL \
        (SELECT zone, key, substring(value FOR a.bytes::integer), revision FROM nexus_store_rows \
        WHERE zone = a.zone AND key = a.key LIMIT 1) r \
    UNION ALL SELECT 'id', i.*, 0 FROM unnest((SELECT $5::integer[]), (SELECT $6::bytea[])) a (zone, id), LATERAL \
        (SELECT zone, id, ''::bytea, revision FROM nexus_store_ids WHERE zone = a.zone AND id = a.id LIMIT 1) i";

const WRITE: &str = concat!(
    "\
    WITH put AS (INSERT INTO nexus_store_rows SELECT * FROM unnest($1::integer[], $2::bytea[], $3::bytea[], $4::bigint[]) \
        ON CONFLICT (zone, key) DO UPDATE SET value = excluded.value, revision = excluded.revision), \
    deleted AS (DELETE FROM nexus_store_rows WHERE ctid = ANY (ARRAY \
        (SELECT r.ctid FROM unnest((SELECT $5::integer[]), (SELECT $6::bytea[])) a (zone, key), LATERAL \
        (SELECT ctid FROM nexus_store_rows WHERE zone = a.zone AND key = a.key LIMIT 1) r))), \
    named AS (INSERT INTO nexus_store_ids SELECT * FROM unnest($7::integer[], $8::bigint[], $9::bytea[], $10::bigint[]) \
        ON CONFLICT (zone, slot) DO UPDATE SET id = excluded.id, revision = excluded.revision), \
    advanced AS (UPDATE nexus_store_zones SET revision = ($12::bigint[])[array_position($11::integer[], zone)], \
        ids = ($13::bigint[])[array_position($11, zone)] WHERE zone = ANY ((SELECT $11)::integer[])) ",
    count_write!(),
    " RETURNING writes"
);

/// Returns whether `txn` can be part of a group: it fits in one message, and has no range.
pub(super) fn accepts(txn: &Txn) -> bool {
    let guards_range = |guard| matches!(guard, &Guard::RangeEmpty(_));
    message_bytes(txn) <= PIECE_BYTES
        && !txn.guards.iter().any(guards_range)
        && !txn.ops.iter().any(|op| matches!(op, Op::DeleteRange(_)))
}

/// Returns about how many bytes `txn` adds to a statement.
fn message_bytes(txn: &Txn) -> usize {
    const ITEM_BYTES: usize = 32;
    txn.bytes() + ITEM_BYTES * (txn.guards.len() + txn.ops.len())
}

/// A row of [`READ`]: its kind, zone, key, value, revision and count of ids.
pub(super) type Found = (String, i32, Vec<u8>, Vec<u8>, i64, i64);

/// What the previous groups of a database transaction have changed, by zone.
#[derive(Default)]
pub(super) struct Earlier(Vec<(i32, ZoneState)>);

/// Transactions that [`accepts`] allows, each with the number of its zone.
#[derive(Default)]
pub(super) struct Group {
    txns: Vec<(i32, Txn)>,
    bytes: usize,
}

impl Group {
    pub(super) fn has_room_for(&self, txn: &Txn) -> bool {
        self.bytes + message_bytes(txn) <= PIECE_BYTES
    }

    pub(super) fn push(&mut self, zone: i32, txn: Txn) {
        self.bytes += message_bytes(&txn);
        self.txns.push((zone, txn));
    }

    pub(super) fn txns(&self) -> &[(i32, Txn)] {
        &self.txns
    }

    /// Returns the statement whose rows [`evaluate`](Self::evaluate) needs.
    pub(super) fn read(&self) -> Statement {
        let mut wanted = HashMap::new();
        for (zone, txn) in &self.txns {
            for (key, bytes) in dependencies(txn) {
                let most = wanted.entry((*zone, &**key)).or_insert(0);
                *most = bytes.max(*most);
            }
        }
        let mut zones: Vec<_> = self.txns.iter().map(|(zone, _)| *zone).collect();
        zones.sort_unstable();
        zones.dedup();
        let rows: (Vec<_>, Vec<_>, Vec<_>) = (wanted.into_iter())
            .map(|((zone, key), bytes)| (zone, key, bytes as i64))
            .collect();
        let ids: (Vec<_>, Vec<_>) = (self.txns.iter())
            .filter_map(|(zone, txn)| Some((*zone, txn.id?.0.to_be_bytes())))
            .collect();
        let read = query(READ).bind(zones);
        let read = read.bind(rows.0).bind(rows.1).bind(rows.2);
        read.bind(ids.0).bind(ids.1)
    }

    /// Returns the outcome of each transaction, and the statement that stores their changes if
    /// there are any.
    pub(super) fn evaluate(
        &self,
        found: Vec<Found>,
        earlier: &mut Earlier,
    ) -> sqlx::Result<(Vec<Result<Commit>>, Option<Statement>)> {
        let mut zones = BTreeMap::<i32, ZoneState>::new();
        for row in found {
            zones.entry(row.1).or_default().load(row)?;
        }
        for (zone, before) in &earlier.0 {
            zones.entry(*zone).and_modify(|state| state.follow(before));
        }
        let outcomes = (self.txns.iter())
            .map(|(zone, txn)| zones.entry(*zone).or_default().apply(txn))
            .collect();
        zones.retain(|_, state| state.has_advanced);
        let write = (!zones.is_empty()).then(|| write(&zones));
        earlier.0.extend(zones);
        Ok((outcomes, write))
    }
}

/// Returns the keys that `txn` reads, each with the number of leading bytes of its value that
/// decide the outcome.
fn dependencies(txn: &Txn) -> impl Iterator<Item = (&Bytes, usize)> {
    let guards = txn.guards.iter().filter_map(|guard| match guard {
        Guard::Absent(key) | Guard::Present(key) | Guard::RevisionIs(key, _) => Some((key, 0)),
        Guard::RangeEmpty(_) => None,
    });
    guards.chain(txn.ops.iter().filter_map(|op| match op {
        Op::Add(key, _) => Some((key, size_of::<i64>() + 1)),
        Op::Max(key, value) => Some((key, value.len())),
        _ => None,
    }))
}

/// The part of a zone that a group reads and changes.
#[derive(Default)]
struct ZoneState {
    /// False during a restore.
    is_writable: bool,
    has_advanced: bool,
    revision: i64,
    id_count: i64,
    ids: HashMap<[u8; 16], Revision>,
    /// The slot, id and revision of each id to store.
    new_ids: Vec<(i64, [u8; 16], i64)>,
    /// The stored rows, with values cut to the lengths from [`dependencies`].
    stored: HashMap<Bytes, Value>,
    /// The rows to write. `None` deletes a row.
    changed: BTreeMap<Bytes, Option<Value>>,
}

impl ZoneState {
    /// Adds a row of [`READ`].
    fn load(&mut self, (kind, _, key, value, written, ids): Found) -> sqlx::Result<()> {
        let (bytes, revision) = (value.into(), revision(written));
        match &*kind {
            "zone" => (self.is_writable, self.revision, self.id_count) = (true, written, ids),
            "id" => {
                let id = key[..]
                    .try_into()
                    .map_err(|why| sqlx::Error::Decode(Box::new(why)))?;
                self.ids.insert(id, revision);
            }
            _ => _ = self.stored.insert(key.into(), Value { bytes, revision }),
        }
        Ok(())
    }

    /// Adds the changes of an earlier group, unless the read has seen them.
    fn follow(&mut self, before: &Self) {
        if before.revision <= self.revision {
            return;
        }
        (self.revision, self.id_count) = (before.revision, before.id_count);
        self.ids.extend(&before.ids);
        for (key, row) in &before.changed {
            match row {
                Some(row) => self.stored.insert(key.clone(), row.clone()),
                None => self.stored.remove(key),
            };
        }
    }

    fn get(&self, key: &Bytes) -> Option<&Value> {
        (self.changed.get(key)).map_or_else(|| self.stored.get(key), Option::as_ref)
    }

    fn apply(&mut self, txn: &Txn) -> Result<Commit> {
        if !self.is_writable {
            return Err(Restoring::refusal());
        }
        let id = txn.id.map(|id| id.0.to_be_bytes());
        if let Some(first) = id.and_then(|id| self.ids.get(&id)) {
            return Ok(Commit::Applied(*first));
        }
        if let Some(guard) = txn.guards.iter().position(|guard| !self.holds(guard)) {
            return Ok(Commit::Conflict { guard });
        }
        let stamp = revision(self.revision + 1);
        let changes = self.changes(&txn.ops, stamp)?;
        self.changed.extend(changes);
        self.revision += 1;
        self.has_advanced = true;
        if let Some(id) = id {
            self.ids.insert(id, stamp);
            self.new_ids
                .push((self.id_count % ID_SLOTS, id, self.revision));
            self.id_count += 1;
        }
        Ok(Commit::Applied(stamp))
    }

    fn holds(&self, guard: &Guard) -> bool {
        match guard {
            Guard::Absent(key) => self.get(key).is_none(),
            Guard::Present(key) => self.get(key).is_some(),
            Guard::RevisionIs(key, at) => self.get(key).is_some_and(|row| row.revision == *at),
            Guard::RangeEmpty(_) => unreachable!("a group has no ranges"),
        }
    }

    /// Returns the rows that `ops` change. They are kept apart, because a later operation may fail.
    fn changes(&self, ops: &[Op], revision: Revision) -> Result<BTreeMap<Bytes, Option<Value>>> {
        let mut changes = BTreeMap::<Bytes, Option<Value>>::new();
        for op in ops {
            let get = |key| {
                changes
                    .get(key)
                    .map_or_else(|| self.get(key), Option::as_ref)
            };
            let (key, bytes) = match op {
                Op::Max(key, value) if get(key).is_some_and(|row| row.bytes >= *value) => continue,
                Op::Put(key, value) | Op::Max(key, value) => (key.clone(), Some(value.clone())),
                Op::Delete(key) => (key.clone(), None),
                Op::Add(key, amount) => {
                    let sum = sum(get(key), *amount)
                        .map_err(|why| why.with("key", key.escape_ascii()).with("amount", amount));
                    (key.clone(), Some(sum?))
                }
                Op::PutStamped(prefix, value) => {
                    let key = [&prefix[..], &revision.0.to_be_bytes()].concat();
                    (key.into(), Some(value.clone()))
                }
                Op::DeleteRange(_) => unreachable!("a group has no ranges"),
            };
            changes.insert(key, bytes.map(|bytes| Value { bytes, revision }));
        }
        Ok(changes)
    }
}

fn sum(counter: Option<&Value>, amount: i64) -> Result<Bytes> {
    let counter = counter.map_or(Ok([0; 8]), |row| row.bytes[..].try_into());
    let counter = i64::from_be_bytes(counter.map_err(|_| no_counter())?);
    let sum = counter.checked_add(amount).ok_or_else(overflow)?;
    Ok(Bytes::copy_from_slice(&sum.to_be_bytes()))
}

fn write(zones: &BTreeMap<i32, ZoneState>) -> Statement {
    let mut puts = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut deletes = (Vec::new(), Vec::new());
    let mut ids = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut heads = (Vec::new(), Vec::new(), Vec::new());
    for (&zone, state) in zones {
        for (key, row) in &state.changed {
            let Some(row) = row else {
                deletes.0.push(zone);
                deletes.1.push(&**key);
                continue;
            };
            puts.0.push(zone);
            puts.1.push(&**key);
            puts.2.push(&*row.bytes);
            puts.3.push(row.revision.0.cast_signed());
        }
        ids.extend(
            state
                .new_ids
                .iter()
                .map(|&(slot, id, at)| (zone, slot, id, at)),
        );
        heads.extend([(zone, state.revision, state.id_count)]);
    }
    let write = query(WRITE);
    let write = write.bind(puts.0).bind(puts.1).bind(puts.2).bind(puts.3);
    let write = write.bind(deletes.0).bind(deletes.1);
    let write = write.bind(ids.0).bind(ids.1).bind(ids.2).bind(ids.3);
    write.bind(heads.0).bind(heads.1).bind(heads.2)
}
