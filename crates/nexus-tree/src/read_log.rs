//! The record of reads: which directories have one, and how reads reach the metastore.
//!
//! An occasional read is committed before it is answered. During a burst, reads are answered first and
//! committed in batches. The [`Head`] says so beforehand, so whoever opens the zone after a crash knows
//! that a batch may be missing. After a failed commit, no read is answered until a commit succeeds.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{
    Durability, Error, Freshness, KeyRange, Metastore, Op, Result, Scan, Timestamp, Txn,
};
use parking_lot::{Mutex, RwLock};
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::types::Ino;
use crate::{keys, records};

#[cfg(test)]
mod tests;

/// The id of the rule that a subzone has from its parent. Any other id is the inode of a directory.
pub const INHERITED: u64 = 0;
/// The longest time that an answered read waits before its commit begins.
const BATCH_INTERVAL: Duration = Duration::from_millis(200);
/// A reader that finds this many reads waiting commits them itself.
const WAITING_MAX: usize = 2_048;
const ROW_BYTES: usize = 32 << 10;
/// For at most this long, a read that repeats a recorded one is left out, such as that of a file's
/// next range.
const REPEAT_WINDOW: Duration = Duration::from_secs(60);
const REMEMBERED_MAX: usize = 100_000;
/// The number of expired rows that one commit deletes.
const EXPIRED_ROWS: usize = 256;
const HEAD: &str = "reads/head";

/// How the reads of one directory are recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub keep_ms: u64,
    pub max_bytes: u64,
    pub stopped: bool,
    /// The path when the rule was set, which names it once the directory has left the history.
    pub path: String,
}

/// Returns the directory to which the rule with this id applies.
pub const fn directory_of(id: u64) -> u64 {
    if id == INHERITED { Ino::ROOT.0 } else { id }
}

/// The stored form of a [`RecordedRead`](nexus_api::RecordedRead).
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct ReadRecord {
    /// Unique and increasing within the zone.
    #[prost(int64, tag = "1")]
    pub time: i64,
    #[prost(string, tag = "2")]
    pub action: String,
    #[prost(string, tag = "3")]
    pub path: String,
    /// The inodes along `path`, by which a read is found after renames.
    #[prost(uint64, repeated, tag = "4")]
    pub chain: Vec<u64>,
    #[prost(string, optional, tag = "5")]
    pub other_path: Option<String>,
    #[prost(uint64, optional, tag = "6")]
    pub version: Option<u64>,
    #[prost(string, tag = "7")]
    pub actor: String,
    #[prost(string, optional, tag = "8")]
    pub on_behalf_of: Option<String>,
    #[prost(string, optional, tag = "9")]
    pub key_id: Option<String>,
    #[prost(string, optional, tag = "10")]
    pub session: Option<String>,
    #[prost(string, optional, tag = "11")]
    pub program: Option<String>,
}

/// One row: reads under one rule, oldest first.
#[derive(Clone, PartialEq, Message)]
pub struct ReadBatch {
    #[prost(message, repeated, tag = "1")]
    pub reads: Vec<ReadRecord>,
}

/// The row that every commit of the record rewrites.
#[derive(Clone, PartialEq, Message)]
pub struct Head {
    /// The time of the newest read.
    #[prost(int64, tag = "1")]
    pub newest: i64,
    /// Whether later reads may have been answered.
    #[prost(bool, tag = "2")]
    pub is_batching: bool,
    /// The size of each rule's rows.
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    pub bytes: BTreeMap<u64, u64>,
    /// When a gap was last found.
    #[prost(int64, optional, tag = "4")]
    pub gap_found: Option<i64>,
}

/// Returns the key of the batch whose newest read has this time.
fn batch_key(id: u64, time: i64) -> Bytes {
    keys::setting(&format!("reads/{id}/{:016x}", time.max(0)))
}

