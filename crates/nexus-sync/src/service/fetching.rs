//! Fetches the parts of contents that this site lacks, and verifies each content against its etag.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use nexus_federation::mechanisms::{SiteInfo, SiteLink};
use nexus_fs::{ChunkSizes, Etag, WHOLE_BYTES_MAX};
use nexus_kernel::{Durability, Error, Result};
use nexus_tree::content::{Change, Layout, Stored, blob_key};
use nexus_tree::records::{InodeRecord, encode};

use crate::engine::Want;
use crate::messages::{FETCH_BYTES_MAX, Fetch, Part, Question, Request, Response, decode, refused};
use crate::records::{FORMAT, Source};
use crate::store::Store;
use crate::zone::{Staged, ZoneStore};

const CHUNK_BYTES_MAX: u64 = ChunkSizes::DEFAULT.bytes_max as u64;
const CHUNKS_IN_FLIGHT: usize = 8;
/// A change in place of up to this size is stored as a delta, without reading the rest of the file.
const PATCH_BYTES_MAX: u64 = 16 << 20;

/// Another site, as a source of changes for this one.
#[derive(Clone)]
pub(super) struct Remote {
    pub link: Arc<dyn SiteLink>,
    pub site: SiteInfo,
    pub store: Arc<ZoneStore>,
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
        };
        decode(self.link.send(self.site.id, encode(&request)).await?)
    }

    pub(super) async fn stage(&self, wants: Vec<Want>) -> Result<()> {
        let (mut small, mut etags) = (Vec::new(), HashSet::new());
        for Want { remote, local } in wants {
            if Etag::from_bytes(&remote.etag)?.algorithm != self.store.tree.content.algorithm() {
                return Err(Error::unsupported(
                    "the sites hash contents with different algorithms; give the nodes the same \
                     setting `content.hash`, and join again",
                ));
            }
            if !etags.insert(remote.etag.clone()) {
                continue;
            }
            let is_large = remote.size > WHOLE_BYTES_MAX as u64;
            let present = match local.filter(|it| is_large || it.etag == remote.etag) {
                Some(local) => self.store.find(&local).await?,
                None => None,
            };
            let staged = match present {
                Some(record) if record.etag == remote.etag => {
                    Some(Staged::Shared(Arc::new(record)))
                }
                present if is_large => Some(Staged::Stored(Arc::new(
                    Box::pin(self.large(&remote, present)).await?,
                ))),
                _ if self.store.tree.content.is_inline(remote.size as usize) => None,
                _ => self.local_blob(&remote.etag).await.map(Staged::Bytes),
            };
            match staged {
                Some(staged) => _ = self.store.staged.lock().insert(remote.etag, staged),
                None => small.push(part(&remote, 0, remote.size)),
            }
        }
        let contents = self.fetch(&small).await?;
        small
            .iter()
            .zip(contents)
            .try_for_each(|(part, bytes)| check_hash(&part.source, &self.store.stage(bytes)))
    }

    /// Returns a blob if this site has an intact copy, even one that an interrupted transfer left.
    async fn local_blob(&self, etag: &[u8]) -> Option<Bytes> {
        let (store, etag) = (&self.store.tree.content, Etag::from_bytes(etag).ok()?);
        store.objects.head(&blob_key(&etag)).await.ok()?;
        store.read_blob(&etag).await.ok()
    }

    async fn fetch(&self, parts: &[Part]) -> Result<Vec<Bytes>> {
        let mut all = Vec::new();
        while all.len() < parts.len() {
            let (mut asked, mut bytes) = (Vec::new(), 0);
            for part in &parts[all.len()..] {
                bytes += part.length;
                if bytes > FETCH_BYTES_MAX {
                    break;
                }
                asked.push(part.clone());
            }
            let lengths: Vec<u64> = asked.iter().map(|part| part.length).collect();
            let received = self
                .ask(Question::Fetch(Fetch { parts: asked }))
                .await?
                .parts;
            if !received.iter().map(|it| it.len() as u64).eq(lengths) {
                return Err(refused("a content with the wrong size"));
            }
            all.extend(received);
        }
        Ok(all)
    }

    async fn large(&self, source: &Source, present: Option<InodeRecord>) -> Result<Stored> {
        let layout = self
            .ask(Question::Layout(source.clone()))
            .await?
            .layout
            .unwrap_or_default();
        let patched = match present {
            Some(present) => self.patch(source, &layout, &present).await?,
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
        let own = store.layout(present).await?.groups;
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for (group, offset) in (0..source.size)
            .step_by(Layout::GROUP_BYTES as usize)
            .enumerate()
        {
            let (hash, end) = (
                32 * group..32 * (group + 1),
                source.size.min(offset + Layout::GROUP_BYTES),
            );
            if end > present.size
                || own
                    .get(hash.clone())
                    .is_none_or(|own| Some(own) != layout.groups.get(hash))
            {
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
            change.write(bytes);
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
        let body = pieces.buffered(CHUNKS_IN_FLIGHT).boxed();
        self.store
            .tree
            .content
            .store_stream(body, Durability::Relaxed)
            .await
    }

    async fn chunk(self, etag: Bytes, part: Part) -> Result<Bytes> {
        match self
            .local_blob(&etag)
            .await
            .filter(|it| it.len() as u64 == part.length)
        {
            Some(bytes) => Ok(bytes),
            None => Ok(self.fetch(&[part]).await?.pop().unwrap_or_default()),
        }
    }
}
