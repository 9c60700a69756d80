//! A follower's read-only metastore. It reads the local rows and, once the view has ended, the
//! snapshot that was taken at that moment.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, CommitObserver, FlushBarrier, Freshness, KeyRange, Limits, Metastore,
    MetastoreSnapshot, Page, RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};

use super::{behind, read_only};
use crate::state::{LIMITS, POSITION, View, revision_of};

pub(super) struct Followed(pub(super) Arc<View>);

impl Followed {
    /// Returns the final snapshot if the view has ended. Call it after reading the live rows, and
    /// discard that read if it returns a snapshot.
    fn last(&self) -> Result<Option<&Arc<dyn MetastoreSnapshot>>> {
        match self.0.ended.is_cancelled() {
            true => self.0.last.get().ok_or_else(behind).map(Some),
            false => Ok(None),
        }
    }
}

async fn get_from(rows: &dyn MetastoreSnapshot, key: &[u8]) -> Result<Option<Value>> {
    let rest = KeyRange {
        start: Bytes::copy_from_slice(key),
        end: Bytes::from_static(&POSITION),
    };
    let first = rows.scan(Scan::forward(rest, 1)).await?.entries.pop();
    Ok(first.filter(|row| row.key == key).map(|row| row.value))
}

#[async_trait]
impl Metastore for Followed {
    fn limits(&self) -> Limits {
        LIMITS
    }

    async fn get(&self, key: &[u8], _: Freshness) -> Result<Option<Value>> {
        let read = self.0.rows.get(key, Freshness::Local).await;
        match self.last()? {
            Some(last) => get_from(&**last, key).await,
            None => read,
        }
    }

    async fn get_many(&self, keys: &[Bytes], _: Freshness) -> Result<Vec<Option<Value>>> {
        let read = self.0.rows.get_many(keys, Freshness::Local).await;
        let Some(last) = self.last()? else {
            return read;
        };
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(get_from(&**last, key).await?);
        }
        Ok(values)
    }

    async fn scan(&self, scan: Scan, _: Freshness) -> Result<Page> {
        let read = self.0.rows.scan(scan.clone(), Freshness::Local).await;
        match self.last()? {
            Some(last) => last.scan(scan).await,
            None => read,
        }
    }

    async fn commit(&self, _: Txn) -> Result<Commit> {
        Err(read_only())
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        let changed = self
            .0
            .ended
            .run_until_cancelled(self.0.rows.changed(after))
            .await;
        match self.last()? {
            Some(last) => Some(last.revision())
                .filter(|last| *last > after)
                .ok_or_else(behind),
            None => changed.unwrap_or_else(|| Err(behind())),
        }
    }

    /// Every visible commit is already durable in the Raft log.
    async fn sync(&self) -> Result<Revision> {
        revision_of(self).await
    }

    fn set_barrier(&self, _: Arc<dyn FlushBarrier>) {}

    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        *self.0.observer.lock().await = Some(observer);
        Ok(())
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        let taken = self.0.rows.snapshot().await;
        self.last()?.cloned().map_or(taken, Ok)
    }

    async fn restore(&self, _: RestoreStep) -> Result<()> {
        Err(read_only())
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        Ok(None)
    }
}