/// Returns the rows of a rule whose newest read lies in a period.
pub fn batches(id: u64, from: i64, until: i64) -> KeyRange {
    KeyRange {
        start: batch_key(id, from),
        end: batch_key(id, until.max(from)),
    }
}

#[derive(Default)]
struct State {
    /// Its `is_batching` is set only while the stored row has it too.
    head: Head,
    /// The time of the newest read that is committed.
    committed: i64,
    waiting: Vec<(u64, ReadRecord)>,
    remembered: HashSet<u64>,
    remembered_since: Option<Instant>,
    last_commit: Option<Instant>,
    is_closed: bool,
    /// Why the last commit failed.
    failure: Option<String>,
}

impl State {
    fn is_repeat(&mut self, digest: u64) -> bool {
        if self.remembered.len() >= REMEMBERED_MAX
            || self
                .remembered_since
                .is_none_or(|it| it.elapsed() >= REPEAT_WINDOW)
        {
            (self.remembered, self.remembered_since) = (HashSet::new(), Some(Instant::now()));
        }
        !self.remembered.insert(digest)
    }

    fn push(&mut self, id: u64, mut read: ReadRecord, now: i64) {
        self.head.newest = now.max(self.head.newest + 1);
        read.time = self.head.newest;
        *self.head.bytes.entry(id).or_default() += size_in_row(&read) as u64;
        self.waiting.push((id, read));
    }
}

fn size_in_row(read: &ReadRecord) -> usize {
    let length = read.encoded_len();
    1 + prost::length_delimiter_len(length) + length
}

fn rows_of(mut reads: Vec<(u64, ReadRecord)>) -> Vec<Op> {
    reads.sort_by_key(|(id, _)| *id);
    let (mut rows, mut batch, mut bytes) = (Vec::new(), ReadBatch::default(), 0);
    let mut reads = reads.into_iter().peekable();
    while let Some((id, read)) = reads.next() {
        let time = read.time;
        bytes += size_in_row(&read);
        batch.reads.push(read);
        if bytes >= ROW_BYTES || reads.peek().is_none_or(|(next, _)| *next != id) {
            rows.push(Op::Put(batch_key(id, time), records::encode(&batch)));
            (batch, bytes) = (ReadBatch::default(), 0);
        }
    }
    rows
}

/// The records of reads of one zone.
pub struct ReadLog {
    metastore: Arc<dyn Metastore>,
    rules: RwLock<BTreeMap<u64, Rule>>,
    is_recording: AtomicBool,
    is_read_only: AtomicBool,
    state: Mutex<State>,
    digests: RandomState,
    /// What the next commit must write. A failed or cancelled commit leaves it, and it may be repeated.
    unsent: tokio::sync::Mutex<Vec<Op>>,
    has_work: Notify,
}

#[nexus_macros::compile_once]
impl ReadLog {
    pub(crate) fn new(metastore: Arc<dyn Metastore>) -> Self {
        Self {
            metastore,
            rules: RwLock::default(),
            is_recording: AtomicBool::new(false),
            is_read_only: AtomicBool::new(false),
            state: Mutex::default(),
            digests: RandomState::new(),
            unsent: tokio::sync::Mutex::default(),
            has_work: Notify::new(),
        }
    }

    /// Returns whether the reads of any directory are recorded.
    pub fn is_recording(&self) -> bool {
        self.is_recording.load(Ordering::Acquire)
    }

    /// Refuses the reads that must be recorded, so that a follower passes them to the leader.
    pub fn set_read_only(&self) {
        self.is_read_only.store(true, Ordering::Release);
    }

    /// Fails if some reads must be recorded, and only another process can do that.
    pub fn check_can_record(&self) -> Result<()> {
        match self.is_recording() && self.is_read_only.load(Ordering::Acquire) {
            true => Err(Error::unsupported(
                "an audited directory can be read only on the node that serves its zone",
            )),
            false => Ok(()),
        }
    }

    pub fn rules(&self) -> BTreeMap<u64, Rule> {
        self.rules.read().clone()
    }

