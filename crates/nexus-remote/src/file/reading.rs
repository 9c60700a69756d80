//! Reads an open file, from the cache on the local disk, from the bytes that were fetched ahead, or
//! from the node.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use nexus_client::{READ_AT_BYTES_MAX, Stat};
use nexus_kernel::Result;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, timeout};

use super::OpenFile;
use crate::content_cache::Use;
use crate::read_ahead::{self, HEAD_BYTES, ReadAhead};

/// How long a call that reads ahead may take. The read itself is then sent, with retries.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read waits for the cache, which hashes the whole file after the last read.
const CACHING_WAIT_MAX: Duration = Duration::from_secs(1);

impl OpenFile {
    pub(crate) fn begin_reading(&self, read_ahead: ReadAhead) {
        *self.read_ahead.lock() = read_ahead;
    }

    /// Looks for the content in the cache, unless all of it came with the open. `generation` is from
    /// before the open.
    pub(crate) async fn use_content_cache(&self, stat: &Stat, generation: u64) {
        let is_worth_it = stat.size >= u64::from(HEAD_BYTES) && !stat.external;
        let etag = stat.etag.as_ref().and_then(|etag| etag.parse().ok());
        let (Some(cache), Some(etag), true) = (self.shared.contents.get(), etag, is_worth_it)
        else {
            return;
        };
        let (cache, size) = (Arc::clone(cache), stat.size);
        if let Ok(Some(found)) = spawn_blocking(move || cache.find(etag, size)).await {
            self.on_disk.get_or_init(|| (Arc::new(found), generation));
        }
    }

    pub(crate) async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let generation = self.shared.prefetching.generation(self.ino);
        let on_disk = self.on_disk.get().filter(|(_, valid)| *valid == generation);
        let Some(on_disk) = on_disk.map(|(on_disk, _)| Arc::clone(on_disk)) else {
            return self.read_remotely(generation, offset, length).await;
        };
        if let Use::Fill(_) = *on_disk {
            let bytes = self.read_remotely(generation, offset, length).await?;
            let copy = bytes.clone();
            // The cache logs its own failures, and the read has succeeded.
            let added = spawn_blocking(move || on_disk.add(offset, &copy));
            drop(timeout(CACHING_WAIT_MAX, added).await);
            return Ok(bytes);
        }
        match spawn_blocking(move || on_disk.read(offset, length)).await {
            Ok(Some(bytes)) => Ok(bytes),
            _ => self.read_remotely(generation, offset, length).await,
        }
    }

    async fn read_remotely(&self, generation: u64, offset: u64, length: usize) -> Result<Bytes> {
        let head = self.read_ahead.lock().take_head(generation, offset, length);
        if let Some(bytes) = head {
            return Ok(bytes);
        }
        let writer = self.shared.open.writer(self.ino);
        if let Some(bytes) = writer.and_then(|it| it.read_unsent(offset, length)) {
            return Ok(bytes);
        }
        self.shared.open.send(self.ino).await?;
        match self.read_fetched(generation, offset, length).await {
            Some(bytes) => Ok(bytes),
            None => self.read_on_node(offset, length).await,
        }
    }

    async fn read_fetched(&self, generation: u64, offset: u64, length: usize) -> Option<Bytes> {
        if self.writes {
            return None;
        }
        let handle = self.state.lock().await.handle?;
        let patience = FETCH_TIMEOUT.min(self.shared.patience / 4);
        let fetch = |offset, length| {
            let inodes = self.inodes.clone();
            async move {
                timeout(patience, inodes.read(handle, offset, length))
                    .await
                    .ok()?
                    .ok()
            }
        };
        let shared = (&self.shared.prefetching, generation);
        let blocks = self.read_ahead.lock().plan(shared, offset, length, fetch);
        read_ahead::gather(blocks, offset, length).await
    }

    async fn read_on_node(&self, offset: u64, length: usize) -> Result<Bytes> {
        let mut read = BytesMut::new();
        loop {
            let (at, rest) = (offset + read.len() as u64, length - read.len());
            let bytes = self
                .ask(|handle| self.inodes.read(handle, at, rest))
                .await?;
            let is_end = bytes.len() < rest.min(READ_AT_BYTES_MAX);
            if bytes.len() == length {
                return Ok(bytes);
            }
            read.extend_from_slice(&bytes);
            if is_end || read.len() == length {
                return Ok(read.freeze());
            }
        }
    }
}
