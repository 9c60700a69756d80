//! A bounded cache that gives memory back when it is short, and when entries go unused.

use std::cell::Cell;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quick_cache::{Equivalent, UnitWeighter, Weighter};

use super::{Shrink, shrinking};

/// A concurrent cache whose entries expire unless they are read. Without expiry, the entries of
/// deleted files would fill the caches of every zone to their limits.
pub struct Cache<K, V, W = UnitWeighter>(quick_cache::sync::Cache<K, Entry<V>, ByValue<W>>);

struct Entry<V> {
    value: V,
    /// Whether the entry was written or read since the last expiry.
    is_used: AtomicBool,
}

impl<V> Entry<V> {
    fn new(value: V) -> Self {
        let is_used = AtomicBool::new(true);
        Self { value, is_used }
    }
}

/// `quick_cache` answers a hit with a clone, so a clone counts as a use.
impl<V: Clone> Clone for Entry<V> {
    fn clone(&self) -> Self {
        // Readers on different cores share the cache line as long as none of them writes.
        if !self.is_used.load(Relaxed) {
            self.is_used.store(true, Relaxed);
        }
        Self::new(self.value.clone())
    }
}

#[derive(Clone)]
struct ByValue<W>(W);

impl<K, V, W: Weighter<K, V>> Weighter<K, Entry<V>> for ByValue<W> {
    fn weight(&self, key: &K, entry: &Entry<V>) -> u64 {
        self.0.weight(key, &entry.value)
    }
}

impl<K, V, W> Cache<K, V, W>
where
    K: Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
    W: Weighter<K, V> + Clone + Send + Sync + 'static,
{
    /// Creates a cache for about this many entries, whose weights add up to at most `weight_max`.
    pub fn new(entries: usize, weight_max: u64, weighter: W) -> Arc<Self> {
        let inner = quick_cache::sync::Cache::with_weighter(entries, weight_max, ByValue(weighter));
        shrinking(Self(inner))
    }

    /// Returns the value of a key.
    pub fn get<Q: Hash + Equivalent<K> + ?Sized>(&self, key: &Q) -> Option<V> {
        self.0.get(key).map(|entry| entry.value)
    }

    /// Returns the value of a key, or stores the result of `load`. Concurrent callers share one load.
    pub async fn get_or_load<E>(
        &self,
        key: &K,
        load: impl Future<Output = Result<V, E>>,
    ) -> Result<V, E>
    where
        K: Clone,
    {
        match self.0.get_value_or_guard_async(key).await {
            Ok(entry) => Ok(entry.value),
            Err(vacant) => {
                let value = load.await?;
                // This fails if the key was removed meanwhile, and the value is then not cached.
                _ = vacant.insert(Entry::new(value.clone()));
                Ok(value)
            }
        }
    }

    /// Sets the value of a key.
    pub fn insert(&self, key: K, value: V) {
        self.0.insert(key, Entry::new(value));
    }

    /// Removes a key.
    pub fn remove<Q: Hash + Equivalent<K> + ?Sized>(&self, key: &Q) {
        self.0.remove(key);
    }

    /// Removes the keys for which `keep` is false.
    pub fn retain(&self, keep: impl Fn(&K) -> bool) {
        self.0.retain(|key, _| keep(key));
    }

    /// Returns the number of entries.
    pub fn entries(&self) -> usize {
        self.0.len()
    }
}

impl<K, V, W> Shrink for Cache<K, V, W>
where
    K: Eq + Hash + Send + Sync,
    V: Clone + Send + Sync,
    W: Weighter<K, V> + Clone + Send + Sync,
{
    fn shrink(&self) {
        let keeps = Cell::new(false);
        self.0.retain(|_, _| keeps.replace(!keeps.get()));
    }

    fn expire(&self) {
        self.0.retain(|_, entry| entry.is_used.swap(false, Relaxed));
    }
}
