//! Reads whole contents and byte ranges of them.

use crate::Compiled;
use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, TryStreamExt};
use nexus_kernel::{ByteStream, Error, Freshness, Metastore, Result, Scan};
use nexus_resources::Tenant;
use nexus_resources::cpu::compute;

use super::chunk_reader::Page;
use super::{ContentStore, blob_key};
use crate::etag::Etag;
use crate::floor::Floor;
use crate::keys;
use crate::records::{self, ChunkRecord, InodeRecord, ManifestPage, place, unreadable};

/// The number of chunks to prefetch.
const READ_AHEAD: usize = 3;
const LARGE_BUFFER_BYTES: usize = 2 << 20;
const SMALL_PIECE_BYTES: usize = 128 << 10;

/// A chunk and its offset in the content.
#[derive(Clone, Copy)]
pub(super) struct Located {
    pub offset: u64,
    size: u32,
    pub etag: Etag,
}

impl Located {
    pub(super) fn end(&self) -> u64 {
        self.offset + u64::from(self.size)
    }

    pub(super) fn record(&self) -> ChunkRecord {
        ChunkRecord {
            etag: Bytes::copy_from_slice(&self.etag.to_bytes()),
            size: self.size,
        }
    }

    /// Returns the part of this chunk's `bytes` that overlaps a range of the content.
    pub(super) fn part(&self, bytes: &Bytes, range: Range<u64>) -> Result<Bytes> {
        if bytes.len() as u64 != u64::from(self.size) {
            return Err(unreadable("chunk size").with("etag", self.etag));
        }
        let start = range.start.saturating_sub(self.offset);
        let end = (range.end - self.offset).min(u64::from(self.size));
        Ok(slice(bytes, &(start..end)))
    }
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// Reads a range of an inode's content into memory. The range must be within the content.
    pub async fn bytes(self: &Arc<Self>, record: &InodeRecord, range: Range<u64>) -> Result<Bytes> {
        if ![place::CHUNKS, place::DELTA].contains(&record.place) {
            return self.small(record, &range).await;
        }
        let size = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        collect(self.stream(record, range).await?, size).await
    }

    /// Streams a range of an inode's content. The range must be within the content.
    pub async fn stream(
        self: &Arc<Self>,
        record: &InodeRecord,
        range: Range<u64>,
    ) -> Result<ByteStream> {
        if record.place == place::EXTERNAL {
            return self.stream_from_elsewhere(record, range).await;
        }
        if ![place::CHUNKS, place::DELTA].contains(&record.place) {
            let bytes = self.small(record, &range).await?;
            return Ok(Box::pin(stream::once(async move { Ok(bytes) })));
        }
        let stored = record
            .stored_content()?
            .ok_or_else(|| unreadable("chunks"))?;
        let reading = self.pins.read(&stored);
        let body = match record.place {
            place::DELTA => self.layers(record).await?.stream(Arc::clone(self), range),
            _ => self.stream_chunks(self.pages(stored, range.clone()), range),
        };
        Ok(Box::pin(body.map_ok(move |piece| {
            let _until_dropped = &reading;
            piece
        })))
    }

    /// Streams the whole content that these manifest pages list. The pages need not be committed.
    pub fn stream_listed(self: &Arc<Self>, pages: &[(u64, ManifestPage)]) -> ByteStream {
        let chunks = pages
            .iter()
            .flat_map(|(offset, page)| locate(*offset, page));
        let chunks: Vec<_> = chunks.collect();
        self.stream_chunks(Box::pin(stream::iter(chunks)), 0..u64::MAX)
    }

    fn stream_chunks(self: &Arc<Self>, pages: ChunkList, range: Range<u64>) -> ByteStream {
        let store = Arc::clone(self);
        let (wanted, tenant) = (range.clone(), Tenant::current());
        let chunks = pages.try_filter(move |chunk| {
            std::future::ready(chunk.offset < wanted.end && chunk.end() > wanted.start)
        });
        // Each chunk has its own task, so that hashing one chunk overlaps with reading others.
        let bytes = chunks
            .map_ok(move |chunk| {
                let (store, range) = (Arc::clone(&store), range.clone());
                let fetched =
                    tokio::spawn(tenant.scope(async move { fetch(&store, chunk, range).await }));
                async { fetched.await.map_err(interrupted)? }
            })
            .try_buffered(READ_AHEAD);
        Box::pin(bytes)
    }
}

/// Returns the chunks of a manifest page that begins at this offset.
fn locate(mut offset: u64, page: &ManifestPage) -> impl Iterator<Item = Result<Located>> {
    page.chunks.iter().map(move |chunk| {
        let located = Located {
            offset,
            size: chunk.size,
            etag: Etag::from_bytes(&chunk.etag)?,
        };
        offset = located.end();
        Ok(located)
    })
}

fn interrupted(why: tokio::task::JoinError) -> Error {
    Error::unavailable("reading was interrupted; try again").because(why)
}

