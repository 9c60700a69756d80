//! Stores the received bytes of an upload in the object store, as fixed-size parts that each end
//! with their hash.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use nexus_kernel::{ByteStream, Durability, Error, Kind, ObjectKey, PutMode, PutOptions, Result};

use crate::compute::compute;
use crate::content::collect;
use crate::etag::Etag;
use crate::shared::Shared;

/// The size of every part except the last.
pub(super) const PART_BYTES: usize = 4 << 20;
const HASH_BYTES: usize = 32;
/// The number of parts read concurrently.
const READ_AHEAD: usize = 2;
/// The number of parts listed at a time.
const PAGE: usize = 500;

/// The parts of one upload.
#[derive(Clone)]
pub(super) struct Parts {
    pub(super) zone: Arc<Shared>,
    pub(super) id: u64,
    /// Selects the bytes of one attempt to send a numbered part.
    pub(super) attempt: Option<u64>,
}

impl Parts {
    fn folder(&self) -> String {
        match self.attempt {
            Some(attempt) => format!("u/{}/{attempt}-", self.id),
            None => format!("u/{}/", self.id),
        }
    }

    fn key(&self, start: u64) -> ObjectKey {
        let key = format!("{}{start:016x}", self.folder());
        ObjectKey::new(key).expect("made of digits")
    }

    /// Durably stores the part that begins at `start`, replacing a shorter one if it exists.
    pub(super) async fn put(&self, start: u64, part: Bytes) -> Result<()> {
        let algorithm = self.zone.content.algorithm();
        let hashed = part.clone();
        let etag = compute(move || Etag::of(algorithm, &hashed)).await?;
        let hash = Bytes::copy_from_slice(&etag.hash);
        let body = Box::pin(stream::iter([Ok(part), Ok(hash)]));
        let options = PutOptions {
            mode: PutMode::Overwrite,
            durability: Durability::Sync,
        };
        let key = self.key(start);
        let stored = self.zone.content.objects.put(&key, body, options).await;
        stored.map(drop)
    }

    /// Reads and verifies the part that begins at `start`.
    pub(super) async fn get(&self, start: u64) -> Result<Bytes> {
        let lost = || {
            Error::corrupt("a part of this upload is missing or damaged; start a new upload")
                .with("upload", self.id)
                .with("offset", start)
        };
        let part = match self.zone.content.objects.get(&self.key(start), None).await {
            Err(error) if error.kind() == Kind::NotFound => return Err(lost().because(error)),
            opened => opened?,
        };
        let mut part = collect(part.body, PART_BYTES + HASH_BYTES).await?;
        let end = part.len().checked_sub(HASH_BYTES).ok_or_else(lost)?;
        let hash = part.split_off(end);
        let algorithm = self.zone.content.algorithm();
        let hashed = part.clone();
        let etag = compute(move || Etag::of(algorithm, &hashed)).await?;
        if etag.hash[..] == hash[..] {
            return Ok(part);
        }
        Err(lost())
    }

    /// Streams all parts before the offset `end`, in order.
    pub(super) fn read(self, end: u64) -> ByteStream {
        use futures::StreamExt;
        let parts = stream::iter((0..end).step_by(PART_BYTES)).map(move |start| {
            let parts = self.clone();
            async move { parts.get(start).await }
        });
        Box::pin(parts.buffered(READ_AHEAD))
    }

    pub(super) async fn remove(&self) -> Result<()> {
        let (objects, folder) = (&self.zone.content.objects, self.folder());
        loop {
            let page = objects.list(&folder, None, PAGE).await?;
            for part in &page.objects {
                objects.delete(&part.key).await?;
            }
            if !page.more {
                return Ok(());
            }
        }
    }
}
