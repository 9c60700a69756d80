//! Garbage collection on request, and the removal of unreferenced blobs and manifests.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_api::GcReport;
use nexus_archive::BlobName;
use nexus_kernel::{Durability, Error, Freshness, Guard, Kind, Op, Result, Value};
use nexus_macros::compile_once;

use super::{decode_cursor, encode_cursor};
use crate::checkpoint::Checkpoint;
use crate::cleanup::manifests::{PAGE, chunks, is_zero, manifest_release, page};
use crate::cleanup::retention::CollectionMode;
use crate::content::{BLOB_PREFIX, blob_key, parse_blob_key};
use crate::etag::Etag;
use crate::keys;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::At;

/// The number of concurrent requests to the object store.
pub(crate) const REQUESTS_AT_ONCE: usize = 16;

/// The progress of a garbage collection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct GcProgress {
    /// What has been removed so far.
    pub report: GcReport,
    /// The number of blobs examined so far.
    pub checked_blobs: u64,
    /// The last blob examined.
    after: Option<Etag>,
}

impl GcProgress {
    /// Returns the cursor with which [`Session::gc_from`] resumes from here.
    #[must_use]
    pub fn cursor(&self) -> String {
        let it = self.report;
        let numbers = [it.rows, it.versions, it.blobs, it.bytes, self.checked_blobs];
        let after = self.after.map(|etag| etag.to_bytes().to_vec());
        encode_cursor(numbers, &after.unwrap_or_default())
    }

    fn at(cursor: &str, dry_run: bool) -> Result<Self> {
        let ([rows, versions, blobs, bytes, checked_blobs], after) = decode_cursor(cursor)?;
        let after = (!after.is_empty()).then(|| Etag::from_bytes(&after));
        Ok(Self {
            report: GcReport {
                rows,
                versions,
                blobs,
                bytes,
                dry_run,
            },
            checked_blobs,
            after: after.transpose().map_err(|_| super::invalid_cursor())?,
        })
    }
}

#[compile_once]
impl Session {
    /// Removes the history that the retention policies no longer keep, and the stored content that
    /// no current or past file refers to. Such content comes from uploads that were never committed
    /// and from the removed history. It is safe to call while other callers write.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, and any error from the stores.
    pub async fn gc(&self, dry_run: bool) -> Result<GcReport> {
        self.gc_with(dry_run, &()).await
    }

    /// Works like [`gc`](Self::gc), but calls `checkpoint` once after history has been collected
    /// (which happens under a lock) and then after each blob.
    ///
    /// # Errors
    ///
    /// The same as [`gc`](Self::gc), and any error from the checkpoint.
    pub async fn gc_with(
        &self,
        dry_run: bool,
        checkpoint: &dyn Checkpoint<GcProgress>,
    ) -> Result<GcReport> {
        self.gc_from(dry_run, None, checkpoint).await
    }

    /// Works like [`gc_with`](Self::gc_with), but resumes at a [cursor](GcProgress::cursor). The
    /// report includes what was removed before the cursor.
    ///
    /// # Errors
    ///
    /// The same as [`gc_with`](Self::gc_with), and `InvalidArgument` for an invalid cursor.
    pub async fn gc_from(
        &self,
        dry_run: bool,
        cursor: Option<&str>,
        checkpoint: &dyn Checkpoint<GcProgress>,
    ) -> Result<GcReport> {
        self.caller.administer().await?;
        let mut so_far = match cursor {
            Some(cursor) => GcProgress::at(cursor, dry_run)?,
            None => self.collect_rows(dry_run).await?,
        };
        checkpoint.reached(&so_far).await?;
        let objects = &self.zone.content.objects;
        let mut after = so_far.after.as_ref().map(blob_key);
        loop {
            let page = objects.list(BLOB_PREFIX, after.as_ref(), PAGE).await?;
            for blob in &page.objects {
                let Some(etag) = parse_blob_key(&blob.key) else {
                    continue;
                };
                if self.collect(etag, dry_run).await? {
                    so_far.report.blobs += 1;
                    so_far.report.bytes += blob.size;
                }
                so_far.checked_blobs += 1;
                so_far.after = Some(etag);
                checkpoint.reached(&so_far).await?;
            }
            self.caller.check_may_continue()?;
            match page.objects.last().filter(|_| page.more) {
                Some(last) => after = Some(last.key.clone()),
                None => return Ok(so_far.report),
            }
        }
    }

    /// Removes expired history and uploads, and unreferenced deltas and manifests.
    async fn collect_rows(&self, dry_run: bool) -> Result<GcProgress> {
        let mode = match dry_run {
            true => CollectionMode::DryRun,
            false => CollectionMode::Now,
        };
        let now = self.zone.config.clock.now();
        let compacted = self.collect_history(now, mode).await?;
        if !dry_run {
            self.release_unused(drop).await?;
            crate::files::uploads::remove_expired(&self.zone).await?;
        }
        let report = GcReport {
            rows: compacted.report.rows,
            versions: compacted.report.versions,
            blobs: compacted.blobs.count,
            bytes: compacted.blobs.bytes,
            dry_run,
        };
        Ok(GcProgress {
            report,
            ..GcProgress::default()
        })
    }

    /// Removes one blob if it is neither referenced nor pinned.
    pub(crate) async fn collect(&self, etag: Etag, dry_run: bool) -> Result<bool> {
        Ok(!self
            .zone
            .delete_blobs(vec![etag], dry_run)
            .await?
            .is_empty())
    }

