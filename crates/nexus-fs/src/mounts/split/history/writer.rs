//! Writes rows to the new zone in batches, and copies the contents that they refer to.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use nexus_kernel::{Durability, Op, Result};
use nexus_macros::compile_once;

use crate::cleanup::manifests::{PAGE, chunks};
use crate::content::Pinned;
use crate::etag::Etag;
use crate::keys;
use crate::shared::Shared;
use crate::tree::format_with_subzones;
use crate::types::At;

/// A commit ends after this many operations or bytes.
const OPS_MAX: usize = 2_000;
const BYTES_MAX: usize = 1 << 20;
const BLOBS_AT_ONCE: usize = 8;

pub(super) struct Writer {
    old: Arc<Shared>,
    new: Arc<Shared>,
    ops: Vec<Op>,
    bytes: usize,
    /// The blobs that must be copied before the next commit.
    blobs: Vec<Etag>,
    /// The row keys of the reference counts of all copied contents.
    contents: HashSet<Bytes>,
    _pinned: Pinned,
}

#[compile_once]
impl Writer {
    pub(super) async fn new(old: Arc<Shared>, new: Arc<Shared>) -> Self {
        Self {
            _pinned: new.content.pins.pin_all().await,
            ops: vec![format_with_subzones(new.content.algorithm())],
            bytes: 0,
            blobs: Vec::new(),
            contents: HashSet::new(),
            old,
            new,
        }
    }

    pub(super) async fn push(&mut self, op: Op) -> Result<()> {
        self.push_together(vec![op]).await
    }

    pub(super) async fn push_together(&mut self, ops: Vec<Op>) -> Result<()> {
        for op in ops {
            if let Op::Put(_, value) | Op::PutStamped(_, value) = &op {
                self.bytes += value.len();
            }
            self.ops.push(op);
        }
        if self.ops.len() >= OPS_MAX || self.bytes >= BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    /// Raises the reference count of a content. The first time, it is copied as it is stored, so versions
    /// keep sharing their chunks and deltas.
    pub(super) async fn retain(&mut self, count: Option<Bytes>) -> Result<()> {
        let (old, mut pending) = (Arc::clone(&self.old), Vec::from_iter(count));
        while let Some(count) = pending.pop() {
            let etag = keys::parse_references(&count)?;
            match count[0] {
                _ if self.contents.contains(&count) => {}
                keys::DELTA_COUNT_TAG => {
                    let delta = old.content.read_delta(&etag).await?;
                    pending.extend(delta.references());
                    self.push(Op::Put(keys::delta(&etag), delta.row.clone()))
                        .await?;
                }
                keys::MANIFEST_TAG => {
                    let view = old.view(At::Latest).await?;
                    for (_, chunk) in chunks(&view, &etag).await? {
                        pending.push(keys::references(&chunk));
                    }
                    for page in view.scanner(keys::manifest(&etag), PAGE).all().await? {
                        self.push(Op::Put(page.key, page.value.bytes)).await?;
                    }
                }
                _ => self.blobs.push(etag),
            }
            self.contents.insert(count.clone());
            self.push(Op::Add(count, 1)).await?;
        }
        Ok(())
    }

    async fn copy_blob(&self, etag: Etag) -> Result<()> {
        let bytes = self.old.content.read_blob(&etag).await?;
        self.new
            .content
            .put_blob(&etag, bytes, Durability::Relaxed)
            .await
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        for blobs in std::mem::take(&mut self.blobs).chunks(BLOBS_AT_ONCE) {
            let copies = Vec::from_iter(blobs.iter().map(|etag| self.copy_blob(*etag)));
            try_join_all(copies).await?;
        }
        self.bytes = 0;
        self.new
            .commit_moved_rows(std::mem::take(&mut self.ops))
            .await
    }
}
