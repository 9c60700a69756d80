//! Uploads the draft of an open file in one pass, starting while the file is still growing.
//!
//! When a file grows at its end, complete chunks are spilled to the store and only the tail stays
//! in memory. Later versions reuse those chunks, so appending to a large open file costs only what
//! is appended. A change earlier in the file, or a version by another writer, invalidates the
//! upload. A draft that is entirely in memory needs no upload: it is stored as a change to the
//! file's content. Otherwise the content must be assembled again, which costs as much as reading
//! all of it but its holes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::{Durability, Result};

use super::{in_background, read_parts};
use crate::cache::CachedInode;
use crate::content::{Change, Chunk, ChunkReader, Stored};
use crate::files::handles::draft::{Draft, Part};
use crate::files::handles::file_state::{OpenFile, Progress};
use crate::records::InodeRecord;
use crate::shared::Shared;

/// A draft whose next part is to be uploaded.
struct Step {
    inode: Arc<CachedInode>,
    draft: Arc<Draft>,
}

/// Returns the most memory that a file growing at its end uses, besides data being uploaded.
pub(super) fn memory_max(zone: &Shared) -> usize {
    2 * memory_kept(zone)
}

/// Returns the size above which a draft is spilled.
fn memory_kept(zone: &Shared) -> usize {
    let sizes = &zone.config.chunks;
    sizes.window() + slack(zone)
}

/// Returns how much of the file's end stays in memory, to allow for writes that arrive out of
/// order.
fn slack(zone: &Shared) -> usize {
    zone.config.chunks.bytes_max
}

/// Stores the content that results from applying a draft to `inode`, resuming from what has already
/// been uploaded. The content is stored with relaxed durability.
pub(super) async fn store(
    zone: &Arc<Shared>,
    inode: &Arc<CachedInode>,
    draft: &Draft,
    progress: &mut Option<Progress>,
) -> Result<Stored> {
    let (store, record, reader) = (&zone.content, &inode.record, &ChunkReader::default());
    let size = draft.size(record.size);
    // An upload in progress stores a large addition as chunks, without a delta in between.
    let uploads = progress.is_some() && draft.memory() > store.sizes.whole_bytes_max;
    if !uploads
        && let Some(change) = as_change(draft, record.size)
        && let Some(stored) = store
            .store_change(record, change, Durability::Relaxed)
            .await?
    {
        // The old base keeps the uploaded chunks referenced, but a new one may not.
        if progress.is_some() && !store.keeps_base(record, &stored).await? {
            *progress = None;
        }
        return Ok(stored);
    }
    if size <= store.sizes.whole_bytes_max as u64 {
        *progress = None;
        let parts = draft.parts(0..size, record.size);
        let bytes = read_parts(zone, record, reader, parts).await?;
        return store.store(bytes, Durability::Relaxed).await;
    }
    let Progress { upload, .. } =
        progress.get_or_insert_with(|| Progress::new(&zone.content, record));
    let window = store.sizes.window() as u64;
    while size - upload.size() > window {
        let hole = leading_hole(zone, record, reader, draft, upload.size()..size).await?;
        if hole > 0 {
            upload.push_hole(store, hole).await?;
            continue;
        }
        let range = upload.size()..upload.size() + window;
        let parts = draft.parts(range, record.size);
        let bytes = read_parts(zone, record, reader, parts).await?;
        upload.push(store, bytes).await?;
    }
    let rest = draft.parts(upload.size()..size, record.size);
    upload
        .finish(
            store,
            read_parts(zone, record, reader, rest).await?,
            Durability::Relaxed,
        )
        .await
}

/// Returns the length of the whole chunks of zeros with which a range of the content begins. They
/// end before the range does, because an upload keeps its last chunk open.
async fn leading_hole(
    zone: &Arc<Shared>,
    record: &InodeRecord,
    reader: &ChunkReader,
    draft: &Draft,
    range: Range<u64>,
) -> Result<u64> {
    let (mut at, step) = (range.start, zone.content.sizes.bytes_max as u64);
    while at + step < range.end {
        for part in draft.parts(at..at + step, record.size) {
            let is_hole = match part {
                Part::Zeros(_) => true,
                Part::Stored(stored) => zone.content.is_hole(record, reader, stored).await?,
                Part::Written(_) | Part::Spilled(_) => false,
            };
            if !is_hole {
                return Ok(at - range.start);
            }
        }
        at += step;
    }
    Ok(at - range.start)
}

/// Describes a draft over a content of `stored` bytes, unless a part of it has been spilled.
fn as_change(draft: &Draft, stored: u64) -> Option<Change> {
    let mut change = Change::default();
    for part in draft.parts(0..draft.size(stored), stored) {
        match part {
            Part::Stored(range) => change.keep(range.end - range.start),
            Part::Written(bytes) => change.write(bytes),
            Part::Zeros(length) => change.zeros(length),
            Part::Spilled(_) => return None,
        }
    }
    Some(change)
}

