//! The object store of one shared zone. Every change is durable when it returns.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, Kind, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    Op, Outcome, PutMode, PutOptions, PutOutcome, Result,
};
use nexus_service_api::helpers::{none_if, read_body};

use super::epoch::Epoch;
use super::index::{self, Indexed, blob_row, object_row, use_reserve};
use super::objects::blobs_at;
use super::recovery::Purge;
use super::{Zone, count};
use crate::error::{missing, moved_wrong};
use crate::moving::merge_pages;

/// The maximum size of a blob. The filesystem's blobs are at most about 4 MiB.
const BLOB_BYTES_MAX: usize = 32 << 20;

pub(super) struct SharedStore(pub(super) Arc<Zone>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Client,
    OldStore,
}

/// The caller of each change holds the blob's lock.
#[nexus_macros::compile_once]
impl Zone {
    async fn put(&self, key: &ObjectKey, bytes: Bytes, mode: PutMode) -> Result<PutOutcome> {
        let (epoch, size) = (self.epoch().await?, bytes.len() as u64);
        let (previous, is_in_old) = (self.index.blob(key).await?, self.is_in_old(key).await?);
        if mode == PutMode::IfAbsent {
            let exists = match is_in_old {
                true => self.move_blob(key).await?,
                false => self.is_in_bucket(previous.as_ref()).await?,
            };
            if exists {
                return Ok(PutOutcome::AlreadyExists);
            }
        }
        self.upload(&epoch, key, bytes, previous, Source::Client)
            .await?;
        if is_in_old {
            self.old.delete(key).await?;
        }
        Ok(PutOutcome::Stored { size })
    }

    /// Moves a blob out of the old store. Returns false if there is no intact copy to move.
    pub(super) async fn move_blob(&self, key: &ObjectKey) -> Result<bool> {
        let (epoch, previous) = (self.epoch().await?, self.index.blob(key).await?);
        if !self.is_in_bucket(previous.as_ref()).await? {
            // The delete below removes every member's copy, so look further if this one is damaged.
            let mut bytes = self
                .intact(key, self.old.get(key, None).await.map(Some))
                .await?;
            if bytes.is_none() {
                bytes = self.intact(key, self.old.get_uncached(key).await).await?;
            }
            let Some(bytes) = bytes else {
                return Ok(false);
            };
            self.upload(&epoch, key, bytes, previous, Source::OldStore)
                .await?;
        }
        self.old.delete(key).await?;
        count(&self.bucket.counts.moved, 1);
        Ok(true)
    }

    async fn upload(
        &self,
        epoch: &Epoch,
        key: &ObjectKey,
        bytes: Bytes,
        previous: Option<Indexed>,
        source: Source,
    ) -> Result<()> {
        let position = blobs_at(epoch.number, epoch.commits.load(Ordering::Acquire));
        let new = Indexed {
            object: format!("{position}-{}", self.bucket.random()),
            size: bytes.len() as u64,
            modified: self.bucket.config.clock.now().0,
        };
        let mut ops = vec![
            index::put(blob_row(key.as_str()), &new),
            Op::Put(object_row(&new.object), Bytes::new()),
        ];
        ops.extend(previous.as_ref().map(|was| self.release(key, was)));
        epoch.pending.lock().insert(new.object.clone());
        let stored = async {
            self.objects
                .put(&new.object, bytes.clone(), PutMode::Overwrite)
                .await?;
            if source == Source::OldStore {
                if self.objects.read(&new.object).await?.as_deref() != Some(&bytes[..]) {
                    return Err(moved_wrong(key));
                }
                ops.push(use_reserve());
            }
            self.check_writer(epoch).await?;
            self.commit(epoch, Vec::new(), ops).await
        };
        let stored = stored.await;
        if !matches!(&stored, Err(error) if error.outcome() == Outcome::Unknown) {
            epoch.pending.lock().remove(&new.object);
        }
        stored?;
        count(&self.bucket.counts.uploads, 1);
        count(&self.bucket.counts.uploaded_bytes, new.size);
        if let Some(previous) = previous {
            self.discard(&previous).await;
        }
        Ok(())
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let epoch = self.epoch().await?;
        // The old copy goes first, because the index entry hides it. The old store is asked even if
        // it was empty, because a member that missed the move can bring its copies back.
        let is_in_old = none_if(Kind::NotFound, self.old.head(key).await)?.is_some();
        let was_in_old = is_in_old && self.old.delete(key).await?;
        let Some(indexed) = self.index.blob(key).await? else {
            return Ok(was_in_old);
        };
        self.check_writer(&epoch).await?;
        let ops = vec![
            Op::Delete(blob_row(key.as_str())),
            self.release(key, &indexed),
        ];
        self.commit(&epoch, Vec::new(), ops).await?;
        self.discard(&indexed).await;
        Ok(true)
    }
}

