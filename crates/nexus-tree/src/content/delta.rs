//! Deltas, which store a content as another content (the parent) plus the changed extents.
//!
//! A delta is one row, and its id is the hash of that row. A damaged row is therefore detected when
//! it is read, deltas cannot form a cycle, and a cached delta is never stale. The id differs from
//! the content's etag, because one content can be the result of many different deltas.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Freshness, Result};
use prost::Message;
use quick_cache::Weighter;

use super::extents::{Extent, Source};
use super::outline::{GroupHash, groups_before};
use super::{CONTENT_BYTES_MAX, ContentStore};
use crate::etag::Etag;
use crate::keys;
use crate::records::{ChunkRecord, place};

/// The value of a delta's row.
#[derive(Clone, PartialEq, Message)]
pub(super) struct DeltaRecord {
    /// The etag of the parent's blob or manifest, or the id of its delta.
    #[prost(bytes = "bytes", tag = "1")]
    pub parent: Bytes,
    /// Which of these three the parent is, as a [`place`].
    #[prost(uint32, tag = "2")]
    pub parent_place: u32,
    #[prost(uint64, tag = "3")]
    pub parent_size: u64,
    #[prost(uint64, tag = "4")]
    pub size: u64,
    /// 0 for a single change, and one more for each round of merging.
    #[prost(uint32, tag = "5")]
    pub level: u32,
    /// Two numbers for each extent: its distance from the end of the previous one, and its length.
    #[prost(uint64, repeated, tag = "6")]
    pub extents: Vec<u64>,
    /// The bytes of all extents, one after another, if they are few.
    #[prost(bytes = "bytes", tag = "7")]
    pub inline: Bytes,
    /// Otherwise, the blobs that hold these bytes.
    #[prost(message, repeated, tag = "8")]
    pub blobs: Vec<ChunkRecord>,
    /// The indexes of the changed groups, and 32 bytes of hash for each of them.
    #[prost(uint32, repeated, tag = "9")]
    pub groups: Vec<u32>,
    #[prost(bytes = "bytes", tag = "10")]
    pub group_hashes: Bytes,
}

/// A validated delta.
#[derive(Debug)]
pub struct Delta {
    pub id: Etag,
    /// The value of the row.
    pub row: Bytes,
    /// The parent's blob, manifest or delta, with its [`place`].
    pub parent: (Etag, u32),
    /// The blobs that hold the bytes of the extents. The delta has one reference to each entry.
    pub blobs: Vec<Etag>,
    pub parent_size: u64,
    pub(super) size: u64,
    pub(super) level: u32,
    pub(super) extents: Vec<Extent>,
    /// The total length of the extents.
    pub(super) bytes: u64,
    pub(super) groups: Vec<(usize, GroupHash)>,
}

/// The reason why a row is not a valid delta.
type Reason = &'static str;

impl Delta {
    /// Decodes the row of the delta `id`, which may be damaged or forged.
    ///
    /// # Errors
    ///
    /// The reason why the row is invalid.
    pub fn decode(id: Etag, row: Bytes) -> Result<Self, Reason> {
        if Etag::of(id.algorithm, &row) != id {
            return Err("the delta does not match its hash");
        }
        let record = DeltaRecord::decode(row.clone()).map_err(|_| "the delta cannot be decoded")?;
        let etag = |bytes: &[u8]| {
            let etag = Etag::from_bytes(bytes).ok();
            etag.filter(|etag| etag.algorithm == id.algorithm)
                .ok_or("the delta refers to an invalid hash")
        };
        if ![place::BLOB, place::CHUNKS, place::DELTA].contains(&record.parent_place) {
            return Err("the delta's parent has an unknown storage location");
        }
        if record.size.max(record.parent_size) > CONTENT_BYTES_MAX {
            return Err("the delta or its parent is too large");
        }
        let blobs = record.blobs.iter().map(|blob| etag(&blob.etag));
        let blobs = blobs.collect::<Result<Vec<_>, _>>()?;
        let extents = locate(&record, &blobs)?;
        Ok(Self {
            id,
            row,
            parent: (etag(&record.parent)?, record.parent_place),
            blobs,
            parent_size: record.parent_size,
            size: record.size,
            level: record.level,
            bytes: extents.iter().map(Extent::len).sum(),
            extents,
            groups: groups(&record)?,
        })
    }

    /// Returns the row keys of the reference counts that the delta holds.
    pub fn references(&self) -> impl Iterator<Item = Bytes> {
        let (parent, place) = &self.parent;
        let blobs = self.blobs.iter().map(keys::references);
        blobs.chain([keys::content_references(parent, *place)])
    }
}

