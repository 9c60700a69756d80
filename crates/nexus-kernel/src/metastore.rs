//! The [`Metastore`] trait: an ordered key-value store with revisions and conditional atomic
//! batches.
//!
//! The design follows FoundationDB (transactions made of guards and operations on ordered keys,
//! atomic operations, versionstamped keys) and etcd (one revision counter, conditional batches,
//! waiting for a revision). The interface is small so that an embedded database, a Raft group and a
//! SQL server can all implement it, and the filesystem needs only one implementation.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use crate::{CommitObserver, MetastoreSnapshot, RestoreStep, Restoring, Result, Revision};

/// The number of bytes that [`Op::PutStamped`] appends to its key. This suffix, the stamp, is the
/// commit's revision in big-endian order.
pub const STAMP_LEN: usize = 8;

/// A durable, ordered map from byte keys to byte values.
///
/// # Contract
///
/// * **Atomic.** A transaction is applied completely or not at all, even if the process crashes.
/// * **Ordered.** Transactions are applied one after another. Each applied transaction gets the
///   next [`Revision`], and every value records the revision that last wrote it. A
///   [`Freshness::Linearizable`] read sees every commit that was acknowledged in this process.
/// * **Unique revisions.** A revision that any reader could have seen is never assigned to another
///   commit. If a crash loses commits, the store skips every revision that they may have had.
///   Skipped revisions count as reached, so a caller that waits for a later revision continues with
///   the next commit that exists.
/// * **Durable.** An acknowledged [`Durability::Sync`] commit survives power loss. A
///   [`Durability::Relaxed`] commit is visible at once, but is guaranteed to survive a machine
///   crash only after the next `Sync` commit or [`sync`](Self::sync). A crash preserves a prefix of
///   the commit order.
/// * **No partial restores.** While a [restore](Self::restore) is in progress, every other call
///   except [`limits`](Self::limits), [`set_barrier`](Self::set_barrier) and
///   [`restoring`](Self::restoring) fails with `Conflict`, even after a crash. A partly restored
///   state is therefore never mistaken for a complete one.
/// * **Reserved space.** A store that can run out of space rejects transactions before it does, and
///   reserves some space for transactions that contain a deletion, whatever else they contain.
///   Deleting an absent key counts, so a transaction can use that to declare that it frees space.
/// * **Explicit limits.** A transaction that exceeds [`Limits`] fails with `LimitExceeded`, and a
///   malformed one fails with `InvalidArgument`. Nothing is truncated.
///
/// # Errors
///
/// I/O failures are `Unavailable`, and unreadable data is `Corrupt`. The
/// [`Outcome`](crate::Outcome) of a failed commit states whether the commit may have been applied.
///
/// # Cancel safety
///
/// Dropping a `commit` future does not cancel the transaction, which may still be applied. Calls
/// that only read can be dropped at any time.
#[async_trait]
pub trait Metastore: Send + Sync + 'static {
    /// Returns the size limits of this store.
    fn limits(&self) -> Limits;

    /// Returns the value of `key`, or `None` if the key is absent.
    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>>;

    /// Returns the values of `keys` in the same order. All values come from one state of the store.
    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>>;

    /// Returns one page of a range in key order. The page comes from one state of the store.
    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page>;

    /// Checks all guards against the current state and, if they hold, applies all
    /// operations in order.
    async fn commit(&self, txn: Txn) -> Result<Commit>;

    /// Waits until the store has a revision later than `after`, and returns its newest revision.
    async fn changed(&self, after: Revision) -> Result<Revision>;

    /// Waits until everything that is visible at the time of the call is durable, and returns the
    /// newest durable revision.
    async fn sync(&self) -> Result<Revision>;

    /// Sets the barrier that the store must flush before it makes any further commit durable,
    /// replacing the previous barrier. See [`FlushBarrier`].
    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>);

    /// Registers `observer`, replacing the previous one. The store notifies it of every commit by
    /// another process that a read after this call might not show yet. A store that only this
    /// process changes never notifies it.
    async fn observe(&self, _observer: Arc<dyn CommitObserver>) -> Result<()> {
        Ok(())
    }

    /// Erases the remains of deleted and overwritten values from the store's files. Returns one
    /// sentence for each place where such data may remain.
    async fn scrub(&self) -> Result<Vec<String>> {
        Ok(vec![
            "the metastore's database may keep deleted data, such as PostgreSQL's dead rows and write-ahead log".into(),
        ])
    }

    /// Returns about how many bytes [`compact`](Self::compact) would free, or 0 if that is not worth
    /// the work. The call is cheap on average, so the answer may lag behind recent deletions.
    async fn reclaimable_bytes(&self) -> Result<u64> {
        Ok(0)
    }

    /// Returns the space of deleted rows to the operating system, while reads and commits continue.
    /// Returns the number of bytes freed. Dropping the future abandons the work. A store that
    /// manages its space by itself does nothing.
    async fn compact(&self) -> Result<u64> {
        Ok(0)
    }

    /// Returns a snapshot of the newest state, which stays readable while it is held. Fails with
    /// `LimitExceeded` if [`Limits::snapshots_max`] snapshots are already held.
    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>>;

    /// Applies one step of a restore. The step is durable when the call returns. Fails with
    /// `Conflict` if the step is not valid at this stage; see [`RestoreStep`]. A rejected step
    /// changes nothing.
    async fn restore(&self, step: RestoreStep) -> Result<()>;

    /// Returns the progress of the current restore, or `None` if no restore is in progress.
    async fn restoring(&self) -> Result<Option<Restoring>>;
}