async fn fetch(store: &ContentStore, chunk: Located, range: Range<u64>) -> Result<Bytes> {
    chunk.part(&store.blob(&chunk.etag).await?, range)
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// Reads a range of a content that has neither chunks nor deltas.
    fn small<'a>(&'a self, record: &'a InodeRecord, range: &'a Range<u64>) -> Compiled<'a, Bytes> {
        Box::pin(async move {
            if record.place == place::INLINE {
                return Ok(slice(&record.inline, range));
            }
            if record.place == place::EXTERNAL {
                return self.bytes_from_elsewhere(record, range).await;
            }
            let etag = record.content_etag()?.ok_or_else(|| unreadable("blob"))?;
            Ok(slice(&self.blob(&etag).await?, range))
        })
    }

    /// Opens the local file that holds a single-blob content, if there is one.
    pub async fn local_file(&self, record: &InodeRecord) -> Result<Option<File>> {
        if record.place != place::BLOB {
            return Ok(None);
        }
        let etag = record.content_etag()?.ok_or_else(|| unreadable("blob"))?;
        let file = self.objects.local_file(&blob_key(&etag)).await?;
        // A compressed blob is shorter than its content.
        Ok(file.filter(|file| file.metadata().is_ok_and(|it| it.len() == record.size)))
    }

    /// Returns the manifest page that covers an offset in a content.
    pub(super) async fn page(&self, content: &Etag, at: u64) -> Result<Page> {
        let mut upto = keys::manifest(content);
        upto.end = keys::manifest_page(content, at.saturating_add(1));
        let scan = Scan::backward(upto, 1);
        let page = self.metastore.scan(scan, Freshness::Linearizable).await?;
        let entry = page.entries.into_iter().next();
        let Some(entry) = entry else {
            return Err(no_manifest(&*self.metastore, &self.floor, content).await);
        };
        let manifest: ManifestPage = records::decode(entry.value.bytes)?;
        let chunks = locate(keys::last_number(&entry.key), &manifest);
        Ok(Page {
            content: *content,
            chunks: chunks.collect::<Result<_>>()?,
            group_hashes: manifest.group_hashes,
        })
    }

    /// Returns all manifest pages of a content of this size.
    pub(super) async fn all_pages(&self, content: &Etag, size: u64) -> Result<Vec<Page>> {
        let (mut pages, mut at) = (Vec::new(), 0);
        while at < size {
            let page = self.page(content, at).await?;
            if !page.holds(content, at) {
                return Err(unreadable("manifest").with("etag", content));
            }
            at = page.chunks.last().map_or(size, Located::end);
            pages.push(page);
        }
        Ok(pages)
    }

    /// Streams the chunk list of a content, starting at the manifest page that covers the start of
    /// `range`.
    fn pages(&self, etag: Etag, range: Range<u64>) -> ChunkList {
        let (metastore, floor) = (Arc::clone(&self.metastore), self.floor.clone());
        Box::pin(async_stream::try_stream! {
            let mut keys_left = keys::manifest(&etag);
            keys_left.start = {
                let mut upto = keys_left.clone();
                upto.end = keys::manifest_page(&etag, range.start.saturating_add(1));
                let page = metastore.scan(Scan::backward(upto, 1), Freshness::Linearizable).await?;
                match page.entries.into_iter().next() {
                    Some(first) => first.key,
                    None => Err(no_manifest(&*metastore, &floor, &etag).await)?,
                }
            };
            loop {
                let page = metastore.scan(Scan::forward(keys_left.clone(), 1), Freshness::Linearizable).await?;
                let entry = match page.entries.into_iter().next() {
                    Some(entry) => entry,
                    None => Err(no_manifest(&*metastore, &floor, &etag).await)?,
                };
                keys_left.start = keys::next_key(&entry.key);
                let mut offset = keys::last_number(&entry.key);
                let manifest: ManifestPage = records::decode(entry.value.bytes)?;
                for chunk in manifest.chunks {
                    let located = Located { offset, size: chunk.size, etag: Etag::from_bytes(&chunk.etag)? };
                    offset += u64::from(chunk.size);
                    yield located;
                }
                if offset >= range.end || !page.more {
                    return;
                }
            }
        })
    }
}

/// Returns the error for a missing manifest, which was either collected or is damaged.
async fn no_manifest(metastore: &dyn Metastore, floor: &Floor, content: &Etag) -> Error {
    let count = keys::manifest_references(content);
    match floor.check_in_use(metastore, &count).await {
        Ok(()) => unreadable("manifest").with("etag", content),
        Err(error) => error,
    }
}

type ChunkList = std::pin::Pin<Box<dyn futures::Stream<Item = Result<Located>> + Send>>;

/// Collects a stream into one buffer. `size` is a hint.
#[nexus_macros::declare_send]
pub async fn collect(mut body: ByteStream, size: usize) -> Result<Bytes> {
    let Some(first) = body.try_next().await? else {
        return Ok(Bytes::new());
    };
    let Some(second) = body.try_next().await? else {
        return Ok(first);
    };
    let mut bytes = append(BytesMut::with_capacity(size), first).await?;
    bytes = append(bytes, second).await?;
    while let Some(piece) = body.try_next().await? {
        bytes = append(bytes, piece).await?;
    }
    Ok(bytes.freeze())
}

/// Filling a large new buffer is heavy work, because the kernel must first prepare each page.
async fn append(mut bytes: BytesMut, piece: Bytes) -> Result<BytesMut> {
    let is_heavy = bytes.capacity() > LARGE_BUFFER_BYTES && piece.len() > SMALL_PIECE_BYTES;
    let copy = move || {
        bytes.extend_from_slice(&piece);
        bytes
    };
    match is_heavy {
        true => compute(copy).await,
        false => Ok(copy()),
    }
}

fn slice(bytes: &Bytes, range: &Range<u64>) -> Bytes {
    let index = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
    bytes.slice(index(range.start)..index(range.end))
}
