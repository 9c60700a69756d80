//! The index, which records in a metastore which pack holds each blob.
//!
//! | row key | value |
//! | --- | --- |
//! | `b` + blob key | the blob's [`Location`] |
//! | `p` + pack number | the pack's [`PackState`] and the total size of its blobs |
//! | `l` + pack number | a counter of the pack's bytes that are in use |
//!
//! Each blob counts as one byte more than its size, so that empty blobs also count as in use.
//!
//! | row key | value |
//! | --- | --- |
//! | `w` | the index's [`Ownership`] of the remote store, as JSON |
//! | `h` | the highest number of a pack whose upload may have begun |
//! | `r` | the generation of the store's last start |
//! | `o`, `c` | the id that a Nexus version without owner records wrote, or was about to write, as its marker |
//!
//! Rows are committed without a flush, and callers that need them durable call
//! [`sync`](Index::sync). Nothing depends on a pack until its rows are durable.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use nexus_kernel::{
    Commit, Durability, Entry, Freshness, Guard, KeyRange, Metastore, ObjectKey, Op, Result,
    Revision, Scan, Timestamp, Txn, Value,
};

use crate::backlog::Stored;
use crate::error::damaged;
use crate::owner::Ownership;
use crate::pack::{PackId, Packed};

const OWNER: &[u8] = b"o";
const CLAIM: &[u8] = b"c";
const OWNERSHIP: &[u8] = b"w";
const ANNOUNCED: &[u8] = b"h";
const RUNS: &[u8] = b"r";
const PAGE: usize = 5_000;

pub(crate) struct Index {
    rows: Arc<dyn Metastore>,
    /// The number of blobs that have been removed.
    removed: AtomicU64,
    /// The number of removals that are durable.
    removed_for_good: AtomicU64,
}

