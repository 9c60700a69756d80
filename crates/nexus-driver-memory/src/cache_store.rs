//! Two implementations of [`CacheStore`]: one in memory, and one that stores nothing.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use nexus_store_api::{CacheStore, Listeners, MessageStream, cache_fits, lifetime_ms};
use parking_lot::Mutex;
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// The memory overhead of an entry, in addition to its value and two copies of its key.
const ENTRY_BYTES: usize = 200;

/// A cache for one process, in bounded memory. When it is full, it evicts the entries that expire
/// first.
pub struct MemoryCacheStore {
    entries: Mutex<Entries>,
    listeners: Listeners,
}

struct Entries {
    by_key: HashMap<String, Entry>,
    /// The same keys, ordered by expiry time. The number distinguishes entries that expire at the
    /// same time.
    by_end: BTreeMap<(Instant, u64), String>,
    changes: u64,
    bytes: usize,
    bytes_max: usize,
}

struct Entry {
    value: Bytes,
    end: (Instant, u64),
}

impl MemoryCacheStore {
    /// Creates an empty cache that uses up to about `bytes_max` bytes of memory.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let entries = Entries {
            by_key: HashMap::new(),
            by_end: BTreeMap::new(),
            changes: 0,
            bytes: 0,
            bytes_max,
        };
        Self {
            entries: Mutex::new(entries),
            listeners: Listeners::default(),
        }
    }
}

impl Entries {
    fn get(&self, key: &str) -> Option<&Bytes> {
        let entry = self.by_key.get(key)?;
        (entry.end.0 > Instant::now()).then_some(&entry.value)
    }

    fn set(&mut self, key: &str, value: Bytes, time_to_live: Duration) -> bool {
        let size = size(key, &value);
        if !cache_fits(key, &value) || size > self.bytes_max {
            return false;
        }
        self.remove(key);
        let now = Instant::now();
        while let Some(first) = self.by_end.first_entry() {
            if self.bytes + size <= self.bytes_max && first.key().0 > now {
                break;
            }
            let first = first.get().clone();
            self.remove(&first);
        }
        self.changes += 1;
        let end = now + Duration::from_millis(lifetime_ms(time_to_live));
        let end = (end, self.changes);
        self.bytes += size;
        self.by_end.insert(end, key.to_owned());
        self.by_key.insert(key.to_owned(), Entry { value, end });
        true
    }

    fn remove(&mut self, key: &str) {
        if let Some(entry) = self.by_key.remove(key) {
            self.by_end.remove(&entry.end);
            self.bytes -= size(key, &entry.value);
        }
    }

    fn add(&mut self, key: &str, amount: u64, time_to_live: Duration) -> Option<u64> {
        let counted = match self.get(key) {
            Some(value) => std::str::from_utf8(value).ok()?.parse::<u64>().ok()?,
            None => 0,
        };
        let sum = counted.checked_add(amount)?;
        i64::try_from(sum).ok()?;
        self.set(key, sum.to_string().into(), time_to_live)
            .then_some(sum)
    }
}

fn size(key: &str, value: &[u8]) -> usize {
    ENTRY_BYTES + 2 * key.len() + value.len()
}

#[async_trait]
impl CacheStore for MemoryCacheStore {
    async fn get(&self, key: &str) -> Option<Bytes> {
        self.entries.lock().get(key).cloned()
    }

    async fn set(&self, key: &str, value: Bytes, time_to_live: Duration) -> bool {
        self.entries.lock().set(key, value, time_to_live)
    }

    async fn delete(&self, key: &str) -> bool {
        self.entries.lock().remove(key);
        true
    }

    async fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: Bytes,
        time_to_live: Duration,
    ) -> bool {
        let mut entries = self.entries.lock();
        let holds = entries.get(key).map(|value| &**value) == expected;
        holds && entries.set(key, value, time_to_live)
    }

    async fn add(&self, key: &str, amount: u64, time_to_live: Duration) -> Option<u64> {
        self.entries.lock().add(key, amount, time_to_live)
    }

    async fn publish(&self, channel: &str, message: Bytes) {
        if cache_fits(channel, &message) {
            self.listeners.tell(channel, message);
        }
    }

    async fn subscribe(&self, channel: &str) -> MessageStream {
        self.listeners.add(channel)
    }
}

/// A cache that stores nothing, so every lookup is a miss.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoCacheStore;

#[async_trait]
impl CacheStore for NoCacheStore {
    async fn get(&self, _: &str) -> Option<Bytes> {
        None
    }

    async fn set(&self, _: &str, _: Bytes, _: Duration) -> bool {
        false
    }

    async fn delete(&self, _: &str) -> bool {
        true
    }

    async fn compare_and_set(&self, _: &str, _: Option<&[u8]>, _: Bytes, _: Duration) -> bool {
        false
    }

    async fn add(&self, _: &str, _: u64, _: Duration) -> Option<u64> {
        None
    }

    async fn publish(&self, _: &str, _: Bytes) {}

    async fn subscribe(&self, _: &str) -> MessageStream {
        stream::pending().boxed()
    }
}