/// Flushes data that commits refer to but that is kept outside the metastore, such as blobs. This
/// is the same ordering that ext4 uses with `data=ordered`, where file data reaches the disk before
/// the metadata that refers to it.
///
/// # Contract
///
/// * **Order.** The store first decides which commits to make durable. It then waits for
///   [`flush`](Self::flush), unless [`is_clean`](Self::is_clean) returns true, and only then makes
///   those commits durable. A writer can therefore store content without syncing it, which makes
///   the barrier dirty, and then submit a commit that refers to the content. After a crash, the
///   commit never exists without the content. This holds for both durability levels.
/// * **Every flush.** The barrier applies whatever triggers the store's flush: a `Sync` commit,
///   [`Metastore::sync`], the store's own timer or limits for `Relaxed` commits, or shutdown. A
///   store that has nothing to make durable does not call the barrier.
/// * **Failure.** If `flush` fails, none of the commits that waited for it become durable. `Sync`
///   commits, `sync` calls, and `Relaxed` commits that cannot be buffered without a flush fail with
///   `Unavailable` and are not applied. Acknowledged commits stay visible, and the store keeps
///   running and retries the flush. A store that is shutting down cannot retry, and reports the
///   failure.
/// * **Threads.** The store may wait for `flush` on a thread of its own, inside the runtime in
///   which [`Metastore::set_barrier`] was called. It must not block a runtime worker thread while
///   it waits.
#[async_trait]
pub trait FlushBarrier: Send + Sync + 'static {
    /// Returns whether everything that was stored before this call is durable, so that the store
    /// can skip [`flush`](Self::flush). It is called often, so it must be cheap and must not block.
    fn is_clean(&self) -> bool;

    /// Makes everything that was stored before this call durable.
    async fn flush(&self) -> Result<()>;
}

/// The size limits of one metastore call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum length of a key in bytes, including its stamp.
    pub key_bytes_max: usize,
    /// The maximum length of a value in bytes.
    pub value_bytes_max: usize,
    /// The maximum total number of guards and operations in one transaction, and the maximum number
    /// of keys in one `get_many` call.
    pub txn_items_max: usize,
    /// The maximum total size of the keys and values in one transaction, in bytes.
    pub txn_bytes_max: usize,
    /// The maximum number of entries in one page of a scan. A request for more is rejected.
    pub scan_entries_max: usize,
    /// The maximum number of snapshots that can be held at the same time.
    pub snapshots_max: usize,
}

impl Limits {
    /// The limits of the bundled drivers. Every driver must accept at least this much.
    pub const STANDARD: Self = Self {
        key_bytes_max: 1024,
        value_bytes_max: 1 << 20,
        txn_items_max: 200_000,
        txn_bytes_max: 64 << 20,
        scan_entries_max: 10_000,
        snapshots_max: 16,
    };
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The read sees every commit that any member acknowledged before the call began.
    Linearizable,
    /// The read sees at least this revision, and waits for it if necessary.
    AtLeast(Revision),
    /// The read sees the current state of this replica, and never waits.
    Local,
}

/// A value and the revision that last wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The stored bytes.
    pub bytes: Bytes,
    /// The revision of the commit that wrote them.
    pub revision: Revision,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value and its revision.
    pub value: Value,
}

impl Entry {
    /// Returns the total size of the key and the value in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.key.len() + self.value.bytes.len()
    }
}

/// The keys from `start` (inclusive) to `end` (exclusive), in byte order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key in the range.
    pub start: Bytes,
    /// The first key after the range.
    pub end: Bytes,
}

