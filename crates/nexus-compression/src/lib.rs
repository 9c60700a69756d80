//! The format of compressed blobs. This crate is internal to Nexus.
//!
//! A stored blob is either its content, or four magic bytes, the content's length as a little-endian
//! 32-bit number, and one LZ4 block. A content may itself look like that, so the hash in the blob's
//! name decides which of the two it is.
//!
//! This is a crate of its own so that the compressor is optimised in debug builds too.
#![deny(missing_docs)]

use bytes::Bytes;
use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

#[cfg(test)]
mod tests;

const MAGIC: &[u8] = b"\xffNZ1";
const HEADER_BYTES: usize = MAGIC.len() + size_of::<u32>();
/// The largest content that is compressed. It bounds what a damaged length can allocate.
const CONTENT_BYTES_MAX: usize = 4 << 20;
/// Compression must save at least one disk block, and one in this many bytes.
const SAVED_BYTES_MIN: usize = 4 << 10;
const SAVED_SHARE_MIN: usize = 8;
/// The number and size of the samples by which a large content is judged.
const SAMPLES: usize = 4;
const SAMPLE_BYTES: usize = 4 << 10;

/// Returns whether [`compress`] is worth trying. This takes microseconds for a content of any size.
#[must_use]
pub fn may_pay(content: &[u8]) -> bool {
    let shrinks = |part: &[u8]| {
        let sample = &part[..part.len().min(SAMPLE_BYTES)];
        let mut output = [0; get_maximum_output_size(SAMPLE_BYTES)];
        compress_into(sample, &mut output).is_ok_and(|length| length < sample.len())
    };
    let stride = content.len().div_ceil(SAMPLES).max(SAMPLE_BYTES);
    (SAVED_BYTES_MIN..=CONTENT_BYTES_MAX).contains(&content.len())
        && content.chunks(stride).any(shrinks)
}

/// Returns the compressed form of a content, or `None` if that would save too little.
#[must_use]
pub fn compress(content: &[u8]) -> Option<Bytes> {
    if content.len() > CONTENT_BYTES_MAX {
        return None;
    }
    let mut stored = vec![0; HEADER_BYTES + get_maximum_output_size(content.len())];
    let (header, block) = stored.split_at_mut(HEADER_BYTES);
    header.copy_from_slice(&[MAGIC, &(content.len() as u32).to_le_bytes()].concat());
    let length = HEADER_BYTES + compress_into(content, block).ok()?;
    let saved = content.len().checked_sub(length)?;
    (saved >= SAVED_BYTES_MIN.max(content.len() / SAVED_SHARE_MIN))
        .then(|| Bytes::copy_from_slice(&stored[..length]))
}

/// Returns the content of a stored blob, or `None` if the blob is damaged. `matches` says whether
/// some bytes have the blob's hash.
pub fn content_of(stored: Bytes, matches: impl Fn(&[u8]) -> bool) -> Option<Bytes> {
    let mut readings = decompress(&stored).into_iter().chain([stored]);
    readings.find(|content| matches(content))
}

/// Returns what a blob holds if it is compressed. The caller must verify the result's hash.
#[must_use]
pub fn decompress(stored: &[u8]) -> Option<Bytes> {
    let (length, block) = stored.strip_prefix(MAGIC)?.split_first_chunk()?;
    let length =
        Some(u32::from_le_bytes(*length) as usize).filter(|it| *it <= CONTENT_BYTES_MAX)?;
    let mut content = vec![0; length];
    (decompress_into(block, &mut content).ok()? == length).then(|| content.into())
}
