//! Reassembles the archive of a zone from a backup, so that a restore can import it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use nexus_archive::{BLOCK_BYTES, BlobName, Writer};
use nexus_kernel::{ByteStream, Error, ObjectKey, ObjectStore, Result};

use crate::bucket;
use crate::manifest::ZoneBackup;
use crate::names::blob_key;
use crate::repository::{AT_ONCE, Repository, unless_lost};

/// The key prefix of blobs in a zone's object store.
const BLOBS: &str = "b";

/// The source of the file contents in a reassembled archive.
#[derive(Clone)]
pub enum Contents {
    /// The contents are read from the backup itself.
    Stored,
    /// The contents are copied from the zone's original object store.
    CopiedFrom(Arc<dyn ObjectStore>),
    /// The contents stay in this object store, onto which the zone is restored. The archive lists
    /// them as missing.
    LeftIn(Arc<dyn ObjectStore>),
}

/// A count of the blobs that a restore found damaged or missing.
#[derive(Clone, Default)]
pub struct Lost(Arc<AtomicU64>);

impl Lost {
    /// Returns a warning if any blob was lost. Call this after the whole archive has been read.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let count = self.0.load(Ordering::Relaxed);
        (count > 0).then(|| Self::problem_of(count))
    }

    /// Returns the warning for an archive that lists `count` blobs as missing.
    #[must_use]
    pub fn problem_of(count: u64) -> String {
        format!(
            "damaged or missing blobs in the backup: {count}; run `nexus verify` in the \
             restored zone to list the affected files"
        )
    }
}

impl Repository {
    /// Returns the archive of a zone as a stream, and a counter of lost blobs. The archive is
    /// identical on every call, so an interrupted import can resume.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if `contents` is [`Contents::Stored`] and the backup has only metadata.
    /// The stream ends with `Corrupt` if metadata rows are damaged.
    pub fn archive(&self, zone: &ZoneBackup, contents: Contents) -> Result<(ByteStream, Lost)> {
        if zone.zone.id_in_bucket.is_some() && matches!(contents, Contents::Stored) {
            return Err(Error::invalid(
                "this backup has only metadata; specify the bucket in which it was \
                 created, which holds the file contents",
            )
            .with("destination", &self.name));
        }
        let (repository, zone, lost) = (self.clone(), zone.clone(), Lost::default());
        let counted = lost.clone();
        let archive = async_stream::try_stream! {
            let (mut writer, first) = Writer::begin(&zone.header())?;
            yield first;
            let mut chunks = Vec::new();
            for chunk in &zone.chunks {
                chunks.push(repository.rows_of(chunk).boxed());
            }
            let mut chunks = stream::iter(chunks).buffered(AT_ONCE);
            while let Some(rows) = chunks.try_next().await? {
                yield writer.rows(rows)?;
            }
            yield writer.rows_end()?;
            let mut block = PendingBlock::default();
            for chunk in &zone.chunks {
                if !chunk.names_blobs {
                    continue;
                }
                let mut reads = Vec::new();
                for name in repository.blobs_of(chunk).await? {
                    reads.push(repository.content(name, &contents, &counted).boxed());
                }
                let mut reads = stream::iter(reads).buffered(AT_ONCE);
                while let Some((name, bytes)) = reads.try_next().await? {
                    if let Some(full) = block.add(&mut writer, name, bytes)? {
                        yield full;
                    }
                }
            }
            if let Some(rest) = block.finish(&mut writer)? {
                yield rest;
            }
            yield writer.finish()?;
        };
        Ok((archive.boxed(), lost))
    }

    /// Reads one blob. Returns no bytes if the archive should list the blob as missing.
    async fn content(
        &self,
        name: BlobName,
        contents: &Contents,
        lost: &Lost,
    ) -> Result<(BlobName, Option<Bytes>)> {
        let key = blob_key(BLOBS, name);
        let read = match contents {
            Contents::Stored => self.object(name).await.map(Some),
            Contents::CopiedFrom(store) => bucket::read(&**store, &key).await.and_then(|stored| {
                let content = nexus_compression::content_of(stored, |bytes| name.is_of(bytes));
                let damaged = || Error::corrupt("the blob does not match its hash");
                content.map(Some).ok_or_else(damaged)
            }),
            Contents::LeftIn(store) => store.head(&ObjectKey::new(key)?).await.map(|_| None),
        };
        let Some(content) = unless_lost(read)? else {
            lost.0.fetch_add(1, Ordering::Relaxed);
            return Ok((name, None));
        };
        Ok((name, content))
    }
}

/// The archive block that is being assembled: either blobs or the names of missing blobs.
#[derive(Default)]
struct PendingBlock {
    blobs: Vec<(BlobName, Bytes)>,
    missing: Vec<BlobName>,
    bytes: usize,
}

impl PendingBlock {
    /// Adds a blob, and returns the previous block if the blob starts a new block.
    fn add(
        &mut self,
        writer: &mut Writer,
        name: BlobName,
        bytes: Option<Bytes>,
    ) -> Result<Option<Bytes>> {
        let is_other_kind = bytes.is_some() == self.blobs.is_empty();
        let full = match is_other_kind || self.bytes >= BLOCK_BYTES {
            true => self.finish(writer)?,
            false => None,
        };
        self.bytes += name.as_bytes().len() + bytes.as_ref().map_or(0, Bytes::len);
        match bytes {
            Some(bytes) => self.blobs.push((name, bytes)),
            None => self.missing.push(name),
        }
        Ok(full)
    }

    fn finish(&mut self, writer: &mut Writer) -> Result<Option<Bytes>> {
        let Self { blobs, missing, .. } = std::mem::take(self);
        match (blobs.is_empty(), missing.is_empty()) {
            (true, true) => Ok(None),
            (true, false) => writer.missing(missing).map(Some),
            (false, _) => writer.blobs(blobs).map(Some),
        }
    }
}
