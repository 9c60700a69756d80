//! The store of parsed texts and vectors for a zone that has none on disk.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_store_api::DerivedStore;
use parking_lot::Mutex;

/// The memory charged for an entry in addition to its value.
const ENTRY_BYTES: u64 = 400;

pub(crate) struct MemoryStore(Mutex<Entries>);

struct Entries {
    by_content: BTreeMap<String, HashMap<String, Vec<u8>>>,
    free_bytes: u64,
}

impl MemoryStore {
    pub(crate) fn new(bytes: u64) -> Self {
        Self(Mutex::new(Entries {
            by_content: BTreeMap::new(),
            free_bytes: bytes,
        }))
    }
}

fn charge(value: &[u8]) -> u64 {
    ENTRY_BYTES + value.len() as u64
}

#[async_trait]
impl DerivedStore for MemoryStore {
    fn is_in_use(&self) -> bool {
        !self.0.lock().by_content.is_empty()
    }

    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>> {
        Ok(self
            .0
            .lock()
            .by_content
            .get(content)
            .and_then(|kinds| kinds.get(kind))
            .cloned())
    }

    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()> {
        let mut entries = self.0.lock();
        let left = entries.free_bytes.checked_sub(charge(&value));
        let left = left.ok_or_else(|| {
            Error::limit(
                "there is no room for more vectors and texts; raise the setting `search.memory`",
            )
        })?;
        let replaced = entries
            .by_content
            .entry(content.to_owned())
            .or_default()
            .insert(kind.to_owned(), value);
        entries.free_bytes = left + replaced.as_deref().map_or(0, charge);
        Ok(())
    }

    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>> {
        let entries = self.0.lock();
        let later = entries
            .by_content
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        Ok(later
            .take(limit)
            .map(|(content, _)| content.clone())
            .collect())
    }

    async fn erase(&self, contents: Vec<String>) -> Result<()> {
        let mut entries = self.0.lock();
        for content in contents {
            let kinds = entries.by_content.remove(&content).unwrap_or_default();
            entries.free_bytes += kinds.values().map(|value| charge(value)).sum::<u64>();
        }
        Ok(())
    }
}
