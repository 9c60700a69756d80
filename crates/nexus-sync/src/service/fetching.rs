//! Fetches the parts of contents that this site lacks, and verifies each content against its etag.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use nexus_federation::mechanisms::{SiteInfo, SiteLink};
use nexus_fs::{ChunkSizes, Etag, WHOLE_BYTES_MAX};
use nexus_kernel::{Durability, Error, Result};
use nexus_tree::content::{Change, Layout, Stored, blob_key};
use nexus_tree::records::{InodeRecord, encode};
use parking_lot::Mutex;

use crate::engine::Want;
use crate::messages::{Fetch, Part, Question, Request, Response, decode, refused};
use crate::records::{FORMAT, Source, Update};
use crate::zone::{GONE, Staged, ZoneStore, gone, if_intact};

const CHUNK_BYTES_MAX: u64 = ChunkSizes::DEFAULT.bytes_max as u64;
const UNREADABLE_MAX: usize = 16;
const REQUESTS_IN_FLIGHT: usize = 8;
/// A response of this size fits in the flow-control window of its stream, so it takes one round trip.
const RESPONSE_BYTES: u64 = 1_000_000;
/// A change in place of up to this size is stored as a delta, without reading the rest of the file.
const PATCH_BYTES_MAX: u64 = 16 << 20;

/// Another site, as a source of changes for this one.
#[derive(Clone)]
pub(super) struct Remote {
    pub link: Arc<dyn SiteLink>,
    pub site: SiteInfo,
    pub store: Arc<ZoneStore>,
    pub unreadable: Unreadable,
}

/// By etag, a part of each content that a site could not read since the last successful pull.
pub(super) type Unreadable = Arc<Mutex<HashMap<Bytes, Part>>>;

/// The contents of some updates, by etag.
#[derive(Default)]
pub(super) struct Contents {
    pub staged: HashMap<Bytes, Staged>,
    /// The contents that the other site cannot read.
    missing: HashSet<Bytes>,
}

impl Contents {
    pub(super) fn lacks(&self, update: &Update) -> bool {
        let is_missing =
            |etag: &Bytes| self.missing.contains(etag) && !self.staged.contains_key(etag);
        let mut sources = update
            .heads
            .iter()
            .flat_map(|it| it.sources(&update.path, 0));
        !self.missing.is_empty() && sources.any(|(source, _)| is_missing(&source.etag))
    }
}

pub(super) fn is_large(size: u64) -> bool {
    size > WHOLE_BYTES_MAX as u64
}

fn part(source: &Source, offset: u64, length: u64) -> Part {
    Part {
        source: source.clone(),
        offset,
        length: length.min(source.size - offset),
    }
}

fn check_hash(source: &Source, found: &[u8]) -> Result<()> {
    match source.etag == found {
        true => Ok(()),
        false => Err(refused("a content that does not match its hash").with("path", &source.path)),
    }
}

#[nexus_macros::declare_send]
impl Remote {
    pub(super) async fn ask(&self, question: Question) -> Result<Response> {
        let request = Request {
            format: FORMAT,
            question: Some(question),
            knows_units: true,
        };
        decode(self.link.send(self.site.id, encode(&request)).await?)
    }

    pub(super) async fn stage(&self, wants: Vec<Want>, contents: &mut Contents) -> Result<()> {
        let store = &self.store.tree.content;
        let (mut small, mut etags) = (Vec::new(), HashSet::new());
        for Want { remote, local } in wants {
            if Etag::from_bytes(&remote.etag)?.algorithm != store.algorithm() {
                return Err(Error::unsupported(
                    "the sites hash contents with different algorithms; give the nodes the same \
                     setting `content.hash`, and join again",
                ));
            }
            let is_large = is_large(remote.size);
            let local = local.filter(|it| is_large || it.etag == remote.etag);
            let present = match &local {
                Some(local) => self.store.find(local).await?,
                None => None,
            };
            let staged = match present {
                Some(record) if record.etag == remote.etag => local.map(Staged::Here),
                _ if contents.staged.contains_key(&remote.etag)
                    || !etags.insert(remote.etag.clone()) =>
                {
                    continue;
                }
                present if is_large => match Box::pin(self.large(&remote, present)).await {
                    Err(error) if error.fact(GONE).is_some() => None,
                    stored => Some(Staged::Stored(Arc::new(stored?))),
                },
                _ if store.is_inline(remote.size as usize) => None,
                _ => self
                    .local_blob(&remote.etag, remote.size)
                    .await
                    .map(Staged::Bytes),
            };
            match staged {
                Some(staged) => _ = contents.staged.insert(remote.etag, staged),
                None if is_large => _ = contents.missing.insert(remote.etag),
                None => small.push(part(&remote, 0, remote.size)),
            }
        }
        let fetched = self.fetch(&small).await?;
        for (Part { source, .. }, bytes) in small.into_iter().zip(fetched) {
            if let Some(bytes) = bytes {
                check_hash(&source, &Etag::of(store.algorithm(), &bytes).to_bytes())?;
                contents.staged.insert(source.etag, Staged::Bytes(bytes));
            } else {
                contents.missing.insert(source.etag);
            }
        }
        Ok(())
    }

    /// Returns a blob if this site has an intact copy of that size, even one that an interrupted transfer left.
    async fn local_blob(&self, etag: &[u8], size: u64) -> Option<Bytes> {
        let (store, etag) = (&self.store.tree.content, Etag::from_bytes(etag).ok()?);
        store.objects.head(&blob_key(&etag)).await.ok()?;
        let bytes = store.read_blob(&etag).await.ok()?;
        (bytes.len() as u64 == size).then_some(bytes)
    }

