//! A sorted collection for an object's edges, which are usually few but can be very many.

use std::collections::BTreeMap;

/// The maximum number of items in one array. It is small because an insertion moves half of the
/// items on average.
const RUN_MAX: usize = 256;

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
    Many(Box<Runs<T>>),
}

#[derive(Debug)]
pub(super) struct Runs<T>(BTreeMap<u64, Vec<T>>);

impl<T> Sorted<T> {
    fn many(runs: impl IntoIterator<Item = (u64, Vec<T>)>) -> Self {
        Self::Many(Box::new(Runs(runs.into_iter().collect())))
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
        if items.len() <= RUN_MAX {
            return Self::Few(items.into());
        }
        let last = items.split_off(items.len() - RUN_MAX);
        let runs = items
            .chunks(RUN_MAX)
            .map(|run| (run[run.len() - 1].key(), run.to_vec()));
        Self::many(runs.chain([(u64::MAX, last)]))
    }

    /// Adds an item whose key is not yet present.
    pub(super) fn insert(&mut self, item: T) {
        match self {
            Self::One(only) => {
                let mut both = [*only, item];
                both.sort_unstable_by_key(Keyed::key);
                *self = Self::Few(both.into());
            }
            Self::Few(run) if run.is_empty() => *self = Self::One(item),
            Self::Few(run) if run.len() < RUN_MAX => {
                let mut longer = Vec::from(std::mem::take(run));
                longer.reserve_exact(1);
                insert(&mut longer, item);
                *run = longer.into();
            }
            Self::Few(run) => {
                *self = Self::many([(u64::MAX, std::mem::take(run).into())]);
                self.insert(item);
            }
            Self::Many(runs) => {
                let Runs(runs) = &mut **runs;
                let run = runs.range_mut(item.key()..).next();
                let (_, run) = run.expect("the last chunk takes any key");
                if run.len() < RUN_MAX {
                    return insert(run, item);
                }
                let lower: Vec<T> = run.drain(..RUN_MAX / 2).collect();
                runs.insert(lower[lower.len() - 1].key(), lower);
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
            Self::Few(run) => {
                let at = position(run, key)?;
                let mut shorter = Vec::from(std::mem::take(run));
                let removed = shorter.remove(at);
                *run = shorter.into();
                Some(removed)
            }
            Self::Many(runs) => {
                let Runs(runs) = &mut **runs;
                let (&highest, run) = runs.range_mut(key..).next()?;
                let removed = run.remove(position(run, key)?);
                if run.is_empty() && highest != u64::MAX {
                    runs.remove(&highest);
                }
                if runs.len() == 1 {
                    *self = Self::Few(runs.remove(&u64::MAX).unwrap_or_default().into());
                }
                Some(removed)
            }
        }
    }

    pub(super) fn get(&self, key: u64) -> Option<&T> {
        let run = match self {
            Self::Many(runs) => runs.0.range(key..).next()?.1,
            few => few.as_slice()?,
        };
        position(run, key).map(|at| &run[at])
    }

    /// Returns all items, unless they are too many to be stored in one array.
    pub(super) fn as_slice(&self) -> Option<&[T]> {
        match self {
            Self::One(only) => Some(std::slice::from_ref(only)),
            Self::Few(run) => Some(run),
            Self::Many(_) => None,
        }
    }

    /// Returns the items with keys from `first` to `last` inclusive.
    pub(super) fn range(&self, first: u64, last: u64) -> impl Iterator<Item = &T> {
        let mut run = from_key(self.as_slice().unwrap_or_default(), first);
        let mut later = match self {
            Self::Many(runs) => Some(runs.0.range(first..)),
            _ => None,
        };
        std::iter::from_fn(move || {
            while run.is_empty() {
                run = from_key(later.as_mut()?.next()?.1, first);
            }
            run.split_off_first().filter(|item| item.key() <= last)
        })
    }
}

fn insert<T: Keyed>(run: &mut Vec<T>, item: T) {
    if run.len() == run.capacity() {
        run.reserve_exact(run.len().min(RUN_MAX - run.len()));
    }
    // Search from the end, where the newest object belongs. This reads only the items that must be
    // moved anyway.
    let before = run.iter().rposition(|other| other.key() < item.key());
    run.insert(before.map_or(0, |at| at + 1), item);
}

fn position<T: Keyed>(run: &[T], key: u64) -> Option<usize> {
    run.binary_search_by_key(&key, Keyed::key).ok()
}

fn from_key<T: Keyed>(run: &[T], first: u64) -> &[T] {
    &run[run.partition_point(|item| item.key() < first)..]
}

#[cfg(test)]
mod tests;
