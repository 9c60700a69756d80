//! Moves the entries of a SQLite file into another store, and serves both meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{DerivedStore, EmbeddedContent, NearestQuery, Neighbour};
use tokio::sync::RwLock;
use tokio::task::JoinSet;

use super::SqliteDerivedStore;

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Reads consult the file first, because it is deleted only after the target has all its entries.
struct Moving {
    stores: Arc<Stores>,
    _task: JoinSet<()>,
}

struct Stores {
    file: SqliteDerivedStore,
    target: Arc<dyn DerivedStore>,
    /// Write-locked while a page is copied, so that the copy undoes no write or erasure.
    changes: RwLock<()>,
}

impl SqliteDerivedStore {
    /// Returns a store that replaces this one with `target`. While that store exists, a task
    /// copies the file's entries and then deletes the file. It must be called inside a tokio runtime.
    #[must_use]
    pub fn move_into(self, target: Arc<dyn DerivedStore>) -> Arc<dyn DerivedStore> {
        if !self.is_in_use() {
            return target;
        }
        let stores = Arc::new(Stores {
            file: self,
            target,
            changes: RwLock::default(),
        });
        Arc::new(Moving {
            _task: JoinSet::from_iter([Arc::clone(&stores).move_all()]),
            stores,
        })
    }
}

impl Stores {
    async fn move_all(self: Arc<Self>) {
        let mut position = Some(0);
        while let Some(after) = position {
            match self.copy_page(after).await {
                Ok(next) => position = next,
                Err(error) => {
                    tracing::warn!(%error, "cannot move the search cache into the database; will retry");
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// Returns the position of the last entry that it copied, or `None` after deleting the file.
    async fn copy_page(&self, after: i64) -> Result<Option<i64>> {
        let _copying = self.changes.write().await;
        let page = self.file.export(after).await?;
        let Some(last) = page.last().map(|row| row.position) else {
            return self.file.remove().await.map(|()| None);
        };
        let keys = page
            .iter()
            .map(|row| (row.entry.content.clone(), row.entry.kind.clone()));
        let present = self.target.get_all(keys.collect()).await?;
        let mut by_model = BTreeMap::<_, Vec<_>>::new();
        for (row, present) in page.into_iter().zip(present) {
            // An entry in the target stays as it is, but may still lack its signs.
            if present.is_none_or(|value| row.model.is_some() && value == row.entry.value) {
                by_model
                    .entry(row.model.unwrap_or_default())
                    .or_default()
                    .push(row.entry);
            }
        }
        for (model, entries) in by_model {
            self.target.put_vectors(&model, entries).await?;
        }
        Ok(Some(last))
    }
}

#[async_trait]
impl DerivedStore for Moving {
    fn is_in_use(&self) -> bool {
        true
    }

    fn is_shared(&self) -> bool {
        self.stores.target.is_shared()
    }

    async fn stored_bytes(&self) -> Result<u64> {
        Ok(self.stores.file.stored_bytes().await? + self.stores.target.stored_bytes().await?)
    }

    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>> {
        let old = self.stores.file.get(content, kind).await?;
        Ok(self.stores.target.get(content, kind).await?.or(old))
    }

    async fn get_all(&self, keys: Vec<(String, String)>) -> Result<Vec<Option<Vec<u8>>>> {
        let old = self.stores.file.get_all(keys.clone()).await?;
        let new = self.stores.target.get_all(keys).await?;
        Ok(new
            .into_iter()
            .zip(old)
            .map(|(new, old)| new.or(old))
            .collect())
    }

    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()> {
        let _changing = self.stores.changes.read().await;
        self.stores.target.put(content, kind, value).await
    }

    async fn put_vectors(&self, model: &str, entries: Vec<EmbeddedContent>) -> Result<()> {
        let _changing = self.stores.changes.read().await;
        self.stores.target.put_vectors(model, entries).await
    }

    async fn nearest(&self, query: NearestQuery) -> Result<Option<Vec<Neighbour>>> {
        match self.stores.file.is_in_use() {
            // Neither index is complete.
            true => Ok(None),
            false => self.stores.target.nearest(query).await,
        }
    }

    async fn limitation(&self) -> Option<String> {
        self.stores.target.limitation().await
    }

    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>> {
        let mut contents = self.stores.file.contents(after, limit).await?;
        contents.extend(self.stores.target.contents(after, limit).await?);
        contents.sort_unstable();
        contents.dedup();
        contents.truncate(limit);
        Ok(contents)
    }

    async fn erase(&self, contents: Vec<String>) -> Result<()> {
        let _changing = self.stores.changes.read().await;
        let erased = self.stores.file.erase(contents.clone()).await;
        self.stores.target.erase(contents).await.and(erased)
    }
}