/// The location of a blob in a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) pack: PackId,
    pub(crate) number: u64,
    pub(crate) offset: u64,
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PackState {
    /// The pack exists, but its table of contents cannot be read.
    Unreadable,
    /// The pack exists and is intact.
    Whole,
    /// The pack's upload was never acknowledged. Its blobs are, or will be, in other packs.
    Abandoned,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PackRow {
    pub(crate) id: PackId,
    pub(crate) state: PackState,
    pub(crate) bytes: u64,
}

impl Location {
    pub(crate) fn of(pack: PackId, blob: &Packed) -> Self {
        Self {
            pack,
            number: blob.number,
            offset: blob.offset,
            size: blob.size,
            modified: Timestamp(blob.modified),
        }
    }

    pub(crate) fn stored(&self) -> Stored {
        Stored {
            number: self.number,
            size: self.size,
            modified: self.modified,
        }
    }

    fn encode(self) -> Bytes {
        let numbers = [self.pack.0, self.number, self.offset, self.size];
        let mut bytes: Vec<u8> = numbers.iter().flat_map(|n| n.to_be_bytes()).collect();
        bytes.extend(self.modified.0.to_be_bytes());
        bytes.into()
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let (numbers, rest) = bytes.as_chunks::<8>();
        let [pack, number, offset, size, modified] = numbers else {
            return Err(damaged("invalid row in the pack index"));
        };
        if !rest.is_empty() {
            return Err(damaged("invalid row in the pack index"));
        }
        Ok(Self {
            pack: PackId(u64::from_be_bytes(*pack)),
            number: u64::from_be_bytes(*number),
            offset: u64::from_be_bytes(*offset),
            size: u64::from_be_bytes(*size),
            modified: Timestamp(i64::from_be_bytes(*modified)),
        })
    }
}

fn blob_row(key: &str) -> Bytes {
    [b"b", key.as_bytes()].concat().into()
}

fn pack_row(kind: u8, pack: PackId) -> Bytes {
    [&[kind][..], &pack.0.to_be_bytes()].concat().into()
}

fn number(bytes: &[u8]) -> Result<u64> {
    let bytes = bytes
        .try_into()
        .map_err(|_| damaged("invalid row in the pack index"))?;
    Ok(u64::from_be_bytes(bytes))
}

impl Index {
    pub(crate) fn new(rows: Arc<dyn Metastore>) -> Self {
        Self {
            rows,
            removed: AtomicU64::new(0),
            removed_for_good: AtomicU64::new(0),
        }
    }

    pub(crate) async fn find(&self, key: &ObjectKey) -> Result<Option<Location>> {
        Ok(self.find_row(key).await?.map(|(place, _)| place))
    }

    /// Returns the locations of blobs, in the order of `keys`.
    pub(crate) async fn find_many(
        &self,
        keys: impl Iterator<Item = &str>,
    ) -> Result<Vec<Option<Location>>> {
        let rows: Vec<Bytes> = keys.map(blob_row).collect();
        let found = self.rows.get_many(&rows, Freshness::Linearizable).await?;
        let place = |value: Option<Value>| value.map(|value| Location::decode(&value.bytes));
        found
            .into_iter()
            .map(|value| place(value).transpose())
            .collect()
    }

    async fn find_row(&self, key: &ObjectKey) -> Result<Option<(Location, Revision)>> {
        let row = blob_row(key.as_str());
        let Some(value) = self.rows.get(&row, Freshness::Linearizable).await? else {
            return Ok(None);
        };
        Ok(Some((Location::decode(&value.bytes)?, value.revision)))
    }

    /// Returns up to `limit` blobs, in key order.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(ObjectKey, Location)>> {
        let mut range = KeyRange::prefix(blob_row(prefix));
        if let Some(after) = after {
            let next = [&blob_row(after)[..], b"\0"].concat().into();
            range.start = range.start.max(next);
        }
        let entries = self.rows(range, limit).await?;
        let blob = |entry: &Entry| {
            let name = String::from_utf8_lossy(&entry.key[1..]);
            Ok((ObjectKey::new(name)?, Location::decode(&entry.value.bytes)?))
        };
        entries.iter().map(blob).collect()
    }

    async fn rows(&self, mut range: KeyRange, limit: usize) -> Result<Vec<Entry>> {
        let mut rows = Vec::new();
        while range.start < range.end && rows.len() < limit {
            let scan = Scan::forward(range.clone(), PAGE.min(limit - rows.len()));
            let page = self.rows.scan(scan, Freshness::Linearizable).await?;
            if let Some(last) = page.entries.last().filter(|_| page.more) {
                range.start = [&last.key[..], b"\0"].concat().into();
            }
            rows.extend(page.entries);
            if !page.more {
                break;
            }
        }
        Ok(rows)
    }

    /// Returns all packs, oldest first.
    pub(crate) async fn packs(&self) -> Result<Vec<PackRow>> {
        let rows = self.rows(KeyRange::prefix(&b"p"[..]), usize::MAX).await?;
        let pack = |entry: &Entry| {
            let wrong = || damaged("invalid row in the pack index");
            let (state, bytes) = entry.value.bytes.split_first().ok_or_else(wrong)?;
            Ok(PackRow {
                id: PackId(number(&entry.key[1..])?),
                state: match state {
                    0 => PackState::Unreadable,
                    1 => PackState::Whole,
                    2 => PackState::Abandoned,
                    _ => return Err(wrong()),
                },
                bytes: number(bytes)?,
            })
        };
        rows.iter().map(pack).collect()
    }

    /// Returns all packs, each with its number of bytes in use. Zero means that none of the pack's
    /// blobs is in use.
    pub(crate) async fn bytes_in_use(&self) -> Result<Vec<(PackRow, u64)>> {
        // Read the packs first. An indexed pack can lose blobs but never gains any.
        let packs = self.packs().await?;
        let mut used = HashMap::new();
        for row in self.rows(KeyRange::prefix(&b"l"[..]), usize::MAX).await? {
            used.insert(PackId(number(&row.key[1..])?), number(&row.value.bytes)?);
        }
        let with_use = |pack: PackRow| (pack, used.get(&pack.id).copied().unwrap_or(0));
        Ok(packs.into_iter().map(with_use).collect())
    }

    pub(crate) async fn set_pack(&self, pack: PackId, state: PackState, bytes: u64) -> Result<()> {
        self.apply(vec![set_pack(pack, state, bytes)]).await
    }

    pub(crate) async fn forget_pack(&self, pack: PackId) -> Result<()> {
        self.apply(vec![
            Op::Delete(pack_row(b'p', pack)),
            Op::Delete(pack_row(b'l', pack)),
        ])
        .await
    }

    /// Records an uploaded pack, and those of its blobs that are in use and have no newer content
    /// in another pack.
    pub(crate) async fn add_pack(
        &self,
        pack: PackId,
        blobs: &[Packed],
        used: &[&Packed],
    ) -> Result<()> {
        let keys = used.iter().map(|blob| blob.key.as_str());
        let earlier = self.find_many(keys).await?;
        let bytes = blobs.iter().map(|blob| blob.size + 1).sum();
        let mut ops = vec![
            set_pack(pack, PackState::Whole, bytes),
            Op::Add(pack_row(b'l', pack), 0),
        ];
        let mut changes = BTreeMap::new();
        for (blob, earlier) in used.iter().zip(earlier) {
            if let Some(earlier) = earlier {
                if earlier.number > blob.number || earlier.pack == pack {
                    continue;
                }
                *changes.entry(earlier.pack).or_default() -= earlier.size as i64 + 1;
            }
            ops.push(Op::Put(
                blob_row(&blob.key),
                Location::of(pack, blob).encode(),
            ));
            *changes.entry(pack).or_default() += blob.size as i64 + 1;
        }
        let changes = changes.into_iter();
        ops.extend(changes.map(|(pack, change)| use_bytes(pack, change)));
        self.apply(ops).await
    }

    /// Removes a blob from the index, and returns its former location.
    pub(crate) async fn remove(&self, key: &ObjectKey) -> Result<Option<Location>> {
        loop {
            let Some((place, revision)) = self.find_row(key).await? else {
                return Ok(None);
            };
            let row = blob_row(key.as_str());
            let txn = Txn {
                guards: vec![Guard::RevisionIs(row.clone(), revision)],
                ops: vec![
                    Op::Delete(row),
                    use_bytes(place.pack, -(place.size as i64) - 1),
                ],
                durability: Durability::Relaxed,
                ..Txn::default()
            };
            if let Commit::Applied(_) = self.rows.commit(txn).await? {
                self.removed.fetch_add(1, Ordering::AcqRel);
                return Ok(Some(place));
            }
        }
    }

    /// Returns the ids with which a Nexus version without owner records may have marked the remote
    /// store.
    pub(crate) async fn legacy_ids(&self) -> Result<Vec<Bytes>> {
        let keys = [OWNER.into(), CLAIM.into()];
        let rows = self.rows.get_many(&keys, Freshness::Linearizable).await?;
        Ok(rows.into_iter().flatten().map(|row| row.bytes).collect())
    }

    pub(crate) async fn ownership(&self) -> Result<Ownership> {
        let Some(row) = self.rows.get(OWNERSHIP, Freshness::Linearizable).await? else {
            return Ok(Ownership::default());
        };
        serde_json::from_slice(&row.bytes)
            .map_err(|why| damaged("invalid row in the pack index").because(why))
    }

    pub(crate) async fn set_ownership(&self, ownership: &Ownership) -> Result<()> {
        self.apply(vec![set_ownership(ownership)]).await
    }

    /// Returns the last pack whose upload may have begun, or `None` before the first start with an
    /// owner record.
    pub(crate) async fn announced(&self) -> Result<Option<PackId>> {
        let row = self.rows.get(ANNOUNCED, Freshness::Linearizable).await?;
        row.map(|row| number(&row.bytes).map(PackId)).transpose()
    }

    pub(crate) async fn announce(&self, pack: PackId) -> Result<()> {
        self.apply(vec![set_number(ANNOUNCED, pack.0)]).await
    }

    /// Returns the generation of the store's last start.
    pub(crate) async fn last_generation(&self) -> Result<u32> {
        let last = self.rows.get(RUNS, Freshness::Linearizable).await?;
        let last = last.map_or(Ok(0), |value| number(&value.bytes))?;
        u32::try_from(last).map_err(|_| damaged("invalid row in the pack index"))
    }

    /// Records that the store has started with this generation, and makes this and all earlier
    /// changes durable.
    pub(crate) async fn begin_generation(
        &self,
        generation: u32,
        ownership: &Ownership,
    ) -> Result<()> {
        self.apply(vec![
            set_number(RUNS, generation.into()),
            set_number(ANNOUNCED, PackId::first_of(generation).0),
            set_ownership(ownership),
        ])
        .await?;
        self.sync().await
    }

    pub(crate) async fn sync(&self) -> Result<()> {
        let removed = self.removed.load(Ordering::Acquire);
        self.rows.sync().await?;
        self.removed_for_good.fetch_max(removed, Ordering::AcqRel);
        Ok(())
    }

    /// Makes all removals durable, so that a crash cannot restore a removed blob.
    pub(crate) async fn sync_removals(&self) -> Result<()> {
        let removed = self.removed.load(Ordering::Acquire);
        match removed > self.removed_for_good.load(Ordering::Acquire) {
            true => self.sync().await,
            false => Ok(()),
        }
    }

    async fn apply(&self, ops: Vec<Op>) -> Result<()> {
        let txn = Txn {
            ops,
            durability: Durability::Relaxed,
            ..Txn::default()
        };
        let Commit::Applied(_) = self.rows.commit(txn).await? else {
            unreachable!("the transaction has no guard");
        };
        Ok(())
    }
}

fn set_pack(pack: PackId, state: PackState, bytes: u64) -> Op {
    let state = match state {
        PackState::Unreadable => 0,
        PackState::Whole => 1,
        PackState::Abandoned => 2,
    };
    let value = [&[state][..], &bytes.to_be_bytes()].concat();
    Op::Put(pack_row(b'p', pack), value.into())
}

fn set_number(row: &'static [u8], number: u64) -> Op {
    Op::Put(row.into(), number.to_be_bytes().to_vec().into())
}

fn set_ownership(ownership: &Ownership) -> Op {
    let value = serde_json::to_vec(ownership).expect("ownership always serialises");
    Op::Put(OWNERSHIP.into(), value.into())
}

fn use_bytes(pack: PackId, change: i64) -> Op {
    Op::Add(pack_row(b'l', pack), change)
}
