//! A sorted collection that is small most of the time and sometimes huge.

use std::collections::BTreeMap;

/// From here on a tree costs less than moving the rest of an array.
const MANY: usize = 256;

pub(super) trait Keyed: Copy {
    fn key(&self) -> u64;
}

impl Keyed for u64 {
    fn key(&self) -> u64 {
        *self
    }
}

#[derive(Debug)]
pub(super) enum Sorted<T> {
    Few(Vec<T>),
    #[expect(
        clippy::box_collection,
        reason = "so the whole is no larger than a vector"
    )]
    Many(Box<BTreeMap<u64, T>>),
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Self::Few(Vec::new())
    }
}

impl<T: Keyed> Sorted<T> {
    /// Adds an item whose key is not there.
    pub(super) fn insert(&mut self, item: T) {
        match self {
            Self::Few(items) if items.len() < MANY => {
                let at = items.partition_point(|other| other.key() < item.key());
                if items.len() == items.capacity() {
                    items.reserve_exact(items.len().max(1));
                }
                items.insert(at, item);
            }
            Self::Few(items) => {
                let mut tree: BTreeMap<u64, T> =
                    items.iter().map(|item| (item.key(), *item)).collect();
                tree.insert(item.key(), item);
                *self = Self::Many(Box::new(tree));
            }
            Self::Many(tree) => {
                tree.insert(item.key(), item);
            }
        }
    }

    pub(super) fn remove(&mut self, key: u64) -> Option<T> {
        match self {
            Self::Few(items) => {
                let at = items.binary_search_by_key(&key, Keyed::key).ok()?;
                Some(items.remove(at))
            }
            Self::Many(tree) => {
                let removed = tree.remove(&key);
                // Half of what made it a tree, so that it does not change with every other tuple.
                if tree.len() < MANY / 2 {
                    *self = Self::Few(tree.values().copied().collect());
                }
                removed
            }
        }
    }

    pub(super) fn get(&self, key: u64) -> Option<&T> {
        match self {
            Self::Few(items) => {
                let at = items.binary_search_by_key(&key, Keyed::key).ok()?;
                Some(&items[at])
            }
            Self::Many(tree) => tree.get(&key),
        }
    }

    /// Items with keys from `first` to `last`, both included.
    pub(super) fn range(&self, first: u64, last: u64) -> impl Iterator<Item = &T> {
        let (few, many) = match self {
            Self::Few(items) => {
                let start = items.partition_point(|item| item.key() < first);
                let length = items[start..].partition_point(|item| item.key() <= last);
                (&items[start..start + length], None)
            }
            Self::Many(tree) => (
                &[][..],
                Some(tree.range(first..=last).map(|(_, item)| item)),
            ),
        };
        few.iter().chain(many.into_iter().flatten())
    }
}

#[cfg(test)]
mod tests;
