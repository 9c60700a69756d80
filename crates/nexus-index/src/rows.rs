//! Sets of rows, and the operations that select from them.

use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use nexus_kernel::Result;
use roaring::{MultiOps, RoaringBitmap};
use tantivy::TantivyDocument;
use tantivy::postings::TermInfo;
use tantivy::schema::{IndexRecordOption, Value};

use crate::segment::{Segment, VALUES, id_key};
use crate::selection::{FEW, Part, ascending, serialized};
use crate::words::visit;
use crate::{Ids, damaged};

/// A table, or a selection from one. It never changes, and is cheap to clone.
#[derive(Clone, Default)]
pub struct Rows(
    /// Ordered by segment. No part is empty.
    pub(crate) Vec<Part>,
    /// The ids of all parts, once they have been asked for.
    Arc<OnceLock<Ids>>,
);

/// One row of a table.
#[derive(Clone)]
pub struct Entry {
    pub(crate) segment: Arc<Segment>,
    pub(crate) row: u32,
}

impl Entry {
    /// Returns the row's id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.segment.id(self.row)
    }

    /// Returns the value of a column.
    #[must_use]
    pub fn number(&self, column: usize) -> u64 {
        self.segment.columns[column].get_val(self.row)
    }

    /// Returns the stored values, of which there must be `N`.
    pub fn values<const N: usize>(&self) -> Result<[Vec<u8>; N]> {
        let document: TantivyDocument = self.segment.values.get(self.row).map_err(damaged)?;
        let values = document
            .get_all(VALUES)
            .filter_map(|value| value.as_bytes().map(<[u8]>::to_vec));
        Vec::from_iter(values)
            .try_into()
            .map_err(|_| damaged("a row lacks a value"))
    }
}

impl Part {
    pub(crate) fn entry(&self, row: u32) -> Entry {
        Entry {
            segment: Arc::clone(&self.segment),
            row,
        }
    }

    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<TermInfo>> {
        self.segment.keys.terms().get(key).map_err(damaged)
    }

    fn rows_of(&self, key: &TermInfo) -> Result<RoaringBitmap> {
        let mut rows = Vec::new();
        visit(
            &self.segment.keys,
            key,
            IndexRecordOption::Basic,
            self.rows(),
            |row, _| rows.push(row),
        )?;
        Ok(ascending(rows.into_iter()) & self.rows())
    }

    fn with(&self, key: &[u8]) -> Result<Option<Self>> {
        let select = |found: TermInfo| match u64::from(found.doc_freq) {
            ..FEW => Ok(self.changed_to(self.rows_of(&found)?)),
            _ => self.cached(b'k', key, || self.rows_of(&found)),
        };
        self.find(key)?.map(select).transpose()
    }

    fn with_ids(&self, ids: &Ids) -> Result<RoaringBitmap> {
        if ids.len() * FEW > self.rows().len() {
            return Ok(ascending(
                self.rows()
                    .iter()
                    .filter(|row| ids.contains(self.segment.id(*row))),
            ));
        }
        ids.iter()
            .filter_map(|id| self.find(&id_key(id)).transpose())
            .map(|key| self.rows_of(&key?))
            .union()
    }

    fn order(&self) -> *const Segment {
        Arc::as_ptr(&self.segment)
    }
}

impl Rows {
    pub(crate) fn of(mut parts: Vec<Part>) -> Self {
        parts.retain(|part| !part.rows().is_empty());
        parts.sort_by_key(Part::order);
        Self(parts, Arc::default())
    }

    pub(crate) fn select(&self, each: &dyn Fn(&Part) -> Result<Option<Part>>) -> Result<Self> {
        self.0
            .iter()
            .filter_map(|part| each(part).transpose())
            .collect::<Result<_>>()
            .map(Self::of)
    }

    /// Returns the rows that are in the same segment as `other`.
    pub(crate) fn beside(&self, other: &Part) -> Option<&RoaringBitmap> {
        Some(
            self.0[self
                .0
                .binary_search_by_key(&other.order(), Part::order)
                .ok()?]
            .rows(),
        )
    }

    /// Returns the set of these rows.
    #[must_use]
    pub fn from_entries(entries: &[Entry]) -> Self {
        let set = |same: &[Entry]| {
            Self::of(vec![Part::new(
                Arc::clone(&same[0].segment),
                same.iter().map(|it| it.row).collect(),
            )])
        };
        Self::union(
            entries
                .chunk_by(|a, b| Arc::ptr_eq(&a.segment, &b.segment))
                .map(set)
                .collect(),
        )
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.0.iter().map(|part| part.rows().len()).sum()
    }

