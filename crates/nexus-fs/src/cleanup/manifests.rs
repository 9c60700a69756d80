//! Reads the chunk lists of large contents and the reference counts, a page of rows at a time.

use std::collections::HashMap;

use bytes::Bytes;
use nexus_kernel::{Entry, KeyRange, Op, Result, Value};

use crate::etag::Etag;
use crate::keys;
use crate::records::{self, ManifestPage};
use crate::view::{View, next_key};

/// The number of rows or blobs read at a time.
pub(crate) const PAGE: usize = 500;

type Rows = (Vec<Entry>, Bytes);

/// Returns one page of a range and the key at which the next page starts, or `None` at the end.
pub(crate) async fn page(view: &View<'_>, range: &KeyRange) -> Result<Option<Rows>> {
    let page = view.scan(range.clone(), PAGE).await?;
    let Some(last) = page.entries.last() else {
        return Ok(None);
    };
    let next = next_key(&last.key);
    Ok(Some((page.entries, next)))
}

/// Returns the operations that remove a manifest and release its references to chunks.
pub(crate) async fn manifest_release(view: &View<'_>, etag: &Etag) -> Result<Vec<Op>> {
    let mut counts: HashMap<Bytes, i64> = HashMap::new();
    for (_, chunk) in chunks(view, etag).await? {
        *counts.entry(keys::references(&chunk)).or_default() -= 1;
    }
    let mut ops: Vec<Op> = counts
        .into_iter()
        .map(|(key, delta)| Op::Add(key, delta))
        .collect();
    ops.push(Op::DeleteRange(keys::manifest(etag)));
    Ok(ops)
}

/// Returns the sizes and etags of a content's chunks.
pub(crate) async fn chunks(view: &View<'_>, etag: &Etag) -> Result<Vec<(u32, Etag)>> {
    let mut range = keys::manifest(etag);
    let mut chunks = Vec::new();
    while let Some((entries, next)) = page(view, &range).await? {
        for entry in entries {
            let manifest: ManifestPage = records::decode(entry.value.bytes)?;
            for chunk in manifest.chunks {
                chunks.push((chunk.size, Etag::from_bytes(&chunk.etag)?));
            }
        }
        range.start = next;
    }
    Ok(chunks)
}

/// Returns whether a reference count is zero.
pub(crate) fn is_zero(count: &Value) -> bool {
    count.bytes.iter().all(|byte| *byte == 0)
}

/// Returns the value of a reference count.
pub(crate) fn number(count: &Value) -> i64 {
    count
        .bytes
        .first_chunk()
        .map_or(0, |bytes| i64::from_be_bytes(*bytes))
}