    pub fn rule(&self, id: u64) -> Option<Rule> {
        self.rules.read().get(&id).cloned()
    }

    /// Puts a stored rule in force, or forgets it.
    pub fn set_rule(&self, id: u64, rule: Option<Rule>) {
        self.state.lock().remembered.clear();
        let mut rules = self.rules.write();
        match rule {
            Some(rule) => rules.insert(id, rule),
            None => rules.remove(&id),
        };
        self.is_recording
            .store(rules.values().any(|it| !it.stopped), Ordering::Release);
    }

    /// Returns the rule that records the reads at the end of a chain: the one that keeps them longest.
    pub fn rule_on(&self, chain: &[u64]) -> Option<u64> {
        let rules = self.rules.read();
        let found = [INHERITED]
            .iter()
            .chain(chain)
            .filter_map(|id| rules.get_key_value(id));
        let longest = found
            .filter(|(_, it)| !it.stopped)
            .max_by_key(|(_, it)| (it.keep_ms, it.max_bytes));
        longest.map(|(id, _)| *id)
    }

    /// Returns the size of a rule's record.
    pub fn bytes_of(&self, id: u64) -> u64 {
        self.state.lock().head.bytes.get(&id).copied().unwrap_or(0)
    }

    pub fn is_full(&self, id: u64) -> bool {
        let bytes = self.bytes_of(id);
        self.rules
            .read()
            .get(&id)
            .is_some_and(|it| bytes >= it.max_bytes)
    }

    /// Returns why reads cannot be recorded now.
    pub fn failure(&self) -> Option<String> {
        self.state.lock().failure.clone()
    }

    pub fn gap_found(&self) -> Option<Timestamp> {
        self.state.lock().head.gap_found.map(Timestamp)
    }

    /// Continues the stored record. Returns whether its last writer may have lost reads.
    pub async fn resume(&self) -> Result<bool> {
        let row = self
            .metastore
            .get(&keys::setting(HEAD), Freshness::Linearizable)
            .await?;
        let head: Head = records::decode(row.map(|it| it.bytes).unwrap_or_default())?;
        let mut state = self.state.lock();
        (state.committed, state.head) = (head.newest, head);
        Ok(std::mem::take(&mut state.head.is_batching))
    }

    /// Marks the place of lost reads, just after the newest stored one.
    pub fn note_gap(&self, id: u64, gap: ReadRecord, now: Timestamp) {
        let mut state = self.state.lock();
        state.head.gap_found = Some(now.0);
        state.push(id, gap, 0);
        self.has_work.notify_one();
    }

    /// Records a read. It may be answered once this returns.
    pub async fn append(&self, id: u64, read: ReadRecord, now: Timestamp) -> Result<()> {
        self.check_can_record()?;
        let is_behind =
            |state: &State| state.failure.is_some() || state.waiting.len() >= WAITING_MAX;
        if is_behind(&self.state.lock()) {
            self.flush().await?;
        }
        let digest = self.digests.hash_one((id, &read));
        {
            let mut state = self.state.lock();
            let is_in_force = self.rules.read().get(&id).is_some_and(|it| !it.stopped);
            if is_in_force && !state.is_repeat(digest) {
                state.push(id, read, now.0);
            }
            if state.head.is_batching || state.committed == state.head.newest {
                return Ok(());
            }
        }
        self.flush().await
    }

    /// Commits the reads that have been appended so far.
    pub async fn flush(&self) -> Result<()> {
        let newest = self.state.lock().head.newest;
        let mut unsent = self.unsent.lock().await;
        let is_done = |state: &State| state.committed >= newest && state.failure.is_none();
        if is_done(&self.state.lock()) {
            return Ok(());
        }
        self.commit(&mut unsent).await
    }

