//! Reads and listings of blobs, from the local cache or from packs in the remote store.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{Blob, ByteStream, Kind, ObjectKey, Result};
use nexus_store_api::RunToCompletion;

use crate::backlog::Stored;
use crate::config::KEPT_BLOB_BYTES_MAX;
use crate::driver::Core;
use crate::error::{damaged, missing};
use crate::index::Location;
use crate::pack::{self, END_BYTES, PackId, Packed};

/// The number of bytes read from the end of a pack, which usually includes the whole table of
/// contents.
const TAIL_BYTES: u64 = 256 << 10;

impl Core {
    pub(crate) async fn find(&self, key: &ObjectKey) -> Result<Option<Stored>> {
        if let Some(stored) = self.backlog.find(key) {
            return Ok(Some(stored));
        }
        let place = self.index.find(key).await?;
        Ok(place.map(|place| place.stored()))
    }

    /// Returns up to `limit` uploaded blobs, in key order. Protected ones are left out by default.
    pub(crate) async fn list_packed(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(ObjectKey, Stored)>> {
        let (mut blobs, mut after) = (Vec::new(), after.map(str::to_owned));
        loop {
            let page = self.index.list(prefix, after.as_deref(), limit).await?;
            let is_last = page.len() < limit;
            after = page.last().map(|(key, _)| key.to_string());
            let listed = page
                .into_iter()
                .filter(|(_, at)| self.config.list_adopted || !self.is_protected(at.pack));
            blobs.extend(listed.map(|(key, place)| (key, place.stored())));
            if is_last || blobs.len() >= limit {
                blobs.truncate(limit);
                return Ok(blobs);
            }
        }
    }

    pub(crate) async fn open(
        self: &Arc<Self>,
        key: &ObjectKey,
        range: Option<Range<u64>>,
    ) -> Result<Blob> {
        loop {
            let waiting = self.backlog.find(key);
            if let Some(stored) = waiting.or_else(|| self.local_cache.find(key)) {
                match self.near.get(&stored.name(key), range.clone()).await {
                    Err(error) if error.kind() == Kind::NotFound => {
                        if waiting.is_some() && self.backlog.find(key) == waiting {
                            return Err(error);
                        }
                        // The content was replaced or evicted.
                        self.local_cache.forget(key);
                        continue;
                    }
                    opened => {
                        self.counters.count_local_read();
                        let meta = stored.meta(key);
                        return opened.map(|blob| Blob { meta, ..blob });
                    }
                }
            }
            let Some(place) = self.index.find(key).await? else {
                if self.backlog.find(key).is_some() {
                    continue;
                }
                return Err(missing(key));
            };
            match self.fetch(key, place, range.clone()).await {
                // The blob may have been repacked meanwhile.
                Err(error) if error.kind() == Kind::NotFound => {
                    if self.index.find(key).await? == Some(place) {
                        return Err(error);
                    }
                }
                fetched => return fetched,
            }
        }
    }

    /// Opens the remote copy of a blob that is also in the local cache.
    pub(crate) async fn open_remote(self: &Arc<Self>, key: &ObjectKey) -> Result<Option<Blob>> {
        let (Some(_), Some(place)) = (self.local_cache.find(key), self.index.find(key).await?)
        else {
            return Ok(None);
        };
        match self.fetch(key, place, None).await {
            // The blob was repacked meanwhile.
            Err(_) if self.index.find(key).await? != Some(place) => Ok(None),
            fetched => fetched.map(Some),
        }
    }

    async fn fetch(
        self: &Arc<Self>,
        key: &ObjectKey,
        place: Location,
        range: Option<Range<u64>>,
    ) -> Result<Blob> {
        let meta = place.stored().meta(key);
        let range = meta.select(range)?;
        self.counters.count_remote_read();
        if place.size > KEPT_BLOB_BYTES_MAX {
            let part = place.offset + range.start..place.offset + range.end;
            let body = self.far.get(&place.pack.key(), Some(part)).await?.body;
            return Ok(Blob { meta, range, body });
        }
        let bytes = self
            .read(place.pack, place.offset..place.offset + place.size)
            .await?;
        let (core, name, kept) = (Arc::clone(self), key.clone(), bytes.clone());
        // Finish caching even if the reader is cancelled, so that the key is not left half updated.
        let keeping = RunToCompletion::new(async move { core.keep(&name, place, kept).await });
        if let Err(failure) = keeping.await {
            tracing::debug!(%failure, "could not add a blob to the local cache after reading it");
        }
        let part = bytes.slice(range.start as usize..range.end as usize);
        let body = stream::iter([Ok(part)]).boxed();
        Ok(Blob { meta, range, body })
    }

    /// Adds a blob that was read to the local cache, unless its key is being changed.
    async fn keep(self: &Arc<Self>, key: &ObjectKey, place: Location, bytes: Bytes) -> Result<()> {
        let Some(_key_lock) = self.backlog.try_lock_key(key) else {
            return Ok(());
        };
        let is_current = self.index.find(key).await? == Some(place);
        let is_nearby = self
            .backlog
            .find(key)
            .or_else(|| self.local_cache.find(key));
        if is_current && is_nearby.is_none() {
            let body = stream::iter([Ok(bytes)]).boxed();
            let stored = self.put_local(key, place.stored(), body, false).await?;
            self.add_to_cache(key.clone(), stored);
        }
        Ok(())
    }

    async fn read(&self, pack: PackId, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = (range.end - range.start) as usize;
        let bytes = match self.far.get(&pack.key(), Some(range)).await {
            // The range begins beyond the end of a truncated pack.
            Err(error) if error.kind() == Kind::InvalidArgument => Bytes::new(),
            opened => collect(opened?.body).await?,
        };
        match bytes.len() == length {
            true => Ok(bytes),
            false => Err(damaged("the pack is truncated").with("pack", pack.key())),
        }
    }

    /// Reads the table of contents of a pack of `size` bytes.
    pub(crate) async fn read_table(&self, pack: PackId, size: u64) -> Result<Vec<Packed>> {
        let table = async {
            let tail = size.saturating_sub(TAIL_BYTES)..size;
            let tail = self.read(pack, tail).await?;
            let length = pack::table_length(&tail)? + END_BYTES;
            let begin = size.checked_sub(length);
            let begin = begin.ok_or_else(|| damaged("the table of contents is missing"))?;
            if let Some(before) = tail.len().checked_sub(length as usize) {
                return pack::parse_table(&tail[before..]);
            }
            pack::parse_table(&self.read(pack, begin..size).await?)
        };
        let table: Result<_> = table.await;
        table.map_err(|error| error.with("pack", pack.key()))
    }

    /// Records that an uploaded blob is also in the local cache, and deletes the blobs that this
    /// evicts.
    pub(crate) fn add_to_cache(self: &Arc<Self>, key: ObjectKey, stored: Stored) {
        for (key, evicted) in self.local_cache.keep(key, stored) {
            let core = Arc::clone(self);
            tokio::spawn(async move { core.evict(&key, evicted).await });
        }
    }

    /// Deletes an evicted blob from the local cache. If that fails, the copy is deleted when the
    /// blob is replaced or deleted, or at the next start.
    async fn evict(&self, key: &ObjectKey, evicted: Stored) {
        let _key_lock = self.backlog.lock_key(key).await;
        if self.local_cache.find(key) == Some(evicted) {
            // The blob was cached again meanwhile.
            return;
        }
        if let Err(failure) = self.near.delete(&evicted.name(key)).await {
            tracing::warn!(%failure, "could not evict a blob from the local cache");
        }
    }
}

pub(crate) async fn collect(mut body: ByteStream) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    while let Some(piece) = body.try_next().await? {
        // Most bodies arrive in one chunk, which need not be copied.
        if bytes.is_empty() && body.size_hint().1 == Some(0) {
            return Ok(piece);
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.freeze())
}