impl OpenFile {
    /// Starts spilling in the background if the draft has become large. A failure is reported by
    /// the later write that finds the buffer full.
    pub(super) fn spill_soon(self: &Arc<Self>, zone: &Arc<Shared>) {
        if self.memory() <= memory_kept(zone) || self.spilling.swap(true, Ordering::AcqRel) {
            return;
        }
        let (file, zone) = (Arc::clone(self), Arc::clone(zone));
        tokio::spawn(async move {
            if let Err(error) = file.spill_down_to(&zone, 0).await {
                tracing::debug!(
                    ?error,
                    ino = file.ino,
                    "failed to spill buffered writes to the store; they stay in memory"
                );
            }
            file.spilling.store(false, Ordering::Release);
        });
    }

    /// Moves complete chunks from the beginning of a large draft into the store, until it takes no
    /// more memory than `allowed`.
    pub(super) async fn spill(self: &Arc<Self>, zone: &Arc<Shared>, allowed: usize) -> Result<()> {
        let (file, zone) = (Arc::clone(self), Arc::clone(zone));
        in_background(async move { file.spill_down_to(&zone, allowed).await }).await
    }

    async fn spill_down_to(&self, zone: &Arc<Shared>, allowed: usize) -> Result<()> {
        let reader = ChunkReader::default();
        loop {
            // The lock is released after each window. A writer that waits for room then continues
            // while the following windows are stored, so that neither side runs out of work.
            let mut progress = self.progress.lock().await;
            if self.memory() <= allowed {
                return Ok(());
            }
            let Some(step) = self.next_step(zone, &mut progress).await? else {
                return Ok(());
            };
            let Progress { upload, .. } =
                progress.as_mut().expect("next_step has set the progress");
            let start = upload.size();
            let (record, draft) = (&step.inode.record, step.draft);
            let rest = start..draft.size(record.size) - slack(zone) as u64;
            let hole = leading_hole(zone, record, &reader, &draft, rest).await?;
            let window = start..start + zone.config.chunks.window() as u64;
            let window = draft.parts(window, record.size);
            // A write copies the draft while it is shared.
            drop(draft);
            let chunks = if hole > 0 {
                upload.push_hole(&zone.content, hole).await?;
                Vec::new()
            } else {
                let bytes = read_parts(zone, record, &reader, window).await?;
                upload.push(&zone.content, bytes).await?
            };
            if !self.spilled(zone, &progress, start, &chunks).await? {
                return Ok(());
            }
        }
    }

    /// Returns the next part to upload, or `None` if the draft is small or is not growing at its
    /// end.
    async fn next_step(
        &self,
        zone: &Arc<Shared>,
        progress: &mut Option<Progress>,
    ) -> Result<Option<Step>> {
        let mut state = self.state.lock().await;
        let inode = state.refresh(zone, self.ino).await?;
        let (record, stored) = (&inode.record, inode.record.size);
        let Some(draft) = state.draft.clone() else {
            return Ok(None);
        };
        if draft.memory() <= memory_kept(zone) {
            return Ok(None);
        }
        match progress {
            Some(progress) if progress.serves(record, state.intact) => {}
            // Spilling this draft was tried once and invalidated: the file is not written in order.
            Some(progress) if !state.pins.is_empty() => return Ok(None),
            _ => *progress = Some(Progress::new(&zone.content, record)),
        }
        let from = progress
            .as_ref()
            .map_or(0, |progress| progress.upload.size());
        let end = from + zone.config.chunks.window() as u64;
        if end + slack(zone) as u64 > draft.size(stored) {
            return Ok(None);
        }
        state.intact = u64::MAX;
        Ok(Some(Step { inode, draft }))
    }

    /// Frees the data from `start` onwards that is now stored as `chunks`, unless it has changed.
    async fn spilled(
        &self,
        zone: &Arc<Shared>,
        progress: &Option<Progress>,
        mut start: u64,
        chunks: &[Chunk],
    ) -> Result<bool> {
        let mut state = self.state.lock().await;
        let record = &state.refresh(zone, self.ino).await?.record;
        let Some(progress) = progress else {
            return Ok(false);
        };
        state.pins.extend(progress.upload.pinned_last().cloned());
        if !progress.serves(record, state.intact) {
            return Ok(false);
        }
        if let Some(draft) = &mut state.draft {
            let draft = Arc::make_mut(draft);
            for chunk in chunks {
                let length = chunk.bytes.len() as u64;
                draft.spill(start, chunk.etag, length, record.size);
                start += length;
            }
        }
        let memory = state.draft.as_ref().map_or(0, |draft| draft.memory());
        zone.handles.count_if_open(self, memory);
        Ok(true)
    }
}
