//! A bounded map with fair eviction, so that one API key cannot push out the entries of other keys.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use nexus_service_api::Context;

/// Returns the owner of a caller's entries: its API key, or its user if it authenticated with a
/// token.
pub(crate) fn owner(context: &Context) -> String {
    let principal = &context.principal;
    principal
        .key_id
        .clone()
        .unwrap_or_else(|| principal.actor())
}

/// A map whose entries each have an owner. An entry counts as busy while a clone of its value
/// exists.
pub(crate) struct FairMap<K, V> {
    entries: HashMap<K, Entry<V>>,
    /// A counter that orders the entries by their last use.
    uses: u64,
}

struct Entry<V> {
    owner: String,
    last_use: u64,
    value: Arc<V>,
}

impl<K, V> Default for FairMap<K, V> {
    fn default() -> Self {
        Self {
            entries: HashMap::new(),
            uses: 0,
        }
    }
}

impl<K: Clone + Eq + Hash, V: Default> FairMap<K, V> {
    /// Returns an entry's value and marks it as used.
    pub(crate) fn get(&mut self, key: &K) -> Option<Arc<V>> {
        let entry = self.entries.get_mut(key)?;
        self.uses += 1;
        entry.last_use = self.uses;
        Some(Arc::clone(&entry.value))
    }

    pub(crate) fn insert(&mut self, key: K, owner: String) -> Arc<V> {
        self.uses += 1;
        let value = Arc::<V>::default();
        let entry = Entry {
            owner,
            last_use: self.uses,
            value: Arc::clone(&value),
        };
        self.entries.insert(key, entry);
        value
    }

    pub(crate) fn count(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.entries.retain(|key, _| keep(key));
    }

    /// If there are more than `max` entries, removes the least recently used entry of the owner
    /// that has the most. A busy entry is removed only if all of that owner's entries are busy.
    pub(crate) fn evict(&mut self, max: usize) -> Option<K> {
        if self.entries.len() <= max {
            return None;
        }
        let mut counts = HashMap::<&str, usize>::new();
        for entry in self.entries.values() {
            *counts.entry(&entry.owner).or_default() += 1;
        }
        let (key, _) = self.entries.iter().min_by_key(|(_, entry)| {
            let is_busy = Arc::strong_count(&entry.value) > 1;
            (
                Reverse(counts[entry.owner.as_str()]),
                is_busy,
                entry.last_use,
            )
        })?;
        let key = key.clone();
        self.entries.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_owner_loses_its_least_recently_used_idle_entry() {
        let mut shares = FairMap::<&str, ()>::default();
        shares.insert("ann's", "ann".into());
        let _busy = shares.insert("busy", "bob".into());
        for key in ["used", "abandoned", "new"] {
            shares.insert(key, "bob".into());
        }
        shares.get(&"used");
        assert_eq!(shares.evict(5), None);
        let evicted: Vec<_> = std::iter::from_fn(|| shares.evict(2)).collect();
        assert_eq!(evicted, ["abandoned", "new", "used"]);
    }
}
