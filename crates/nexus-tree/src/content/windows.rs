//! Collects a stream into the windows from which chunks are cut.

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Result};

use super::ChunkSizes;

/// Every window but the last has the [full size](ChunkSizes::window).
pub(super) struct Windows {
    body: ByteStream,
    /// The rest of the last piece of the stream.
    piece: Bytes,
    sizes: ChunkSizes,
}

#[nexus_macros::declare_send]
impl Windows {
    pub(super) fn new(body: ByteStream, sizes: ChunkSizes) -> Self {
        let piece = Bytes::new();
        Self { body, piece, sizes }
    }

    /// Returns the first window. A content that needs no chunks takes no large buffer.
    pub(super) async fn first(&mut self) -> Result<Bytes> {
        let mut start = BytesMut::new();
        let large = self
            .sizes
            .window()
            .min(self.sizes.whole_bytes_max.saturating_add(1));
        while start.len() < large {
            match self.take(large - start.len()).await? {
                Some(bytes) => start.extend_from_slice(&bytes),
                None => return Ok(start.freeze()),
            }
        }
        self.after(start.freeze()).await
    }

    /// Returns the window that begins with `start` and continues with the stream.
    pub(super) async fn after(&mut self, start: Bytes) -> Result<Bytes> {
        let mut window = nexus_buffers::allocate(self.sizes.window());
        window.extend_from_slice(&start);
        drop(start);
        while window.room() > 0
            && let Some(bytes) = self.take(window.room()).await?
        {
            window.extend_from_slice(&bytes);
        }
        Ok(window.freeze())
    }

    async fn take(&mut self, bytes_max: usize) -> Result<Option<Bytes>> {
        if self.piece.is_empty() {
            let Some(piece) = self.body.try_next().await? else {
                return Ok(None);
            };
            self.piece = piece;
        }
        Ok(Some(self.piece.split_to(bytes_max.min(self.piece.len()))))
    }
}
