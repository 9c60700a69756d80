//! Decides whether a blob is stored compressed. Every zone can read both forms.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use nexus_kernel::{Durability, Result, Txn};
use tokio::sync::OnceCell;

use super::ContentStore;
use crate::compute::compute;
use crate::tree::format_with_compression;

/// Compressing this much takes about as long as passing it to another thread.
const IN_PLACE_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Compression {
    is_on: AtomicBool,
    /// Set once the zone is known to have a format that allows compressed blobs.
    format: OnceCell<()>,
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// From now on, compresses the new blobs for which that pays.
    pub fn compress(&self) {
        self.compression.is_on.store(true, Ordering::Relaxed);
    }

    pub(super) async fn form_to_store(&self, content: Bytes) -> Result<Bytes> {
        if !self.compression.is_on.load(Ordering::Relaxed) || !nexus_compression::may_pay(&content)
        {
            return Ok(content);
        }
        let input = content.clone();
        let compress = move || nexus_compression::compress(&input);
        let compressed = match content.len() <= IN_PLACE_BYTES_MAX {
            true => compress(),
            false => compute(compress).await?,
        };
        let Some(compressed) = compressed else {
            return Ok(content);
        };
        let raised = self
            .compression
            .format
            .get_or_try_init(|| self.raise_format());
        Box::pin(raised).await?;
        Ok(compressed)
    }

    /// The format must be durable before the blob exists, and not only with the commit that refers
    /// to it. An older version would otherwise reuse a leftover blob that it cannot read.
    async fn raise_format(&self) -> Result<()> {
        let txn = Txn {
            ops: vec![format_with_compression(self.algorithm)],
            durability: Durability::Sync,
            ..Txn::default()
        };
        self.metastore.commit(txn).await.map(drop)
    }
}