impl Zone {
    /// Deletes an object whose release is committed, unless the recovery window keeps it.
    async fn discard(&self, dead: &Indexed) {
        if self.bucket.window().is_none()
            && let Err(error) = self.objects.delete(&dead.object).await
        {
            tracing::warn!(%error, "an unused object stays in the bucket until the next sweep");
        }
    }

    pub(super) async fn is_in_old(&self, key: &ObjectKey) -> Result<bool> {
        match self.old() {
            Some(old) => Ok(none_if(Kind::NotFound, old.head(key).await)?.is_some()),
            None => Ok(false),
        }
    }

    /// Checks the bucket, because an index that has lost commits can name a deleted object.
    async fn is_in_bucket(&self, indexed: Option<&Indexed>) -> Result<bool> {
        let Some(indexed) = indexed else {
            return Ok(false);
        };
        let found = self.objects.head(&indexed.object).await?;
        Ok(found.is_some_and(|found| found.size == indexed.size))
    }

    async fn intact(&self, key: &ObjectKey, opened: Result<Option<Blob>>) -> Result<Option<Bytes>> {
        let read = match opened {
            Ok(Some(blob)) => read_body(blob.body, BLOB_BYTES_MAX).await,
            other => other.map(|_| None),
        };
        match read {
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => Ok(None),
            read => Ok(read?.filter(|bytes| (self.bucket.config.is_intact)(key, bytes))),
        }
    }

    async fn find(&self, key: &ObjectKey) -> Result<Option<Indexed>> {
        match self.is_importing().await? {
            true => Ok(None),
            false => self.index.blob(key).await,
        }
    }

    async fn read(
        &self,
        key: &ObjectKey,
        indexed: Option<&Indexed>,
        range: Option<Range<u64>>,
    ) -> Result<Option<Blob>> {
        let Some(indexed) = indexed else {
            return none_if(Kind::NotFound, self.old.get(key, range).await);
        };
        let meta = indexed.meta(key.clone());
        meta.select(range.clone())?;
        count(&self.bucket.counts.reads, 1);
        let blob = self.objects.get(&indexed.object, range).await?;
        Ok(blob.map(|blob| Blob { meta, ..blob }))
    }
}

#[async_trait]
impl ObjectStore for SharedStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: BLOB_BYTES_MAX as u64,
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        if self.0.is_importing().await? {
            return self.0.old.put(key, body, options).await;
        }
        let bytes = read_body(body, BLOB_BYTES_MAX).await?.ok_or_else(|| {
            Error::limit("a blob in a shared bucket can be at most 32 MiB; split it")
                .with("key", key)
        })?;
        let (zone, owned) = (Arc::clone(&self.0), key.clone());
        let put = async move { zone.put(&owned, bytes, options.mode).await };
        self.0.locks.run(key.as_str(), Box::pin(put)).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let mut indexed = self.0.find(key).await?;
        loop {
            if let Some(blob) = self.0.read(key, indexed.as_ref(), range.clone()).await? {
                return Ok(blob);
            }
            // The blob may have been moved or replaced since the lookup.
            let tried = std::mem::replace(&mut indexed, self.0.find(key).await?);
            if tried == indexed {
                return Err(missing(key));
            }
        }
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        match self.0.find(key).await? {
            Some(_) => Ok(None),
            None => self.0.old.get_uncached(key).await,
        }
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        // Read the old store first, so that a blob that moves meanwhile is found.
        let old = match self.0.old() {
            Some(old) => none_if(Kind::NotFound, old.head(key).await)?,
            None => None,
        };
        let new = self.0.find(key).await?.map(|new| new.meta(key.clone()));
        new.or(old).ok_or_else(|| missing(key))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let (zone, owned) = (Arc::clone(&self.0), key.clone());
        let delete = async move { zone.delete(&owned).await };
        self.0.locks.run(key.as_str(), Box::pin(delete)).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let old = self.0.old.list(prefix, after, limit).await?;
        let new = self.0.index.list(prefix, after, limit).await?;
        Ok(merge_pages(old, new, limit))
    }

    async fn purge(&self, key: &ObjectKey) -> Result<()> {
        self.0.purge(Purge::Blob(key)).await
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.0.purge(Purge::All).await?;
        self.0.sweep(None).await?;
        let mut remains = self.0.old.scrub().await?;
        remains.extend(self.0.objects.store().await?.scrub().await?);
        remains.dedup();
        if self.0.epoch().await?.protected_below > 0 {
            let protected = "the bucket's adopted objects are protected; start with --set \
                 object_keep_adopted=false, and erase again";
            remains.push(protected.into());
        }
        Ok(remains)
    }

    /// This must not commit, because the metastore calls it before a commit.
    async fn sync(&self) -> Result<()> {
        self.0.old.sync().await
    }
}
