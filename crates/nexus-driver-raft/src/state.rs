//! The Raft state machine, which applies committed entries to one member's rows and blobs.
//!
//! Applying an entry does not wait for a flush. After a crash, the position row records the last
//! transaction that survived, and the later entries are replayed. Blob entries may already have
//! been applied, but replaying them in order gives the same result.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Commit, Durability, Error, FlushBarrier, Freshness, KeyRange, Kind, Limits, Metastore,
    ObjectKey, ObjectStore, Op, PutMode, PutOptions, PutOutcome, Result, Revision, Scan,
};
use prost::Message;

use crate::command;
use crate::disk::ZoneDisk;
use crate::error::unreadable;
use crate::wire::command::What;
use crate::wire::{self, Command, Head, Position, Transaction};

mod snapshot;
mod uncommitted;
mod view;

pub(crate) use snapshot::{Receiver, RowPages, blob_names};
pub(crate) use uncommitted::Uncommitted;
pub(crate) use view::View;

/// The row key of the [`Position`]. It is the highest possible key. A range excludes its end, so no
/// range contains this key.
pub(crate) static POSITION: [u8; Limits::STANDARD.key_bytes_max] = [0xFF; _];

/// The number of recent transaction ids to remember, as the contract of `Txn::id` requires.
const RECENT_MAX: usize = 4096;
const ID_BYTES: usize = 16;
const RECENT_BYTES: usize = ID_BYTES + 8;

/// A store's standard limits, less what the position row needs in each transaction.
pub(crate) const LIMITS: Limits = Limits {
    txn_items_max: Limits::STANDARD.txn_items_max - 1,
    txn_bytes_max: Limits::STANDARD.txn_bytes_max - RECENT_MAX * RECENT_BYTES - 2048,
    ..Limits::STANDARD
};

/// The result of applying an entry.
#[derive(Debug)]
pub(crate) enum Outcome {
    Commit(Commit),
    Put(PutOutcome),
    Deleted(bool),
    /// The rows at this entry are to be compared in a consistency check.
    Check(u64),
    /// The transaction is invalid, and every member rejects it in the same way.
    Refused(Error),
}

pub(crate) struct State {
    disk: Arc<dyn ZoneDisk>,
    generation: u64,
    rows: Arc<dyn Metastore>,
    blobs: Arc<Blobs>,
    position: Position,
    /// The index and the revision of each applied transaction that is not known to be durable.
    unflushed: VecDeque<(u64, u64)>,
    /// Whether this member is a witness, whose stores stay empty.
    is_witness: bool,
    view: Weak<View>,
}

/// The object store, acting as the metastore's flush barrier. The position row implies that all
/// earlier blobs exist, so blobs must become durable first. The applied entries must also be committed.
struct Blobs {
    store: Arc<dyn ObjectStore>,
    changes: AtomicU64,
    durable: AtomicU64,
    uncommitted: Arc<Uncommitted>,
}

