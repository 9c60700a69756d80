//! Reading, from nearby or from afar.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{Blob, ByteStream, Kind, ObjectKey, Result};

use crate::backlog::Stored;
use crate::driver::Core;
use crate::ending::ToItsEnd;
use crate::error::{damaged, missing};
use crate::index::Place;
use crate::pack::{self, END_BYTES, PackId, Packed};

/// Larger blobs are not kept nearby when they are read.
const KEPT_BLOB_BYTES_MAX: u64 = 16 << 20;

/// So much of the end of a pack usually has its whole table.
const TAIL_BYTES: u64 = 256 << 10;

impl Core {
    pub(crate) async fn find(&self, key: &ObjectKey) -> Result<Option<Stored>> {
        if let Some(stored) = self.backlog.find(key) {
            return Ok(Some(stored));
        }
        let place = self.index.find(key).await?;
        Ok(place.map(|place| place.stored()))
    }

    /// Up to `limit` uploaded blobs that are not protected, in the order of their keys.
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
                .filter(|(_, at)| !self.is_protected(at.pack));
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
            if let Some(stored) = waiting.or_else(|| self.nearby.find(key)) {
                match self.near.get(&stored.name(key), range.clone()).await {
                    Err(error) if error.kind() == Kind::NotFound => {
                        if waiting.is_some() && self.backlog.find(key) == waiting {
                            return Err(error);
                        }
                        // It was replaced, or had to make room.
                        self.nearby.forget(key);
                        continue;
                    }
                    opened => {
                        self.counters.read_nearby();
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
                // It was packed anew.
                Err(error) if error.kind() == Kind::NotFound => {
                    if self.index.find(key).await? == Some(place) {
                        return Err(error);
                    }
                }
                fetched => return fetched,
            }
        }
    }

    /// What the far store has of a blob that is nearby, too.
    pub(crate) async fn open_afar(self: &Arc<Self>, key: &ObjectKey) -> Result<Option<Blob>> {
        let (Some(_), Some(place)) = (self.nearby.find(key), self.index.find(key).await?) else {
            return Ok(None);
        };
        match self.fetch(key, place, None).await {
            // It was packed anew.
            Err(_) if self.index.find(key).await? != Some(place) => Ok(None),
            fetched => fetched.map(Some),
        }
    }

    async fn fetch(
        self: &Arc<Self>,
        key: &ObjectKey,
        place: Place,
        range: Option<Range<u64>>,
    ) -> Result<Blob> {
        let meta = place.stored().meta(key);
        let range = meta.select(range)?;
        self.counters.read_afar();
        if place.size > KEPT_BLOB_BYTES_MAX {
            let part = place.offset + range.start..place.offset + range.end;
            let body = self.far.get(&place.pack.key(), Some(part)).await?.body;
            return Ok(Blob { meta, range, body });
        }
        let bytes = self
            .read(place.pack, place.offset..place.offset + place.size)
            .await?;
        let (core, name, kept) = (Arc::clone(self), key.clone(), bytes.clone());
        // Whoever gives up reading leaves no half-done change of the key.
        let keeping = ToItsEnd::new(async move { core.keep(&name, place, kept).await });
        if let Err(failure) = keeping.await {
            tracing::debug!(%failure, "a blob that was read is not kept nearby");
        }
        let part = bytes.slice(range.start as usize..range.end as usize);
        let body = stream::iter([Ok(part)]).boxed();
        Ok(Blob { meta, range, body })
    }

    /// Keeps what was read nearby, unless somebody changes it.
    async fn keep(self: &Arc<Self>, key: &ObjectKey, place: Place, bytes: Bytes) -> Result<()> {
        let Some(_turn) = self.backlog.turn_at_once(key) else {
            return Ok(());
        };
        let is_current = self.index.find(key).await? == Some(place);
        let is_nearby = self.backlog.find(key).or_else(|| self.nearby.find(key));
        if is_current && is_nearby.is_none() {
            let body = stream::iter([Ok(bytes)]).boxed();
            let stored = self.put_nearby(key, place.stored(), body, false).await?;
            self.keep_nearby(key.clone(), stored);
        }
        Ok(())
    }

    async fn read(&self, pack: PackId, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = (range.end - range.start) as usize;
        let bytes = match self.far.get(&pack.key(), Some(range)).await {
            // The range begins beyond the end of a pack that was cut short.
            Err(error) if error.kind() == Kind::InvalidArgument => Bytes::new(),
            opened => collect(opened?.body).await?,
        };
        match bytes.len() == length {
            true => Ok(bytes),
            false => Err(damaged("it is too short").with("pack", pack.key())),
        }
    }

    /// The blobs of a pack of so many bytes, as it tells itself.
    pub(crate) async fn read_table(&self, pack: PackId, size: u64) -> Result<Vec<Packed>> {
        let table = async {
            let tail = size.saturating_sub(TAIL_BYTES)..size;
            let tail = self.read(pack, tail).await?;
            let length = pack::table_length(&tail)? + END_BYTES;
            let begin = size.checked_sub(length);
            let begin = begin.ok_or_else(|| damaged("no table"))?;
            if let Some(before) = tail.len().checked_sub(length as usize) {
                return pack::parse_table(&tail[before..]);
            }
            pack::parse_table(&self.read(pack, begin..size).await?)
        };
        let table: Result<_> = table.await;
        table.map_err(|error| error.with("pack", pack.key()))
    }

    /// Notes that a blob of the far store is nearby, too. What had to make room for it goes.
    pub(crate) fn keep_nearby(self: &Arc<Self>, key: ObjectKey, stored: Stored) {
        for (key, evicted) in self.nearby.keep(key, stored) {
            let core = Arc::clone(self);
            tokio::spawn(async move { core.evict(&key, evicted).await });
        }
    }

    /// If this fails, it is done when the blob is replaced or deleted, or by the next start.
    async fn evict(&self, key: &ObjectKey, evicted: Stored) {
        let _turn = self.backlog.turn(key).await;
        if self.nearby.find(key) == Some(evicted) {
            // It was read again meanwhile.
            return;
        }
        if let Err(failure) = self.near.delete(&evicted.name(key)).await {
            tracing::warn!(%failure, "a blob that has to make room stays nearby");
        }
    }
}

pub(crate) async fn collect(mut body: ByteStream) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    while let Some(piece) = body.try_next().await? {
        // Most come in one piece.
        if bytes.is_empty() && body.size_hint().1 == Some(0) {
            return Ok(piece);
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.freeze())
}