    /// Removes unreferenced deltas and manifests, and releases their references to blobs.
    /// `released` is called with each chunk of those manifests.
    pub(crate) async fn release_unused(&self, mut released: impl FnMut(Etag) + Send) -> Result<()> {
        crate::cleanup::deltas::release_all(&self.zone).await?;
        let view = self.zone.view(At::Latest).await?;
        let mut range = keys::all_manifest_references();
        while let Some((entries, next)) = page(&view, &range).await? {
            for entry in entries.iter().filter(|entry| is_zero(&entry.value)) {
                let chunks = self.zone.release_manifest(&entry.key, &entry.value).await?;
                chunks.into_iter().for_each(&mut released);
            }
            range.start = next;
        }
        Ok(())
    }
}

#[compile_once]
impl Shared {
    /// Deletes those of the blobs that nothing needs, and returns them. The deletion runs on its own
    /// task so that it cannot be cancelled: a delete that arrived after its lock was released could
    /// remove a blob that is in use again.
    pub(crate) async fn delete_blobs(
        self: &Arc<Self>,
        blobs: Vec<Etag>,
        dry_run: bool,
    ) -> Result<Vec<Etag>> {
        let (zone, alone) = (
            Arc::clone(self),
            Arc::clone(&self.deleting).lock_owned().await,
        );
        let deletion = tokio::spawn(async move {
            let _alone = alone;
            zone.lock_and_delete(blobs, dry_run).await
        });
        deletion.await.map_err(|why| {
            Error::unavailable("garbage collection was interrupted; run it again").because(why)
        })?
    }

    async fn lock_and_delete(&self, blobs: Vec<Etag>, dry_run: bool) -> Result<Vec<Etag>> {
        let content = &self.content;
        let locks = Vec::from_iter(blobs.iter().map(|etag| content.pins.lock(etag)));
        let rows = Vec::from_iter(blobs.iter().map(keys::references));
        let counts = self.counts(&rows).await?;
        let (mut unused, mut guards, mut ops) = (Vec::new(), Vec::new(), Vec::new());
        for (((etag, key), count), lock) in blobs.into_iter().zip(rows).zip(counts).zip(&locks) {
            if count.as_ref().is_some_and(|count| !is_zero(count)) {
                continue;
            }
            if lock.is_none() || self.is_in_backup(&etag, dry_run).await? {
                if !dry_run {
                    content.candidates.add(key);
                }
                continue;
            }
            if let Some(count) = count {
                guards.push(Guard::RevisionIs(key.clone(), count.revision));
                ops.push(Op::Delete(key));
            }
            unused.push(etag);
        }
        if dry_run {
            return Ok(unused);
        }
        // This commit also makes the relaxed commits durable that lowered the counts, so no crash
        // brings back a reference to a deleted blob.
        if !ops.is_empty()
            && self
                .commit_rows(guards, ops, Durability::Sync)
                .await?
                .is_none()
        {
            unused
                .iter()
                .for_each(|etag| content.candidates.add(keys::references(etag)));
            return Ok(Vec::new());
        }
        let deletes = stream::iter(unused).map(|etag| async move {
            content.forget(&etag);
            let existed = content.objects.delete(&blob_key(&etag)).await;
            existed.map(|existed| existed.then_some(etag)).transpose()
        });
        // Every delete ends before the locks are released, even if one fails.
        let deleted: Vec<_> = deletes.buffer_unordered(REQUESTS_AT_ONCE).collect().await;
        deleted.into_iter().flatten().collect()
    }

    /// Reads reference counts by their row keys.
    pub(crate) async fn counts(&self, keys: &[Bytes]) -> Result<Vec<Option<Value>>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        self.metastore.get_many(keys, Freshness::Linearizable).await
    }

    pub(crate) async fn is_in_backup(&self, blob: &Etag, dry_run: bool) -> Result<bool> {
        match self.retained.get() {
            Some(retained) => {
                retained
                    .is_needed(BlobName::new(&blob.to_bytes())?, dry_run)
                    .await
            }
            None => Ok(false),
        }
    }

    /// Removes a manifest whose reference count is zero, unless it is pinned or the count has
    /// changed. Returns the chunks that may be unreferenced now.
    pub(crate) async fn release_manifest(&self, key: &Bytes, count: &Value) -> Result<Vec<Etag>> {
        let (etag, view) = (keys::parse_references(key)?, self.view(At::Latest).await?);
        let Some(_locked) = self.content.pins.lock(&etag) else {
            self.content.candidates.add(key.clone());
            return Ok(Vec::new());
        };
        let listed = match chunks(&view, &etag).await {
            Err(error) if error.kind() == Kind::Corrupt => {
                tracing::warn!(%error, "cannot release the chunks of a damaged manifest");
                return Ok(Vec::new());
            }
            listed => listed?,
        };
        let mut ops = manifest_release(&view, &etag).await?;
        ops.push(Op::Delete(key.clone()));
        let guards = vec![Guard::RevisionIs(key.clone(), count.revision)];
        let _lowered = self.content.candidates.lowered_by(&ops);
        self.commit_rows(guards, ops, Durability::Sync).await?;
        Ok(listed.into_iter().map(|(_, chunk)| chunk).collect())
    }
}