impl KeyRange {
    /// Returns the range of all keys that begin with `prefix`.
    ///
    /// # Panics
    ///
    /// Panics if `prefix` is empty or consists only of `0xFF` bytes, because such a range has no
    /// end.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start = prefix.into();
        let last = start.iter().rposition(|b| *b != 0xFF);
        let last = last.expect("a prefix has a byte below 0xFF");
        let mut end = start[..=last].to_vec();
        end[last] += 1;
        Self {
            start,
            end: end.into(),
        }
    }

    /// Returns whether `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && *key < *self.end
    }
}

/// The order in which a scan returns keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScanDirection {
    /// Ascending key order.
    #[default]
    Forward,
    /// Descending key order.
    Backward,
}

/// A request for one page of a range.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The range to scan.
    pub range: KeyRange,
    /// The maximum number of entries to return, from 1 to [`Limits::scan_entries_max`].
    pub limit: usize,
    /// The page ends once its keys and values total at least this many bytes. The minimum is 1. A
    /// page can exceed this size by its last entry, and has at least one entry unless the range is
    /// empty.
    pub bytes_max: usize,
    /// The order of the entries.
    pub direction: ScanDirection,
}

impl Scan {
    /// Creates a scan of the first `limit` entries of `range`.
    #[must_use]
    pub const fn forward(range: KeyRange, limit: usize) -> Self {
        Self {
            range,
            limit,
            bytes_max: usize::MAX,
            direction: ScanDirection::Forward,
        }
    }

    /// Creates a scan of the last `limit` entries of `range`, in descending order.
    #[must_use]
    pub const fn backward(range: KeyRange, limit: usize) -> Self {
        Self {
            range,
            limit,
            bytes_max: usize::MAX,
            direction: ScanDirection::Backward,
        }
    }

    /// Sets the size in bytes at which a page ends.
    #[must_use]
    pub fn bytes_max(mut self, bytes_max: usize) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Returns whether a page that has `entries` entries and `bytes` bytes can take another entry.
    #[must_use]
    pub const fn takes_more(&self, entries: usize, bytes: usize) -> bool {
        entries < self.limit && bytes < self.bytes_max
    }
}

/// One page of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The entries, in the scan's order.
    pub entries: Vec<Entry>,
    /// Whether the range has more entries after the last one.
    pub more: bool,
    /// The revision of the state that was read.
    pub revision: Revision,
}

/// A transaction id, which lets a store recognise the retry of a transaction that it has already
/// applied. The submitter chooses it at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TxnId(pub u128);

/// When a commit may be acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// The commit is acknowledged after it is durable.
    #[default]
    Sync,
    /// The commit is acknowledged once it is visible. It is durable after the next `Sync` commit.
    Relaxed,
}

/// A condition that must hold for a transaction to be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    /// The key has no value.
    Absent(Bytes),
    /// The key has a value.
    Present(Bytes),
    /// The key has a value that was last written at this revision.
    RevisionIs(Bytes, Revision),
    /// The range contains no keys.
    RangeEmpty(KeyRange),
}

/// A write operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets a key.
    Put(Bytes, Bytes),
    /// Removes a key. Removing an absent key is not an error.
    Delete(Bytes),
    /// Removes every key of a range.
    DeleteRange(KeyRange),
    /// Adds to a signed 64-bit big-endian counter. An absent key counts as 0. The transaction fails
    /// with `InvalidArgument` if the existing value has another length, and with `LimitExceeded` on
    /// overflow. A counter that reaches 0 is kept, with the value 0.
    Add(Bytes, i64),
    /// Sets a key to this value if the key is absent or its current value is smaller in byte order.
    /// Otherwise the key is not written and keeps its revision.
    Max(Bytes, Bytes),
    /// Sets the key that consists of this prefix followed by the commit's own revision
    /// ([`STAMP_LEN`] bytes).
    PutStamped(Bytes, Bytes),
}

/// A transaction: guards that are checked and operations that are applied, atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// An optional id. If a store that remembers ids has already applied the transaction,
    /// [`Metastore::commit`] returns the original revision instead of applying it again. Stores
    /// remember a bounded number of recent ids; the bundled drivers remember 4,096.
    pub id: Option<TxnId>,
    /// The conditions. If one fails, the transaction changes nothing.
    pub guards: Vec<Guard>,
    /// One or more operations. They are applied in order, and each sees the effects of the earlier
    /// ones.
    pub ops: Vec<Op>,
    /// When the commit may be acknowledged.
    pub durability: Durability,
}

/// The result of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a transaction with guards may not have been applied"]
pub enum Commit {
    /// The transaction was applied at this revision.
    Applied(Revision),
    /// A guard failed, and nothing changed.
    Conflict {
        /// The position in [`Txn::guards`] of the first guard that failed.
        guard: usize,
    },
}
