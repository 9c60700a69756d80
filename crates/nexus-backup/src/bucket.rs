//! Backup storage in a bucket, with a lock that keeps concurrent writers out and expires if its
//! holder dies.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Durability, Error, ObjectKey, ObjectMeta, ObjectStore, PutMode, PutOptions, Result,
};

use crate::names::{FOLDER_LOCK, LOCKS};
use crate::storage::{Storage, in_use};

const PAGE: usize = 1_000;
const LOCK_RENEWED_EVERY: Duration = Duration::from_secs(30);
/// A lock that has not been renewed for this long, by the bucket's clock, is taken to belong to a
/// dead process.
const LOCK_EXPIRES_AFTER_MS: i64 = 5 * 60 * 1_000;

pub(crate) struct Bucket {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The name of this node's lock object, or `None` if the bucket has no other writer.
    pub(crate) holder: Option<String>,
}

impl Bucket {
    async fn objects(&self, folder: &str) -> Result<Vec<ObjectMeta>> {
        let (prefix, mut all) = (format!("{folder}/"), Vec::<ObjectMeta>::new());
        loop {
            let after = all.last().map(|last| &last.key);
            let page = self.store.list(&prefix, after, PAGE).await?;
            all.extend(page.objects);
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Takes or renews the lock. Each contender writes its own lock object and then lists all
    /// locks, so of two contenders at least one sees the other.
    async fn lock(&self, own: &str) -> Result<()> {
        self.put(own, Bytes::from_static(b"in use\n")).await?;
        let mut locks = self.objects(LOCKS).await?;
        locks.retain(|lock| lock.key.as_str() != format!("{LOCKS}/{FOLDER_LOCK}"));
        let now = locks.iter().map(|lock| lock.modified.as_millis()).max();
        let expiry = now.unwrap_or(0) - LOCK_EXPIRES_AFTER_MS;
        let is_held =
            |lock: &&ObjectMeta| lock.key.as_str() != own && lock.modified.as_millis() > expiry;
        match locks.iter().find(is_held) {
            Some(lock) => Err(in_use()
                .with("lock", &lock.key)
                .with("expires", "five minutes after its holder has stopped")),
            None => Ok(()),
        }
    }

    async fn keep_locked(&self, own: &str) -> Error {
        loop {
            tokio::time::sleep(LOCK_RENEWED_EVERY).await;
            if let Err(error) = self.lock(own).await {
                return error;
            }
        }
    }
}

#[async_trait]
impl Storage for Bucket {
    async fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        let options = PutOptions {
            mode: PutMode::Overwrite,
            durability: Durability::Sync,
        };
        let (key, body) = (ObjectKey::new(key)?, stream::iter([Ok(bytes)]).boxed());
        self.store.put(&key, body, options).await.map(drop)
    }

    async fn get(&self, key: &str) -> Result<Bytes> {
        read(&*self.store, key).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let objects = self.objects(folder).await?;
        Ok(objects.iter().map(|one| one.key.to_string()).collect())
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.store.delete(&ObjectKey::new(key)?).await.map(drop)
    }

    async fn sync(&self) -> Result<()> {
        self.store.sync().await
    }

    async fn exclusively(&self, work: BoxFuture<'_, ()>) -> Result<()> {
        let Some(holder) = &self.holder else {
            work.await;
            return Ok(());
        };
        let own = format!("{LOCKS}/{holder}");
        let done = match self.lock(&own).await {
            Ok(()) => tokio::select! {
                () = work => Ok(()),
                error = self.keep_locked(&own) => Err(error),
            },
            refused => refused,
        };
        // A failure is ignored, because a lock that is left behind expires.
        let _ = self.delete(&own).await;
        done
    }
}

pub(crate) async fn read(store: &dyn ObjectStore, key: &str) -> Result<Bytes> {
    let blob = store.get(&ObjectKey::new(key)?, None).await?;
    let pieces: Vec<Bytes> = blob.body.try_collect().await?;
    Ok(pieces.concat().into())
}
