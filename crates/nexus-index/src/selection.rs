//! A selection of the rows of one segment, and the cache that lets later queries reuse it.

use std::sync::{Arc, OnceLock};

use blake3::{Hash, Hasher};
use nexus_kernel::Result;
use nexus_resources::memory;
use quick_cache::Weighter;
use roaring::RoaringBitmap;

use crate::Ids;
use crate::segment::{COLUMNS, Segment};

/// Fewer rows than this are selected again faster than they are looked up in the cache.
pub(crate) const FEW: u64 = 64;

/// A cache of selections, which any number of indexes can share. Segments never change, so no entry
/// becomes stale.
pub struct Cache(Arc<memory::Cache<Hash, Arc<Selection>, BySize>>);

impl Cache {
    /// Creates a cache of about this size.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Self(memory::Cache::new(256, bytes, BySize))
    }
}

#[derive(Clone)]
struct BySize;

impl Weighter<Hash, Arc<Selection>> for BySize {
    /// The ids are not computed yet, and are estimated at a byte each.
    fn weight(&self, _: &Hash, it: &Arc<Selection>) -> u64 {
        (2 * size_of::<Selection>() + it.rows.serialized_size()) as u64 + it.rows.len()
    }
}

#[derive(Default)]
struct Selection {
    rows: RoaringBitmap,
    hash: OnceLock<Hash>,
    ids: OnceLock<Ids>,
    sums: [OnceLock<u64>; COLUMNS],
}

#[derive(Clone)]
pub(crate) struct Part {
    pub segment: Arc<Segment>,
    selection: Arc<Selection>,
}

pub(crate) fn serialized(bitmap: &RoaringBitmap) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(bitmap.serialized_size());
    bitmap
        .serialize_into(&mut bytes)
        .expect("writing to memory cannot fail");
    bytes
}

pub(crate) fn ascending(numbers: impl Iterator<Item = u32>) -> RoaringBitmap {
    RoaringBitmap::from_sorted_iter(numbers).expect("the numbers ascend")
}

pub(crate) fn all_rows(segment: &Segment) -> RoaringBitmap {
    let mut rows = RoaringBitmap::new();
    rows.insert_range(..segment.rows());
    // Runs make lookups slow once rows have been removed from them.
    rows.remove_run_compression();
    rows
}

impl Part {
    pub(crate) fn new(segment: Arc<Segment>, rows: RoaringBitmap) -> Self {
        Self {
            segment,
            selection: Arc::new(Selection {
                rows,
                ..Selection::default()
            }),
        }
    }

    pub(crate) fn rows(&self) -> &RoaringBitmap {
        &self.selection.rows
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.rows().len() == u64::from(self.segment.rows())
    }

    pub(crate) fn ids(&self) -> &Ids {
        self.selection
            .ids
            .get_or_init(|| self.rows().iter().map(|row| self.segment.id(row)).collect())
    }

    pub(crate) fn sum(&self, column: usize) -> u64 {
        let values = &self.segment.columns[column];
        *self.selection.sums[column]
            .get_or_init(|| self.rows().iter().map(|row| values.get_val(row)).sum())
    }

    fn hash(&self) -> &Hash {
        self.selection.hash.get_or_init(|| {
            blake3::keyed_hash(self.segment.hash.as_bytes(), &serialized(self.rows()))
        })
    }

    /// Replaces the rows with a subset or a superset, and reuses the ids and sums if they are cached.
    pub(crate) fn changed_to(&self, rows: RoaringBitmap) -> Self {
        if rows.len() == self.rows().len() {
            return self.clone();
        }
        let (mut new, cache) = (
            Self::new(Arc::clone(&self.segment), rows),
            &self.segment.cache.0,
        );
        if new.rows().len() >= FEW {
            match cache.get(new.hash()) {
                Some(known) => new.selection = known,
                None => cache.insert(*new.hash(), Arc::clone(&new.selection)),
            }
        }
        new
    }

    /// Returns the subset that `select` computes. It is cached under `kind` and `argument`.
    pub(crate) fn cached(
        &self,
        kind: u8,
        argument: &[u8],
        select: impl FnOnce() -> Result<RoaringBitmap>,
    ) -> Result<Self> {
        let key = Hasher::new_keyed(self.hash().as_bytes())
            .update(&[kind])
            .update(argument)
            .finalize();
        if let Some(selection) = self.segment.cache.0.get(&key) {
            return Ok(Self {
                segment: Arc::clone(&self.segment),
                selection,
            });
        }
        let subset = self.changed_to(select()?);
        self.segment
            .cache
            .0
            .insert(key, Arc::clone(&subset.selection));
        Ok(subset)
    }
}
