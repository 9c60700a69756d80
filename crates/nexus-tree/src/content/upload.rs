//! Stores content before the commit that references it.

use crate::Compiled;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::StreamExt;
use futures::channel::mpsc::{UnboundedReceiver, unbounded};
use futures::future::{ok, try_join};
use futures::stream::{FuturesUnordered, TryStreamExt};
use nexus_kernel::{ByteStream, Durability, Guard, Op, Result, Txn};

use super::chunker::{Chunk, cut};
use super::delta::Delta;
use super::outline::{HOLE, Outline, OutlineHasher, groups_before};
use super::pins::Pinned;
use super::windows::Windows;
use super::{ContentStore, check_file_size};
use crate::compute::compute;
use crate::etag::Etag;
use crate::keys;
use crate::records::{self, ChunkRecord, ExternalRecord, InodeRecord, ManifestPage, place};

/// The number of chunks that one upload stores concurrently.
const UPLOADS_MAX: usize = 4;
/// The number of chunks in one manifest page.
const PAGE_CHUNKS: usize = 256;

/// A content that has been stored and is waiting for the commit that references it.
pub struct Stored {
    pub etag: Etag,
    pub size: u64,
    pub placement: Placement,
    pub(crate) pinned: Vec<Arc<Pinned>>,
    /// The row key of the reference count of an existing content that this one is or builds on, if
    /// nothing else protects that content from collection until the commit.
    pub(crate) counted: Option<Bytes>,
}

pub enum Placement {
    Inline(Bytes),
    Blob,
    /// The manifest pages, each with the offset of its first byte.
    Chunks(Vec<(u64, ManifestPage)>),
    /// A delta whose row the commit writes.
    Delta(Arc<Delta>),
    /// The content is shared with an existing inode, whose `place` and `inline` fields these are.
    Shared(u32, Bytes),
    /// The content exists only in an attached store.
    Elsewhere(ExternalRecord),
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// Returns whether a content of this size is stored inline in the metastore.
    pub fn is_inline(&self, size: usize) -> bool {
        size <= self.inline_bytes_max
    }

    /// Returns the empty content.
    pub fn nothing(&self) -> Stored {
        Stored {
            etag: Etag::of(self.algorithm, b""),
            size: 0,
            placement: Placement::Inline(Bytes::new()),
            pinned: Vec::new(),
            counted: None,
        }
    }

    /// Stores a content held in memory, for a commit of this durability.
    pub async fn store(&self, bytes: Bytes, durability: Durability) -> Result<Stored> {
        if bytes.len() > self.sizes.whole_bytes_max {
            let body = futures::stream::once(async move { Ok(bytes) });
            return self.store_stream(Box::pin(body), durability).await;
        }
        self.store_small(bytes, durability).await
    }

    async fn store_small(&self, bytes: Bytes, durability: Durability) -> Result<Stored> {
        let (etag, size) = (Etag::of(self.algorithm, &bytes), bytes.len() as u64);
        if self.is_inline(bytes.len()) {
            return Ok(Stored {
                etag,
                size,
                // The bytes are cached with the inode, so copy them to avoid keeping a larger
                // buffer alive.
                placement: Placement::Inline(Bytes::copy_from_slice(&bytes)),
                pinned: Vec::new(),
                counted: None,
            });
        }
        let mut pinned = Pinned::default();
        self.pins.pin(&mut pinned, &etag).await;
        self.put_blob(&etag, bytes, durability).await?;
        Ok(Stored {
            etag,
            size,
            placement: Placement::Blob,
            pinned: vec![Arc::new(pinned)],
            counted: None,
        })
    }