    /// Works like [`flush`](Self::flush), but may use the reserve of a full disk, which readers must not.
    pub async fn flush_into_reserve(&self) -> Result<()> {
        if self.flush().await.is_ok() {
            return Ok(());
        }
        let mut unsent = self.unsent.lock().await;
        if !unsent.iter().any(|op| matches!(op, Op::Delete(_))) {
            unsent.push(Op::Delete(Bytes::from_static(keys::ROOM)));
        }
        self.commit(&mut unsent).await
    }

    async fn commit(&self, unsent: &mut Vec<Op>) -> Result<()> {
        let (head, reads) = {
            let mut state = self.state.lock();
            let is_burst = state.head.is_batching
                || state
                    .last_commit
                    .is_some_and(|it| it.elapsed() < BATCH_INTERVAL);
            let is_batching = is_burst && !state.waiting.is_empty() && !state.is_closed;
            state.head.is_batching &= is_batching;
            (
                Head {
                    is_batching,
                    ..state.head.clone()
                },
                std::mem::take(&mut state.waiting),
            )
        };
        unsent.extend(rows_of(reads));
        // If this commit is cancelled, the background task repeats it.
        self.has_work.notify_one();
        let mut txn = Txn {
            ops: unsent.clone(),
            durability: Durability::Sync,
            ..Txn::default()
        };
        txn.ops
            .push(Op::Put(keys::setting(HEAD), records::encode(&head)));
        let outcome = self.metastore.commit(txn).await.map(drop);
        let mut state = self.state.lock();
        state.head.is_batching = head.is_batching && outcome.is_ok();
        state.failure = outcome
            .as_ref()
            .err()
            .map(|error| error.message().to_owned());
        outcome.map_err(|error| {
            Error::unavailable(
                "reads of this directory must be recorded, and the record cannot be written; try again, or \
                 ask an administrator to run `nexus doctor`",
            )
            .because(error)
        })?;
        unsent.clear();
        (state.committed, state.last_commit) = (head.newest, Some(Instant::now()));
        Ok(())
    }

    /// Commits what is waiting, or ends a burst if nothing is.
    async fn catch_up(&self) -> Result<()> {
        let mut unsent = self.unsent.lock().await;
        let is_idle = |state: &State| {
            !state.head.is_batching && state.waiting.is_empty() && state.failure.is_none()
        };
        if unsent.is_empty() && is_idle(&self.state.lock()) {
            return Ok(());
        }
        self.commit(&mut unsent).await
    }

    /// Commits batches until it is dropped.
    pub async fn commit_in_background(&self) {
        loop {
            self.has_work.notified().await;
            tokio::time::sleep(BATCH_INTERVAL).await;
            // `failure` reports an error, and the next round tries again.
            drop(self.catch_up().await);
        }
    }

    /// Commits what is waiting. Each later read is committed before it is answered.
    pub async fn close(&self) -> Result<()> {
        self.state.lock().is_closed = true;
        self.catch_up().await
    }

    /// Deletes the rows of a rule whose reads are all older than a time.
    pub async fn expire(&self, id: u64, until: i64) -> Result<()> {
        loop {
            let mut unsent = self.unsent.lock().await;
            // An unsent deletion has been counted, and must not be found again.
            if unsent.iter().any(|op| matches!(op, Op::Delete(_))) {
                self.commit(&mut unsent).await?;
            }
            let scan = Scan::forward(batches(id, 0, until), EXPIRED_ROWS);
            let rows = self
                .metastore
                .scan(scan, Freshness::Linearizable)
                .await?
                .entries;
            if rows.is_empty() {
                return Ok(());
            }
            let freed: usize = rows.iter().map(|row| row.value.bytes.len()).sum();
            unsent.extend(rows.into_iter().map(|row| Op::Delete(row.key)));
            let mut state = self.state.lock();
            let left = state
                .head
                .bytes
                .remove(&id)
                .unwrap_or(0)
                .saturating_sub(freed as u64);
            state.head.bytes.extend((left > 0).then_some((id, left)));
            state.remembered.clear();
        }
    }
}
