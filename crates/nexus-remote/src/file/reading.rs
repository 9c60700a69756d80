//! Reads an open file, from the bytes that were fetched ahead or from the node.

use bytes::{Bytes, BytesMut};
use nexus_client::READ_AT_BYTES_MAX;
use nexus_kernel::Result;
use tokio::time::{Duration, timeout};

use super::OpenFile;
use crate::read_ahead::{self, ReadAhead};

/// How long a call that reads ahead may take. The read itself is then sent, with retries.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

impl OpenFile {
    pub(crate) fn begin_reading(&self, read_ahead: ReadAhead) {
        *self.read_ahead.lock() = read_ahead;
    }

    pub(crate) async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let generation = self.shared.prefetching.generation(self.ino);
        let head = self.read_ahead.lock().take_head(generation, offset, length);
        if let Some(bytes) = head {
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