    /// Stores a content as it arrives, for a commit of this durability. Only a few chunks are in
    /// memory at a time.
    pub fn store_stream<'a>(
        &'a self,
        body: ByteStream,
        durability: Durability,
    ) -> Compiled<'a, Stored> {
        self.store_around(body, 0..0, durability)
    }

    /// Stores the bytes of `head`, which end where `hole` begins, then zeros, and then `tail`.
    pub fn store_with_hole<'a>(
        &'a self,
        head: ByteStream,
        hole: Range<u64>,
        tail: Bytes,
        durability: Durability,
    ) -> Compiled<'a, Stored> {
        // One window of zeros is streamed, so that a chunk ends within them.
        let (length, window) = (hole.end - hole.start, self.sizes.window() as u64);
        let step = self.sizes.bytes_max as u64;
        let omitted = length.saturating_sub(window) / step * step;
        let zeros = Bytes::from(vec![0_u8; (length - omitted) as usize]);
        let body = head.chain(futures::stream::iter([Ok(zeros), Ok(tail)]));
        self.store_around(Box::pin(body), hole.start..hole.start + omitted, durability)
    }

    /// Stores a stream, and inserts the zeros of `omitted` between two chunks at or after its start.
    fn store_around<'a>(
        &'a self,
        body: ByteStream,
        omitted: Range<u64>,
        durability: Durability,
    ) -> Compiled<'a, Stored> {
        Box::pin(async move {
            let (mut upload, mut windows) = (Upload::new(self), Windows::new(body, self.sizes));
            let mut window = windows.first().await?;
            let mut hole = Some(omitted).filter(|hole| !hole.is_empty());
            while window.len() == self.sizes.window() {
                let chunks = upload.push(self, window.clone()).await?;
                window.advance(chunks.iter().map(|chunk| chunk.bytes.len()).sum());
                if let Some(hole) = hole.take_if(|hole| hole.start <= upload.size()) {
                    upload.push_hole(self, hole.end - hole.start).await?;
                }
                window = windows.after(window).await?;
            }
            upload.finish(self, window, durability).await
        })
    }

    pub(super) async fn put_all(&self, chunks: &[Chunk]) -> Result<()> {
        let mut puts = FuturesUnordered::new();
        for Chunk { etag, bytes } in chunks {
            if puts.len() >= UPLOADS_MAX {
                puts.try_next().await?;
            }
            // All chunks are flushed together, at the end or before the commit becomes durable.
            puts.push(self.put_blob(etag, bytes.clone(), Durability::Relaxed));
        }
        while let Some(done) = puts.next().await {
            done?;
        }
        Ok(())
    }

    /// Pins and stores chunks as they arrive, like [`put_all`](Self::put_all).
    fn put_arriving(&self, chunks: UnboundedReceiver<Chunk>) -> Compiled<'_, Pinned> {
        let puts = chunks.map(move |chunk| self.pin_and_put(chunk));
        let pins = puts.buffer_unordered(UPLOADS_MAX);
        Box::pin(pins.try_fold(Pinned::default(), |all, one| ok(all.with(one))))
    }

    async fn pin_and_put(&self, chunk: Chunk) -> Result<Pinned> {
        let (Chunk { etag, bytes }, mut pinned) = (chunk, Pinned::default());
        self.pins.pin(&mut pinned, &etag).await;
        self.put_blob(&etag, bytes, Durability::Relaxed).await?;
        Ok(pinned)
    }
}

/// An upload of a large content, chunk by chunk. It can be continued after
/// [`finish`](Self::finish), so the cost of an append does not depend on the size of the existing
/// content.
pub struct Upload {
    /// The running hash of the stored bytes.
    whole: OutlineHasher,
    chunks: Vec<ChunkRecord>,
    size: u64,
    pinned: Vec<Arc<Pinned>>,
}

#[nexus_macros::declare_send]
impl Upload {
    pub fn new(store: &ContentStore) -> Self {
        Self {
            whole: OutlineHasher::new(store.algorithm),
            chunks: Vec::new(),
            size: 0,
            pinned: Vec::new(),
        }
    }

    /// Returns the number of bytes stored so far.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the pin that protects the most recently stored chunks from collection.
    pub fn pinned_last(&self) -> Option<&Arc<Pinned>> {
        self.pinned.last()
    }

    /// Releases the pins on the stored chunks, because a commit now references them.
    pub fn committed(&mut self) {
        self.pinned.clear();
    }

    /// Stores and returns the complete chunks at the start of `window`. The caller must include the
    /// remaining bytes in the next window.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the upload is unchanged.
    pub async fn push(&mut self, store: &ContentStore, window: Bytes) -> Result<Vec<Chunk>> {
        let (whole, chunks, pinned) = self.put_chunks(store, window, false).await?;
        self.whole = whole;
        self.chunks.extend(chunks.iter().map(Chunk::record));
        if !chunks.is_empty() {
            self.size += chunks
                .iter()
                .map(|chunk| chunk.bytes.len() as u64)
                .sum::<u64>();
            self.pinned.push(Arc::new(pinned));
        }
        check_file_size(self.size)?;
        Ok(chunks)
    }

    /// Continues with `length` zeros, which must be a multiple of the size of the largest chunk.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the upload is unchanged.
    pub async fn push_hole(&mut self, store: &ContentStore, length: u64) -> Result<()> {
        check_file_size(self.size + length)?;
        let whole = self.whole.clone().with_zeros(length).await?;
        let mut pinned = Pinned::default();
        let chunks = store.put_hole(length, &mut pinned).await?;
        self.whole = whole;
        self.chunks.extend(chunks);
        self.size += length;
        self.pinned.push(Arc::new(pinned));
        Ok(())
    }

