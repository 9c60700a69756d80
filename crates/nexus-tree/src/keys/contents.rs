//! The keys of the rows that describe stored contents: reference counts, manifests and deltas.

use bytes::Bytes;
use nexus_kernel::KeyRange;

use super::Key;
use crate::etag::Etag;
use crate::records::place;

pub const MANIFEST_TAG: u8 = b'f';
pub const DELTA_COUNT_TAG: u8 = b'F';

/// Returns the key of a blob's reference count.
pub fn references(etag: &Etag) -> Bytes {
    etag_key(b'c', etag, 0).done()
}

/// Returns the key of a manifest's reference count. It is separate from the blob's count, because a
/// content with one chunk has the same etag as that chunk.
pub fn manifest_references(etag: &Etag) -> Bytes {
    etag_key(MANIFEST_TAG, etag, 0).done()
}

pub fn all_manifest_references() -> KeyRange {
    KeyRange::prefix(&b"f"[..])
}

/// Extracts the etag from the key of a reference count.
pub fn parse_references(key: &[u8]) -> nexus_kernel::Result<Etag> {
    Etag::from_bytes(key.get(1..).unwrap_or_default())
}

pub fn all_references() -> KeyRange {
    KeyRange::prefix(&b"c"[..])
}

pub fn manifest_page(etag: &Etag, offset: u64) -> Bytes {
    etag_key(b'n', etag, 8).number(offset).done()
}

/// Returns the range of all pages of a manifest.
pub fn manifest(etag: &Etag) -> KeyRange {
    KeyRange::prefix(etag_key(b'n', etag, 0).done())
}

pub fn delta(id: &Etag) -> Bytes {
    etag_key(b'D', id, 0).done()
}

/// Returns the key of a delta's reference count.
pub fn delta_references(id: &Etag) -> Bytes {
    etag_key(DELTA_COUNT_TAG, id, 0).done()
}

pub fn all_delta_references() -> KeyRange {
    KeyRange::prefix(&b"F"[..])
}

/// Returns the key of the reference count of a blob, a manifest or a delta, depending on `place`.
pub fn content_references(etag: &Etag, place: u32) -> Bytes {
    match place {
        place::CHUNKS => manifest_references(etag),
        place::DELTA => delta_references(etag),
        _ => references(etag),
    }
}

fn etag_key(tag: u8, etag: &Etag, more: usize) -> Key {
    Key::tag(tag, 33 + more).bytes(&etag.to_bytes())
}