    /// Returns whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the rows in no particular order.
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        self.0
            .iter()
            .flat_map(|part| part.rows().iter().map(|row| part.entry(row)))
    }

    /// Returns the ids of the rows.
    #[must_use]
    pub fn ids(&self) -> Ids {
        let all = || self.0.iter().map(Part::ids).union();
        self.1.get_or_init(all).clone()
    }

    /// Returns the sum of a column.
    #[must_use]
    pub fn sum(&self, column: usize) -> u64 {
        self.0.iter().map(|part| part.sum(column)).sum()
    }

    /// Selects the rows that have a key.
    pub fn with(&self, key: &[u8]) -> Result<Self> {
        self.select(&|part| part.with(key))
    }

    /// Selects the rows that have an id.
    pub fn with_id(&self, id: u32) -> Result<Self> {
        self.select(&|part| {
            if part.ids().contains(id) {
                part.with(&id_key(id))
            } else {
                Ok(None)
            }
        })
    }

    /// Selects the rows that have one of these ids.
    pub fn with_ids(&self, ids: &Ids) -> Result<Self> {
        self.select(&|part| match ids & part.ids() {
            ids if ids.is_empty() => Ok(None),
            ids if ids.len() == part.ids().len() => Ok(Some(part.clone())),
            ids => part
                .cached(b'i', &serialized(&ids), || part.with_ids(&ids))
                .map(Some),
        })
    }

    /// Selects the rows whose value in a column is within a range.
    #[must_use]
    pub fn within(&self, column: usize, range: RangeInclusive<u64>) -> Self {
        let select = |part: &Part| match &part.segment.columns[column] {
            it if it.max_value() < *range.start() || it.min_value() > *range.end() => None,
            it if range.contains(&it.min_value()) && range.contains(&it.max_value()) => {
                Some(part.clone())
            }
            it => Some(
                part.changed_to(ascending(
                    part.rows()
                        .iter()
                        .filter(|row| range.contains(&it.get_val(*row))),
                )),
            ),
        };
        Self::of(self.0.iter().filter_map(select).collect())
    }

    /// Selects the rows that pass a test. The result is cached under `name`, which must describe the
    /// test completely.
    pub fn filter(&self, name: &str, passes: &dyn Fn(&Entry) -> Result<bool>) -> Result<Self> {
        self.select(&|part| {
            let passing = part
                .rows()
                .iter()
                .map(|row| Ok(passes(&part.entry(row))?.then_some(row)));
            part.cached(b'f', name.as_bytes(), || {
                passing.filter_map(Result::transpose).collect()
            })
            .map(Some)
        })
    }

    /// Returns the rows that are not in `other`.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let rest = |part: &Part| {
            other
                .beside(part)
                .map_or_else(|| part.clone(), |gone| part.changed_to(part.rows() - gone))
        };
        Self::of(self.0.iter().map(rest).collect())
    }

    /// Returns the rows that are in any of the sets.
    #[must_use]
    pub fn union(sets: Vec<Self>) -> Self {
        let Self(parts, _) = Self::of(sets.into_iter().flat_map(|set| set.0).collect());
        let joined = |same: &[Part]| same[0].changed_to(same.iter().map(Part::rows).union());
        Self::of(
            parts
                .chunk_by(|a, b| a.order() == b.order())
                .map(joined)
                .collect(),
        )
    }

    /// Returns the rows with the greatest values in a column, greatest first.
    #[must_use]
    pub fn greatest(&self, column: usize, limit: usize) -> Vec<Entry> {
        let mut top = Top::new(limit);
        for part in &self.0 {
            part.rows()
                .iter()
                .for_each(|row| top.offer(part.segment.columns[column].get_val(row), part, row));
        }
        top.finish()
    }
}

/// Collects the rows with the greatest values. The result does not depend on where rows are stored.
pub(crate) struct Top<'p> {
    found: Vec<([u64; 2], &'p Part, u32)>,
    limit: usize,
    /// Smaller values cannot be among the greatest.
    pub bar: u64,
}

impl<'p> Top<'p> {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            found: Vec::new(),
            limit,
            bar: 0,
        }
    }

    pub(crate) fn offer(&mut self, value: u64, part: &'p Part, row: u32) {
        if value >= self.bar {
            self.found
                .push(([value, part.segment.columns[0].get_val(row)], part, row));
            if self.found.len() > 2 * self.limit {
                self.bar = self
                    .found
                    .select_nth_unstable_by(self.limit, |a, b| b.0.cmp(&a.0))
                    .1
                    .0[0];
                self.found.truncate(self.limit);
            }
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Entry> {
        self.found
            .sort_unstable_by_key(|it| std::cmp::Reverse(it.0));
        self.found
            .iter()
            .take(self.limit)
            .map(|(_, part, row)| part.entry(*row))
            .collect()
    }
}