    /// Returns the content that consists of the stored chunks followed by `rest`.
    pub async fn finish(
        &mut self,
        store: &ContentStore,
        mut rest: Bytes,
        durability: Durability,
    ) -> Result<Stored> {
        if self.size == 0 && rest.len() <= store.sizes.whole_bytes_max {
            return store.store_small(rest, durability).await;
        }
        let chunks = self.push(store, rest.clone()).await?;
        rest.advance(chunks.iter().map(|chunk| chunk.bytes.len()).sum());
        let size = self.size + rest.len() as u64;
        check_file_size(size)?;
        let (whole, last, mut pinned) = self.put_chunks(store, rest, true).await?;
        if let Some(Chunk { etag, bytes }) = last.last() {
            // An append needs the last chunk again, so cache it.
            store.cache.insert(*etag, Bytes::copy_from_slice(bytes));
        }
        if durability == Durability::Sync {
            store.sync().await?;
        }
        let (etag, outline) = whole.finish();
        store.pins.pin(&mut pinned, &etag).await;
        let chunks = self
            .chunks
            .iter()
            .cloned()
            .chain(last.iter().map(Chunk::record));
        let pinned = self.pinned.iter().cloned().chain([Arc::new(pinned)]);
        Ok(Stored {
            etag,
            size,
            placement: Placement::Chunks(pages(&chunks.collect::<Vec<_>>(), &outline)),
            pinned: pinned.collect(),
            counted: None,
        })
    }

    /// Cuts a window into chunks, and stores each while the following ones are cut.
    async fn put_chunks(
        &self,
        store: &ContentStore,
        window: Bytes,
        end: bool,
    ) -> Result<(OutlineHasher, Vec<Chunk>, Pinned)> {
        let (sizes, algorithm, mut whole) = (store.sizes, store.algorithm, self.whole.clone());
        let (sender, arriving) = unbounded::<Chunk>();
        let cutting = compute(move || {
            let chunks = cut(sizes, algorithm, window, end, |chunk| {
                // The receiver is gone only if the upload has failed.
                drop(sender.unbounded_send(chunk.clone()));
                whole.update(&chunk.bytes);
            });
            (whole, chunks)
        });
        let ((whole, chunks), pinned) = try_join(cutting, store.put_arriving(arriving)).await?;
        Ok((whole, chunks, pinned))
    }
}

/// Divides a chunk list into pages. Each page has the hashes of the groups that begin within it,
/// except those of a hole at its end.
pub(super) fn pages(chunks: &[ChunkRecord], outline: &Outline) -> Vec<(u64, ManifestPage)> {
    let mut offset = 0;
    let mut pages = Vec::new();
    for chunks in chunks.chunks(PAGE_CHUNKS) {
        let size: u64 = chunks.iter().map(|chunk| u64::from(chunk.size)).sum();
        let groups = groups_before(offset)..groups_before(offset + size);
        let mut hashes: Vec<_> = groups.filter_map(|at| outline.get(at).copied()).collect();
        let last = hashes.iter().rposition(|hash| *hash != HOLE);
        hashes.truncate(last.map_or(0, |last| last + 1));
        let page = ManifestPage {
            chunks: chunks.to_vec(),
            group_hashes: hashes.into_flattened().into(),
        };
        pages.push((offset, page));
        offset += size;
    }
    pages
}

/// Adds the rows of a manifest that must not exist yet to a transaction. Returns the row key of the
/// reference count of each chunk, which the transaction must raise.
pub(crate) fn manifest_rows(
    etag: &Etag,
    pages: &[(u64, ManifestPage)],
    txn: &mut Txn,
) -> Result<Vec<Bytes>> {
    txn.guards.push(Guard::Absent(keys::manifest_page(etag, 0)));
    for (offset, page) in pages {
        let key = keys::manifest_page(etag, *offset);
        txn.ops.push(Op::Put(key, records::encode(page)));
    }
    let chunks = pages.iter().flat_map(|(_, page)| &page.chunks);
    chunks
        .map(|chunk| Ok(keys::references(&Etag::from_bytes(&chunk.etag)?)))
        .collect()
}

impl Stored {
    /// Returns the content of `record`, for sharing with another inode.
    pub fn shared(record: &InodeRecord) -> Result<Self> {
        let etag = record
            .content_etag()?
            .ok_or_else(|| records::unreadable("file content"))?;
        let placement = match record.place {
            place::INLINE => Placement::Inline(record.inline.clone()),
            place::EXTERNAL => {
                let object = record.external.clone();
                Placement::Elsewhere(object.ok_or_else(|| records::unreadable("file content"))?)
            }
            place => Placement::Shared(place, record.inline.clone()),
        };
        Ok(Self {
            etag,
            size: record.size,
            placement,
            pinned: Vec::new(),
            counted: None,
        })
    }

    /// Returns the content of a historical state, which may be collected before the commit.
    pub fn of_the_past(record: &InodeRecord) -> Result<Self> {
        let mut stored = Self::shared(record)?;
        stored.counted = record.content_references()?;
        Ok(stored)
    }
}
