//! Works out the parent and the extents of a new delta.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::Pinned;
use super::background::NewBase;
use super::delta::DeltaRecord;
use super::extents::union;
use super::layers::Layers;
use super::rehash::{Rehashed, changed_groups};
use crate::etag::Etag;
use crate::records::place;

/// The newest deltas, which a new delta of this level replaces in the chain.
pub(super) struct Merge {
    pub deltas: usize,
    pub level: u32,
}

/// A new delta, still without its bytes and hashes.
pub(super) struct Plan {
    parent: (Etag, u32),
    parent_size: u64,
    level: u32,
    pub ranges: Vec<Range<u64>>,
    /// The groups that differ from those of the parent.
    groups: BTreeSet<usize>,
    /// Protects a parent that nothing refers to yet.
    pub pinned: Pinned,
}

impl Plan {
    /// Plans the change in `layers` as the next delta of their chain.
    pub(super) fn merging(layers: &Layers, merge: &Merge, hashed: &Rehashed) -> Self {
        let (merged, below) = layers.deltas.split_at(merge.deltas);
        let (parent, parent_size) = match below.first() {
            Some(delta) => ((delta.id, place::DELTA), delta.size),
            None => (layers.base, layers.base_size),
        };
        let extents = layers.extents().take(1 + merge.deltas).flatten();
        let earlier = merged.iter().flat_map(|delta| &delta.groups);
        let groups = earlier.map(|(index, _)| index).chain(&hashed.groups);
        Self {
            parent,
            parent_size,
            level: merge.level,
            ranges: within(extents.map(|extent| &extent.range), layers.size),
            groups: groups.copied().collect(),
            pinned: Pinned::default(),
        }
    }

    /// Plans the change in `layers` as the first delta of a new chain.
    pub(super) fn on(base: NewBase, layers: &Layers) -> Self {
        let written = layers.change.iter().map(|extent| &extent.range);
        let ranges = within(written.chain(&base.changed), layers.size);
        let groups = changed_groups(ranges.iter().cloned(), layers.size, base.size);
        Self {
            parent: (base.etag, place::CHUNKS),
            parent_size: base.size,
            // It holds many changes, so the next few are not merged with it.
            level: 1,
            ranges,
            groups: groups.into_iter().collect(),
            pinned: base.pinned,
        }
    }

    /// Returns the record of the delta for a content of this size, still without its bytes.
    pub(super) fn describe(&self, size: u64, hashed: &Rehashed) -> DeltaRecord {
        let mut record = DeltaRecord {
            parent: Bytes::copy_from_slice(&self.parent.0.to_bytes()),
            parent_place: self.parent.1,
            parent_size: self.parent_size,
            size,
            level: self.level,
            ..DeltaRecord::default()
        };
        let mut at = 0;
        for range in &self.ranges {
            record
                .extents
                .extend([range.start - at, range.end - range.start]);
            at = range.end;
        }
        let mut hashes = Vec::new();
        for index in &self.groups {
            if let Some(hash) = hashed.outline.get(*index) {
                record.groups.push(*index as u32);
                hashes.extend_from_slice(hash);
            }
        }
        record.group_hashes = hashes.into();
        record
    }
}

fn within<'a>(ranges: impl Iterator<Item = &'a Range<u64>>, size: u64) -> Vec<Range<u64>> {
    union(ranges.map(|range| range.start..range.end.min(size)))
}