impl State {
    pub(crate) async fn open(disk: Arc<dyn ZoneDisk>, head: &Head) -> Result<Self> {
        let blobs = Blobs::of(&*disk);
        let generation = head.generation;
        for other in generation
            .checked_sub(1)
            .into_iter()
            .chain([generation + 1])
        {
            disk.discard_state(other).await?;
        }
        let (rows, mut position) = open_rows(&*disk, generation, &blobs).await?;
        if position.revision < head.revision {
            return Err(Error::corrupt(
                "the metastore is missing or older than the Raft log expects; put the \
                 current metastore back, or remove this node from the cluster and join it \
                 again",
            )
            .with("revision", position.revision)
            .with("expected", head.revision));
        }
        position.index = position.index.max(head.compacted_index);
        Ok(Self {
            disk,
            generation,
            rows,
            blobs,
            position,
            unflushed: VecDeque::new(),
            is_witness: head.is_witness,
            view: Weak::new(),
        })
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn index(&self) -> u64 {
        self.position.index
    }

    pub(crate) fn revision(&self) -> u64 {
        self.position.revision
    }

    pub(crate) fn rows(&self) -> Arc<dyn Metastore> {
        Arc::clone(&self.rows)
    }

    /// Applies one entry. Returns `None` for an entry that is internal to Raft, and always on a
    /// witness.
    pub(crate) async fn apply(
        &mut self,
        index: u64,
        command: Option<Bytes>,
    ) -> Result<Option<Outcome>> {
        self.position.index = index;
        let Some(command) = command.filter(|_| !self.is_witness) else {
            return Ok(None);
        };
        let what = wire::decode::<Command>("an entry", command)?.what;
        Ok(Some(match what.ok_or_else(|| unreadable("an entry"))? {
            What::Transaction(txn) => self.commit(txn).await?,
            What::PutBlob(put) => {
                let mode = if put.if_absent {
                    PutMode::IfAbsent
                } else {
                    PutMode::Overwrite
                };
                Outcome::Put(self.blobs.put(&put.key, put.data, mode).await?)
            }
            What::DeleteBlob(key) => Outcome::Deleted(self.blobs.delete(&key).await?),
            What::Check(_) => Outcome::Check(index),
        }))
    }

    async fn commit(&mut self, txn: Transaction) -> Result<Outcome> {
        let mut next = self.position.clone();
        next.revision += 1;
        if !txn.id.is_empty() {
            let mut recent = next.recent.chunks_exact(RECENT_BYTES);
            if let Some(first) = recent.find_map(|one| one.strip_prefix(&txn.id[..])?.first_chunk())
            {
                return Ok(Outcome::Commit(Commit::Applied(Revision(
                    u64::from_be_bytes(*first),
                ))));
            }
            let oldest = next
                .recent
                .len()
                .saturating_sub((RECENT_MAX - 1) * RECENT_BYTES);
            next.recent = [
                &next.recent[oldest..],
                &txn.id,
                &next.revision.to_be_bytes(),
            ]
            .concat()
            .into();
        }
        let mut txn = command::to_apply(txn)?;
        txn.ops.push(Op::Put(
            Bytes::from_static(&POSITION),
            next.encode_to_vec().into(),
        ));
        match self.commit_in_view(txn).await {
            Ok(Commit::Applied(revision)) if revision.0 != next.revision => {
                Err(diverged(revision, &next))
            }
            Ok(commit) => {
                if let Commit::Applied(_) = commit {
                    self.unflushed.push_back((next.index, next.revision));
                    self.position = next;
                }
                Ok(Outcome::Commit(commit))
            }
            Err(error) if is_of_the_transaction(&error) => Ok(Outcome::Refused(error)),
            Err(error) => Err(error),
        }
    }

    /// Returns the index and the revision of the last transaction that the store has flushed by
    /// itself since the previous call.
    pub(crate) async fn newly_flushed(&mut self) -> Option<(u64, u64)> {
        let Some(durable) = self.disk.durable_revision(self.generation).await else {
            self.unflushed.clear();
            return None;
        };
        let flushed = self.unflushed.partition_point(|(_, it)| *it <= durable.0);
        self.unflushed.drain(..flushed).next_back()
    }

    /// Makes all applied entries durable, and returns the current revision.
    pub(crate) async fn sync(&self) -> Result<u64> {
        self.blobs.flush().await?;
        self.rows.sync().await?;
        Ok(self.position.revision)
    }
}

/// Returns whether every member's store would return this error, as for a counter that is malformed
/// or would overflow. A full disk affects only one member.
fn is_of_the_transaction(error: &Error) -> bool {
    error.kind() == Kind::InvalidArgument
        || error.kind() == Kind::LimitExceeded && error.fact("amount").is_some()
}

fn diverged(revision: Revision, position: &Position) -> Error {
    Error::corrupt(
        "the metastore was modified outside the Raft log; remove this node from the \
         cluster and join it again",
    )
    .with("revision", revision)
    .with("expected", position.revision)
}

async fn open_rows(
    disk: &dyn ZoneDisk,
    generation: u64,
    blobs: &Arc<Blobs>,
) -> Result<(Arc<dyn Metastore>, Position)> {
    let rows = disk.open_state(generation).await?;
    rows.set_barrier(blobs.clone());
    let position = rows.get(&POSITION, Freshness::Local).await?;
    let position: Position = wire::decode(
        "the position",
        position.map(|row| row.bytes).unwrap_or_default(),
    )?;
    match revision_of(&*rows).await? {
        revision if revision.0 == position.revision => Ok((rows, position)),
        revision => Err(diverged(revision, &position)),
    }
}

pub(crate) async fn revision_of(rows: &dyn Metastore) -> Result<Revision> {
    let nothing = KeyRange {
        start: Bytes::new(),
        end: Bytes::new(),
    };
    Ok(rows
        .scan(Scan::forward(nothing, 1), Freshness::Local)
        .await?
        .revision)
}

/// Reads a whole blob, or returns `None` if it does not exist.
pub(crate) async fn read_blob(store: &dyn ObjectStore, key: &str) -> Result<Option<Bytes>> {
    let body = match store.get(&ObjectKey::new(key)?, None).await {
        Err(error) if error.kind() == Kind::NotFound => return Ok(None),
        opened => opened?.body,
    };
    let add = async |mut all: BytesMut, piece: Bytes| {
        all.extend_from_slice(&piece);
        Ok(all)
    };
    Ok(Some(body.try_fold(BytesMut::new(), add).await?.freeze()))
}

impl Blobs {
    fn of(disk: &dyn ZoneDisk) -> Arc<Self> {
        Arc::new(Self {
            store: disk.objects(),
            // Start dirty, because blobs written by an earlier process may not be durable yet.
            changes: AtomicU64::new(1),
            durable: AtomicU64::new(0),
            uncommitted: Arc::default(),
        })
    }

    async fn put(&self, key: &str, data: Bytes, mode: PutMode) -> Result<PutOutcome> {
        let (key, durability) = (ObjectKey::new(key)?, Durability::Relaxed);
        let body = stream::iter([Ok(data)]).boxed();
        let outcome = self
            .store
            .put(&key, body, PutOptions { mode, durability })
            .await?;
        self.changes.fetch_add(1, Ordering::AcqRel);
        Ok(outcome)
    }

    async fn delete(&self, key: &str) -> Result<bool> {
        let was_there = self.store.delete(&ObjectKey::new(key)?).await?;
        self.changes.fetch_add(1, Ordering::AcqRel);
        Ok(was_there)
    }
}

#[async_trait]
impl FlushBarrier for Blobs {
    fn is_clean(&self) -> bool {
        self.durable.load(Ordering::Acquire) >= self.changes.load(Ordering::Acquire)
            && self.uncommitted.is_empty()
    }

    async fn flush(&self) -> Result<()> {
        let changes = self.changes.load(Ordering::Acquire);
        self.uncommitted.committed().await?;
        self.store.sync().await?;
        self.durable.fetch_max(changes, Ordering::AcqRel);
        Ok(())
    }
}