/// Returns the ranges of the extents. They must cover every byte that the parent does not have.
fn ranges(record: &DeltaRecord) -> Result<Vec<Range<u64>>, Reason> {
    const MISPLACED: Reason = "the extents of the delta do not fit its size";
    let (pairs, []) = record.extents.as_chunks::<2>() else {
        return Err(MISPLACED);
    };
    let has_bytes = |kept: Range<u64>| kept.is_empty() || kept.end <= record.parent_size;
    let (mut ranges, mut at) = (Vec::with_capacity(pairs.len()), 0_u64);
    for [distance, length] in pairs {
        let start = at.saturating_add(*distance);
        let end = start.saturating_add(*length);
        if *length == 0 || end > record.size || !has_bytes(at..start) {
            return Err(MISPLACED);
        }
        ranges.push(start..end);
        at = end;
    }
    has_bytes(at..record.size)
        .then_some(ranges)
        .ok_or(MISPLACED)
}

/// Pairs the ranges with their bytes. A range that spans several blobs becomes several extents.
fn locate(record: &DeltaRecord, blobs: &[Etag]) -> Result<Vec<Extent>, Reason> {
    const MISCOUNTED: Reason = "the bytes of the delta do not match its extents";
    let inline = (
        record.inline.len() as u64,
        Source::Memory(record.inline.clone()),
    );
    let stored = (record.blobs.iter().zip(blobs))
        .map(|(blob, etag)| (u64::from(blob.size), Source::Blob(*etag, 0)));
    let mut holders = [inline].into_iter().chain(stored);
    // The unused part of the current holder of bytes.
    let (mut left, mut source) = (0, Source::Zeros);
    let mut extents = Vec::new();
    for mut range in ranges(record)? {
        while !range.is_empty() {
            if left == 0 {
                (left, source) = holders.next().ok_or(MISCOUNTED)?;
                continue;
            }
            let all = Extent {
                range: range.start..range.start + left,
                source,
            };
            let extent = all.clip(&range);
            (range.start, left) = (extent.range.end, left - extent.len());
            source = all.clip(&(range.start..u64::MAX)).source;
            extents.push(extent);
        }
    }
    let is_used_up = left == 0 && holders.all(|(length, _)| length == 0);
    is_used_up.then_some(extents).ok_or(MISCOUNTED)
}

fn groups(record: &DeltaRecord) -> Result<Vec<(usize, GroupHash)>, Reason> {
    let (hashes, rest) = record.group_hashes.as_chunks();
    let indexes = record.groups.iter().map(|index| *index as usize);
    let count = groups_before(record.size);
    if !rest.is_empty() || hashes.len() != indexes.len() || indexes.clone().any(|at| at >= count) {
        return Err("the group hashes of the delta do not fit its size");
    }
    Ok(indexes.zip(hashes.iter().copied()).collect())
}

/// Weighs a cached delta by its memory.
#[derive(Clone)]
pub(super) struct ByMemory;

impl Weighter<Etag, Arc<Delta>> for ByMemory {
    fn weight(&self, _: &Etag, delta: &Arc<Delta>) -> u64 {
        let parts = size_of_val(&delta.extents[..]) + size_of_val(&delta.groups[..]);
        (size_of::<Delta>() + delta.row.len() + parts) as u64
    }
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// Returns a delta from the cache or the metastore.
    pub async fn delta(&self, id: &Etag) -> Result<Arc<Delta>> {
        if let Some(delta) = self.deltas.get(id) {
            return Ok(delta);
        }
        let delta = Arc::new(self.read_delta(id).await?);
        self.deltas.insert(*id, Arc::clone(&delta));
        Ok(delta)
    }

    /// Reads a delta from the metastore and verifies its hash.
    ///
    /// # Errors
    ///
    /// `NotFound` if the delta was collected, and `Corrupt` if it is damaged or missing.
    pub async fn read_delta(&self, id: &Etag) -> Result<Delta> {
        let key = keys::delta(id);
        let Some(row) = self.metastore.get(&key, Freshness::Linearizable).await? else {
            let count = keys::delta_references(id);
            self.floor.check_in_use(&*self.metastore, &count).await?;
            return Err(damaged(id, "the delta is missing"));
        };
        Delta::decode(*id, row.bytes).map_err(|why| damaged(id, why))
    }

    /// Evicts a delta from the in-memory cache.
    pub fn forget_delta(&self, id: &Etag) {
        self.deltas.remove(id);
    }
}

pub(super) fn damaged(id: &Etag, why: Reason) -> Error {
    Error::corrupt(
        "a stored change of the file is damaged; restore it from a backup, roll the file back, or \
         run `nexus-node repair`",
    )
    .with("delta", id)
    .with("why", why)
}

#[cfg(test)]
mod tests;
