//! Automatic garbage collection, which examines only the zone's candidates.

use std::collections::HashMap;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::GcReport;
use nexus_kernel::{KeyRange, Kind, Result, Value};
use nexus_service_api::helpers::none_if;

use super::{Housekeeping, count};
use crate::checkpoint::Checkpoint;
use crate::cleanup::deltas::{self, Readers};
use crate::cleanup::maintenance::{GcProgress, REQUESTS_AT_ONCE};
use crate::cleanup::manifests::{PAGE, is_zero};
use crate::content::blob_key;
use crate::etag::Etag;
use crate::keys;
use crate::view::next_key;

/// The contents among a page of candidates that can be removed now.
#[derive(Default)]
struct Garbage {
    /// The mark of the candidates before they were examined.
    mark: u64,
    deltas: Vec<Bytes>,
    manifests: Vec<(Bytes, Value)>,
    /// The blobs, with their stored sizes.
    blobs: HashMap<Etag, u64>,
}

impl Garbage {
    fn is_empty(&self) -> bool {
        self.deltas.is_empty() && self.manifests.is_empty() && self.blobs.is_empty()
    }
}

/// Returns the ranges of candidates as a stack. Deltas release manifests, and both release blobs.
fn all_candidates() -> Vec<KeyRange> {
    vec![
        keys::all_references(),
        keys::all_manifest_references(),
        keys::all_delta_references(),
    ]
}

#[nexus_macros::compile_once]
impl Housekeeping {
    /// Returns whether [`collect`](Self::collect) would remove anything. It commits nothing, and
    /// loses no progress if it is cancelled.
    pub async fn has_garbage(&self) -> Result<bool> {
        let mut ranges = all_candidates();
        while let Some(page) = self.next_candidates(&mut ranges).await? {
            if !self.examine(page).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the contents that nothing needs, and calls `checkpoint` after each page of them.
    pub async fn collect(&self, checkpoint: &dyn Checkpoint<GcProgress>) -> Result<GcReport> {
        let (mut ranges, mut so_far) = (all_candidates(), GcProgress::default());
        let blobs = keys::all_references();
        while let Some(page) = self.next_candidates(&mut ranges).await? {
            so_far.checked_blobs += page.iter().filter(|key| blobs.contains(key)).count() as u64;
            let garbage = self.examine(page).await?;
            self.remove(garbage, &mut so_far.report).await?;
            checkpoint.reached(&so_far).await?;
        }
        Ok(so_far.report)
    }

    /// Returns the next page of the known candidates, and after them, of those that a sweep finds.
    async fn next_candidates(&self, ranges: &mut Vec<KeyRange>) -> Result<Option<Vec<Bytes>>> {
        while let Some(range) = ranges.last_mut() {
            let page = self.zone.content.candidates.first(range, PAGE);
            if let Some(last) = page.last() {
                range.start = next_key(last);
                return Ok(Some(page));
            }
            ranges.pop();
        }
        self.sweep_page().await
    }

    /// Dismisses the candidates that are referenced or gone, and keeps for a later round those that
    /// something needs for now. Returns the rest.
    async fn examine(&self, page: Vec<Bytes>) -> Result<Garbage> {
        let (zone, content, mut garbage) = (&self.zone, &self.zone.content, Garbage::default());
        if page.is_empty() {
            return Ok(garbage);
        }
        let _turn = zone.turn().await;
        garbage.mark = content.candidates.mark();
        let (counts, mut blobs) = (zone.counts(&page).await?, Vec::new());
        for (key, count) in page.into_iter().zip(counts) {
            let etag = keys::parse_references(&key)?;
            match (key[0], count) {
                (_, Some(count)) if !is_zero(&count) => {
                    content.candidates.dismiss(&key, garbage.mark);
                }
                (keys::DELTA_COUNT_TAG | keys::MANIFEST_TAG, None) => {
                    content.candidates.dismiss(&key, garbage.mark);
                }
                (_, count) if self.is_needed(&etag, count.as_ref()) => {}
                (keys::DELTA_COUNT_TAG, _) => garbage.deltas.push(key),
                (keys::MANIFEST_TAG, Some(count)) => garbage.manifests.push((key, count)),
                _ if zone.is_in_backup(&etag, true).await? => {}
                (_, count) => blobs.push((key, etag, count.is_some())),
            }
        }
        let heads = stream::iter(blobs).map(|(key, etag, is_counted)| async move {
            let blob = none_if(Kind::NotFound, content.objects.head(&blob_key(&etag)).await);
            blob.map(|blob| {
                (
                    key,
                    etag,
                    blob.map(|it| it.size).or(is_counted.then_some(0)),
                )
            })
        });
        let mut heads = heads.buffer_unordered(REQUESTS_AT_ONCE);
        while let Some((key, etag, size)) = heads.try_next().await? {
            match size {
                Some(size) => _ = garbage.blobs.insert(etag, size),
                None => content.candidates.dismiss(&key, garbage.mark),
            }
        }
        Ok(garbage)
    }

    /// Returns whether a writer, a reader or an export needs a content that has no references.
    fn is_needed(&self, etag: &Etag, count: Option<&Value>) -> bool {
        let content = &self.zone.content;
        content.pins.is_taken(etag)
            || content.pins.is_read(etag)
            || content.awaits_next_change(etag)
            || count
                .zip(self.state.exports.oldest())
                .is_some_and(|(count, exported)| count.revision > exported)
    }

    async fn remove(&self, garbage: Garbage, report: &mut GcReport) -> Result<()> {
        let (zone, candidates) = (&self.zone, &self.zone.content.candidates);
        if !garbage.deltas.is_empty() {
            let _turn = zone.turn().await;
            // They stay candidates until a later round finds them gone.
            deltas::release(zone, garbage.deltas, Readers::Spared).await?;
        }
        for (key, count) in garbage.manifests {
            let _turn = zone.turn().await;
            zone.release_manifest(&key, &count).await?;
            candidates.dismiss(&key, garbage.mark);
        }
        if garbage.blobs.is_empty() {
            return Ok(());
        }
        let _turn = zone.turn().await;
        let blobs = Vec::from_iter(garbage.blobs.keys().copied());
        let deleted = zone.delete_blobs(blobs, false).await?;
        for etag in garbage.blobs.keys() {
            candidates.dismiss(&keys::references(etag), garbage.mark);
        }
        let bytes = deleted.iter().map(|etag| garbage.blobs[etag]).sum();
        let counts = &self.state.keeper.counts;
        count(&counts.collected_blobs, deleted.len() as u64);
        count(&counts.collected_bytes, bytes);
        report.blobs += deleted.len() as u64;
        report.bytes += bytes;
        Ok(())
    }
}
