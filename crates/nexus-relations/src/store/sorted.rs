//! A sorted collection for an object's edges, which are usually few but can be very many.

use std::collections::BTreeMap;

/// The maximum number of items in one array. It is small because an insertion moves half of the
/// items on average.
const CHUNK_MAX: usize = 256;

pub(super) trait Keyed: Copy {
    fn key(&self) -> u64;
}

impl Keyed for u64 {
    fn key(&self) -> u64 {
        *self
    }
}

/// Every object has one of these, so the type is no larger than one item plus the enum tag.
#[derive(Debug)]
pub(super) enum Sorted<T> {
    One(T),
    Few(Box<[T]>),
    /// Chunks of items, each keyed by the highest key that belongs in it. The last chunk's key is
    /// `u64::MAX`.
    Many(Box<Chunks<T>>),
}

#[derive(Debug)]
pub(super) struct Chunks<T>(BTreeMap<u64, Vec<T>>);

impl<T> Sorted<T> {
    fn many(chunks: impl IntoIterator<Item = (u64, Vec<T>)>) -> Self {
        Self::Many(Box::new(Chunks(chunks.into_iter().collect())))
    }
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Self::Few(Box::default())
    }
}

impl<T: Keyed> Sorted<T> {
    /// Builds a collection from items with distinct keys, in any order.
    pub(super) fn of(mut items: Vec<T>) -> Self {
        items.sort_unstable_by_key(Keyed::key);
        if let [only] = items[..] {
            return Self::One(only);
        }
        if items.len() <= CHUNK_MAX {
            return Self::Few(items.into());
        }
        let last = items.split_off(items.len() - CHUNK_MAX);
        let chunks = items
            .chunks(CHUNK_MAX)
            .map(|chunk| (chunk[chunk.len() - 1].key(), chunk.to_vec()));
        Self::many(chunks.chain([(u64::MAX, last)]))
    }

    /// Adds an item whose key is not yet present.
    pub(super) fn insert(&mut self, item: T) {
        match self {
            Self::One(only) => {
                let mut both = [*only, item];
                both.sort_unstable_by_key(Keyed::key);
                *self = Self::Few(both.into());
            }
            Self::Few(chunk) if chunk.is_empty() => *self = Self::One(item),
            Self::Few(chunk) if chunk.len() < CHUNK_MAX => {
                let mut longer = Vec::from(std::mem::take(chunk));
                longer.reserve_exact(1);
                insert(&mut longer, item);
                *chunk = longer.into();
            }
            Self::Few(chunk) => {
                *self = Self::many([(u64::MAX, std::mem::take(chunk).into())]);
                self.insert(item);
            }
            Self::Many(chunks) => {
                let Chunks(chunks) = &mut **chunks;
                let chunk = chunks.range_mut(item.key()..).next();
                let (_, chunk) = chunk.expect("the last chunk takes any key");
                if chunk.len() < CHUNK_MAX {
                    return insert(chunk, item);
                }
                let lower: Vec<T> = chunk.drain(..CHUNK_MAX / 2).collect();
                chunks.insert(lower[lower.len() - 1].key(), lower);
                self.insert(item);
            }
        }
    }

    pub(super) fn remove(&mut self, key: u64) -> Option<T> {
        match self {
            Self::One(only) => {
                let removed = (only.key() == key).then_some(*only)?;
                *self = Self::default();
                Some(removed)
            }
            Self::Few(chunk) => {
                let at = position(chunk, key)?;
                let mut shorter = Vec::from(std::mem::take(chunk));
                let removed = shorter.remove(at);
                *chunk = shorter.into();
                Some(removed)
            }
            Self::Many(chunks) => {
                let Chunks(chunks) = &mut **chunks;
                let (&highest, chunk) = chunks.range_mut(key..).next()?;
                let removed = chunk.remove(position(chunk, key)?);
                if chunk.is_empty() && highest != u64::MAX {
                    chunks.remove(&highest);
                }
                if chunks.len() == 1 {
                    *self = Self::Few(chunks.remove(&u64::MAX).unwrap_or_default().into());
                }
                Some(removed)
            }
        }
    }

    pub(super) fn get(&self, key: u64) -> Option<&T> {
        let chunk = match self {
            Self::Many(chunks) => chunks.0.range(key..).next()?.1,
            few => few.as_slice()?,
        };
        position(chunk, key).map(|at| &chunk[at])
    }

    /// Returns all items, unless they are too many to be stored in one array.
    pub(super) fn as_slice(&self) -> Option<&[T]> {
        match self {
            Self::One(only) => Some(std::slice::from_ref(only)),
            Self::Few(chunk) => Some(chunk),
            Self::Many(_) => None,
        }
    }

    /// Returns the items with keys from `first` to `last` inclusive.
    pub(super) fn range(&self, first: u64, last: u64) -> impl Iterator<Item = &T> {
        let mut chunk = from_key(self.as_slice().unwrap_or_default(), first);
        let mut later = match self {
            Self::Many(chunks) => Some(chunks.0.range(first..)),
            _ => None,
        };
        std::iter::from_fn(move || {
            while chunk.is_empty() {
                chunk = from_key(later.as_mut()?.next()?.1, first);
            }
            chunk.split_off_first().filter(|item| item.key() <= last)
        })
    }
}

fn insert<T: Keyed>(chunk: &mut Vec<T>, item: T) {
    if chunk.len() == chunk.capacity() {
        chunk.reserve_exact(chunk.len().min(CHUNK_MAX - chunk.len()));
    }
    // Search from the end, where the newest object belongs. This reads only the items that must be
    // moved anyway.
    let before = chunk.iter().rposition(|other| other.key() < item.key());
    chunk.insert(before.map_or(0, |at| at + 1), item);
}

fn position<T: Keyed>(chunk: &[T], key: u64) -> Option<usize> {
    chunk.binary_search_by_key(&key, Keyed::key).ok()
}

fn from_key<T: Keyed>(chunk: &[T], first: u64) -> &[T] {
    &chunk[chunk.partition_point(|item| item.key() < first)..]
}

#[cfg(test)]
mod tests;
