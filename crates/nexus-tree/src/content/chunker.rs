//! Splits a content into content-defined chunks and hashes them.

use bytes::Bytes;
use fastcdc::v2020::FastCDC;

use crate::etag::{Etag, HashAlgorithm};
use crate::records::ChunkRecord;

/// The sizes that control chunking. Values other than the default are for tests. The stored format
/// does not depend on them, but contents chunked with different sizes share no chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSizes {
    /// The size of the largest content that is stored as a single blob.
    pub whole_bytes_max: usize,
    /// The minimum size of every chunk except the last.
    pub bytes_min: usize,
    /// The average chunk size for random data.
    pub bytes_average: usize,
    /// The maximum chunk size.
    pub bytes_max: usize,
}

impl ChunkSizes {
    /// The default sizes.
    pub const DEFAULT: Self = Self {
        whole_bytes_max: super::WHOLE_BYTES_MAX,
        bytes_min: 256 << 10,
        bytes_average: 1 << 20,
        bytes_max: 4 << 20,
    };

    /// Returns the number of bytes to buffer before chunking, which is enough for most of the
    /// buffer to form complete chunks.
    pub fn window(&self) -> usize {
        2 * self.bytes_max
    }
}

impl Default for ChunkSizes {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[derive(Clone)]
pub struct Chunk {
    pub etag: Etag,
    pub bytes: Bytes,
}

impl Chunk {
    pub(super) fn record(&self) -> ChunkRecord {
        ChunkRecord {
            etag: Bytes::copy_from_slice(&self.etag.to_bytes()),
            size: u32::try_from(self.bytes.len()).expect("a chunk has a few MiB"),
        }
    }
}

/// Splits chunks off the start of `window`, and shows each to `each` before it looks for the next.
/// Returns only the chunks whose boundaries later bytes cannot change, or all chunks if `end` is true.
pub(crate) fn cut(
    sizes: ChunkSizes,
    algorithm: HashAlgorithm,
    window: Bytes,
    end: bool,
    mut each: impl FnMut(&Chunk),
) -> Vec<Chunk> {
    let cutter = FastCDC::new(
        &window,
        sizes.bytes_min,
        sizes.bytes_average,
        sizes.bytes_max,
    );
    let ranges = cutter.map(|found| found.offset..found.offset + found.length);
    // The last boundary may only be the end of the buffer.
    let ranges = ranges.filter(|range| end || range.end < window.len());
    let chunks = ranges.map(|range| {
        let bytes = window.slice(range);
        let etag = Etag::of(algorithm, &bytes);
        let chunk = Chunk { etag, bytes };
        each(&chunk);
        chunk
    });
    chunks.collect()
}