    /// Returns `None` for each part that the other site cannot read.
    async fn fetch(&self, mut parts: &[Part]) -> Result<Vec<Option<Bytes>>> {
        let mut requests = Vec::new();
        while !parts.is_empty() {
            let mut bytes = 0;
            let fitting = parts.iter().take_while(|part| {
                bytes += part.length;
                bytes <= RESPONSE_BYTES
            });
            let (asked, rest) = parts.split_at(fitting.count().max(1));
            requests.push(self.clone().request(asked.to_vec()).boxed());
            parts = rest;
        }
        let responses = stream::iter(requests)
            .buffered(REQUESTS_IN_FLIGHT)
            .try_concat()
            .boxed();
        responses.await
    }

    async fn request(self, parts: Vec<Part>) -> Result<Vec<Option<Bytes>>> {
        let fetch = Fetch {
            parts: parts.clone(),
        };
        let mut received = self.ask(Question::Fetch(fetch)).await?.parts.into_iter();
        let checked = parts.into_iter().map(|part| match received.next() {
            Some(bytes) if bytes.len() as u64 == part.length => Ok(Some(bytes)),
            Some(bytes) if bytes.is_empty() => {
                let mut unreadable = self.unreadable.lock();
                if unreadable.len() < UNREADABLE_MAX {
                    unreadable.insert(part.source.etag.clone(), part);
                }
                Ok(None)
            }
            _ => Err(refused("a content with the wrong size")),
        });
        checked.collect()
    }

    /// Asks again for the unreadable parts, or for that of one content. Returns whether there are any, and
    /// none has become readable.
    pub(super) async fn is_still_unreadable(&self, only: Option<&Source>) -> Result<bool> {
        let mut parts: Vec<Part> = self.unreadable.lock().values().cloned().collect();
        if let Some(source) = only {
            parts.retain(|it| it.source.etag == source.etag);
            parts.iter_mut().for_each(|it| it.source = source.clone());
        }
        let fetched = self.fetch(&parts).await?;
        for (part, _) in parts.iter().zip(&fetched).filter(|it| it.1.is_some()) {
            self.unreadable.lock().remove(&part.source.etag);
        }
        Ok(!parts.is_empty() && fetched.iter().all(Option::is_none))
    }

    async fn large(&self, source: &Source, present: Option<InodeRecord>) -> Result<Stored> {
        // Otherwise each attempt would read all that precedes the damage.
        if self.is_still_unreadable(Some(source)).await? {
            return Err(gone(&source.path));
        }
        let layout = self
            .ask(Question::Layout(source.clone()))
            .await?
            .layout
            .unwrap_or_default();
        let patched = match present {
            Some(present) => if_intact(self.patch(source, &layout, &present).await)?.flatten(),
            None => None,
        };
        let stored = match patched {
            Some(stored) => stored,
            None => self.assemble(source, layout).await?,
        };
        check_hash(source, &stored.etag.to_bytes()).map(|()| stored)
    }

    /// Fetches the groups that differ from those of the present file, unless they are many.
    async fn patch(
        &self,
        source: &Source,
        layout: &Layout,
        present: &InodeRecord,
    ) -> Result<Option<Stored>> {
        let store = &self.store.tree.content;
        let own = store.layout(present).await?;
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for (group, offset) in (0..source.size)
            .step_by(Layout::GROUP_BYTES as usize)
            .enumerate()
        {
            let end = source.size.min(offset + Layout::GROUP_BYTES);
            if end > present.size || !own.shares_group(layout, group).await? {
                parts.push(part(source, offset, end - offset));
                bytes += end - offset;
            }
            if bytes > PATCH_BYTES_MAX || 2 * bytes >= source.size {
                return Ok(None);
            }
        }
        let (mut change, mut end) = (Change::default(), 0);
        for (part, bytes) in parts.iter().zip(self.fetch(&parts).await?) {
            change.keep(part.offset - end);
            change.write(bytes.ok_or_else(|| gone(&source.path))?);
            end = part.offset + part.length;
        }
        change.keep(source.size - end);
        store
            .store_change(present, change, Durability::Relaxed)
            .await
    }

    /// Stores a content from the chunks that this site has in any file, and fetches the others.
    async fn assemble(&self, source: &Source, layout: Layout) -> Result<Stored> {
        let (mut pieces, mut chunks, mut offset) = (Vec::new(), layout.chunks.into_iter(), 0);
        while offset < source.size {
            let (etag, length) = chunks.next().map_or((Bytes::new(), CHUNK_BYTES_MAX), |it| {
                (it.etag, it.size.into())
            });
            if !(1..=CHUNK_BYTES_MAX).contains(&length) {
                return Err(refused("a chunk with the wrong size"));
            }
            pieces.push((etag, offset, length));
            offset += length;
        }
        let (remote, source) = (self.clone(), source.clone());
        let pieces = stream::iter(pieces).map(move |(etag, offset, length)| {
            remote
                .clone()
                .chunk(etag, part(&source, offset, length))
                .boxed()
        });
        let body = pieces.buffered(REQUESTS_IN_FLIGHT).boxed();
        self.store
            .tree
            .content
            .store_stream(body, Durability::Relaxed)
            .await
    }

    async fn chunk(self, etag: Bytes, part: Part) -> Result<Bytes> {
        match self.local_blob(&etag, part.length).await {
            Some(bytes) => Ok(bytes),
            None => {
                let fetched = self.request(vec![part.clone()]).await?.pop().flatten();
                fetched.ok_or_else(|| gone(&part.source.path))
            }
        }
    }
}
