//! Consolidates long chains of deltas in the background, so that no change waits for that.
//!
//! The task stores a committed version as chunks, under a manifest that nothing refers to yet.
//! Meanwhile the file goes on changing, and its changed ranges are noted. The first change after the
//! task has finished is stored as one delta with those ranges, on top of the new manifest. If no such
//! change comes, or the node restarts first, garbage collection removes the manifest.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Durability, Freshness, Guard, Op, Outcome, Result, Txn};
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, Notify};
use tokio::time::Instant;

use super::extents::union;
use super::layers::Layers;
use super::upload::manifest_rows;
use super::{ChunkReader, ContentStore, Pinned};
use crate::etag::Etag;
use crate::keys;
use crate::records::InodeRecord;

/// The number of files whose consolidation is waiting, running or finished. Further files are
/// consolidated by their changes.
const FILES_MAX: usize = 64;
/// A result that no change has used for this long gives up its place to another file.
const KEPT_FOR: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct Consolidations {
    /// Oldest first.
    files: Mutex<VecDeque<Consolidation>>,
    requested: Notify,
    /// Held while a version is being stored.
    running: tokio::sync::Mutex<()>,
}

struct Consolidation {
    /// The version that is consolidated, and its etag.
    version: InodeRecord,
    etag: Etag,
    /// The ids of the file's newest delta, and of the one before it in case the newest is never
    /// committed.
    heads: [Etag; 2],
    /// The ranges that were written since `version`.
    changed: Vec<Range<u64>>,
    finished: Option<Instant>,
}

/// A manifest on which the next delta of a file can be stored.
pub(super) struct NewBase {
    pub etag: Etag,
    pub size: u64,
    /// The ranges in which the file may differ from the manifest.
    pub changed: Vec<Range<u64>>,
    pub pinned: Pinned,
}

impl Consolidations {
    /// Returns whether the file with these layers has a place, or can get one.
    pub(super) fn has_room_for(&self, layers: &Layers) -> bool {
        let mut files = self.files.lock();
        let has_place = |head: &Etag| files.iter().any(|it| it.heads.contains(head));
        let is_stale =
            |it: &mut Consolidation| it.finished.is_some_and(|at| at.elapsed() > KEPT_FOR);
        files.len() < FILES_MAX
            || layers
                .deltas
                .first()
                .is_some_and(|head| has_place(&head.id))
            || files.pop_front_if(is_stale).is_some()
    }

    /// Notes that the change in `layers` was stored as the delta `id`. `due` is the version before
    /// that change, if the file should be consolidated.
    pub(super) fn note(&self, layers: &Layers, id: Etag, due: Option<(&InodeRecord, Etag)>) {
        let Some(before) = layers.deltas.first().map(|delta| delta.id) else {
            return;
        };
        let written = layers.change.iter().map(|extent| extent.range.clone());
        let mut files = self.files.lock();
        if let Some(file) = files.iter_mut().find(|it| it.heads.contains(&before)) {
            file.heads = [id, before];
            file.changed = union(file.changed.drain(..).chain(written));
        } else if let Some((version, etag)) = due.filter(|_| files.len() < FILES_MAX) {
            files.push_back(Consolidation {
                version: version.clone(),
                etag,
                heads: [id, before],
                changed: written.collect(),
                finished: None,
            });
            self.requested.notify_one();
        }
    }

    fn take_finished(&self, layers: &Layers) -> Option<Consolidation> {
        let (head, mut files) = (layers.deltas.first()?.id, self.files.lock());
        let index = files
            .iter()
            .position(|it| it.finished.is_some() && it.heads.contains(&head))?;
        files.remove(index)
    }

    fn next_waiting(&self) -> Option<(InodeRecord, Etag)> {
        let files = self.files.lock();
        let next = files.iter().find(|it| it.finished.is_none())?;
        Some((next.version.clone(), next.etag))
    }

    fn finish(&self, etag: &Etag) {
        let mut files = self.files.lock();
        let same = files.iter_mut().filter(|it| it.etag == *etag);
        same.for_each(|file| file.finished = Some(Instant::now()));
    }
}

#[nexus_macros::declare_send]
impl ContentStore {
    /// Consolidates one file at a time, until the future is dropped.
    pub async fn consolidate_in_background(self: Arc<Self>) {
        loop {
            self.consolidations.requested.notified().await;
            while Box::pin(self.consolidate_next()).await {}
        }
    }

    /// Cancels the consolidations that have not begun, and waits for the one that has. No other
    /// begins until the guard is dropped.
    pub async fn pause_consolidations(&self) -> MutexGuard<'_, ()> {
        self.consolidations.files.lock().clear();
        self.consolidations.running.lock().await
    }

    /// Returns whether a manifest was stored recently for the next change of a file.
    pub fn awaits_next_change(&self, manifest: &Etag) -> bool {
        let files = self.consolidations.files.lock();
        let mut same = files.iter().filter(|it| it.etag == *manifest);
        same.any(|it| it.finished.is_none_or(|at| at.elapsed() <= KEPT_FOR))
    }

    async fn consolidate_next(self: &Arc<Self>) -> bool {
        let _running = self.consolidations.running.lock().await;
        let Some((version, etag)) = self.consolidations.next_waiting() else {
            return false;
        };
        if let Err(error) = self.store_manifest(&version, etag).await {
            tracing::warn!(%error, "could not consolidate the changes of a file; its next change tries again");
        }
        self.consolidations.finish(&etag);
        true
    }

    /// Stores a version as chunks, and commits their manifest with a reference count of zero.
    async fn store_manifest(self: &Arc<Self>, version: &InodeRecord, etag: Etag) -> Result<()> {
        let layers = self.layers(version).await?;
        let outline = self
            .outline(&layers, &ChunkReader::default(), &etag)
            .await?;
        let (pages, pinned) = self.chunk_again(&layers, &etag, &outline).await?;
        self.sync().await?;
        let mut txn = Txn {
            ops: vec![Op::Add(keys::manifest_references(&etag), 0)],
            // The version keeps the reused chunks referenced.
            guards: Vec::from_iter(version.content_references()?.map(Guard::Present)),
            durability: Durability::Relaxed,
            ..Txn::default()
        };
        let counts = manifest_rows(&etag, &pages, &mut txn)?;
        txn.ops
            .extend(counts.into_iter().map(|count| Op::Add(count, 1)));
        let _unreferenced = self.candidates.lowered_by(&txn.ops);
        // After a conflict the manifest exists already, or the version is gone.
        let committed = self.metastore.commit(txn).await;
        if committed
            .as_ref()
            .is_err_and(|error| error.outcome() == Outcome::Unknown)
        {
            std::mem::forget(pinned);
        }
        committed.map(drop)
    }

    /// Returns the manifest that the task has stored for the file with these layers, if it is there.
    pub(super) async fn new_base(&self, layers: &Layers) -> Result<Option<NewBase>> {
        let Some(file) = self.consolidations.take_finished(layers) else {
            return Ok(None);
        };
        let mut pinned = Pinned::default();
        self.pins.pin(&mut pinned, &file.etag).await;
        let count = keys::manifest_references(&file.etag);
        let count = self.metastore.get(&count, Freshness::Linearizable).await?;
        Ok(count.map(|_| NewBase {
            etag: file.etag,
            size: file.version.size,
            changed: file.changed,
            pinned,
        }))
    }
}
