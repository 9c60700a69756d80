//! Store maintenance: garbage collection, verification, and the search for duplicate files.

use std::collections::HashMap;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_kernel::{Durability, Error, Guard, Kind, Op, Result, Value};
use nexus_macros::compile_once;

use crate::checkpoint::Checkpoint;
use crate::content::{BLOB_PREFIX, blob_key, parse_blob_key};
use crate::etag::Etag;
use crate::fork::WHITEOUT;
use crate::keys;
use crate::manifests::{PAGE, chunks, is_zero, manifest_release, page};
use crate::records::{self, InodeRecord, place};
use crate::retention::{CollectionMode, PathResolver};
use crate::session::Session;
use crate::types::{At, FileKind};
use crate::view::View;

mod damage;
mod duplicates;

pub(crate) use damage::{DAMAGED_MAX, DamageSearch};
use damage::{ino_of, name_of, record_of};
pub use duplicates::Duplicates;
pub use nexus_api::{GcReport, VerifyProgress};

/// The progress of a garbage collection.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct GcProgress {
    /// What has been removed so far.
    pub report: GcReport,
    /// The number of blobs examined so far.
    pub checked_blobs: u64,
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
        self.caller.administer().await?;
        let mode = if dry_run {
            CollectionMode::DryRun
        } else {
            CollectionMode::Now
        };
        let now = self.zone.config.clock.now();
        let compacted = self.collect_history(now, mode).await?;
        if !dry_run {
            self.release_unused(drop).await?;
        }
        let report = GcReport {
            rows: compacted.report.rows,
            versions: compacted.report.versions,
            blobs: compacted.blobs.count,
            bytes: compacted.blobs.bytes,
            dry_run,
        };
        let mut so_far = GcProgress {
            report,
            checked_blobs: 0,
        };
        checkpoint.reached(&so_far).await?;
        let objects = &self.zone.content.objects;
        let mut after = None;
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
                checkpoint.reached(&so_far).await?;
            }
            self.caller.check_may_continue()?;
            match page.objects.last().filter(|_| page.more) {
                Some(last) => after = Some(last.key.clone()),
                None => return Ok(so_far.report),
            }
        }
    }

    /// Removes one blob if it is neither referenced nor pinned. The removal runs on its own task so
    /// that it cannot be cancelled: a delete that arrived after its lock was released could remove
    /// a blob that is in use again.
    pub(crate) async fn collect(&self, etag: Etag, dry_run: bool) -> Result<bool> {
        let session = self.clone();
        let removal = tokio::spawn(async move { session.collect_locked(&etag, dry_run).await });
        removal.await.map_err(|why| {
            Error::unavailable("garbage collection was interrupted; run it again").because(why)
        })?
    }

    async fn collect_locked(&self, etag: &Etag, dry_run: bool) -> Result<bool> {
        let content = &self.zone.content;
        let Some(_locked) = content.pins.lock(etag) else {
            return Ok(false);
        };
        let view = self.zone.view(At::Latest).await?;
        let count = view.get(&keys::references(etag)).await?;
        if count.as_ref().is_some_and(|count| !is_zero(count)) {
            return Ok(false);
        }
        if let Some(retained) = self.zone.retained.get()
            && retained
                .is_needed(nexus_archive::BlobName::new(&etag.to_bytes())?, dry_run)
                .await?
        {
            return Ok(false);
        }
        if dry_run {
            return Ok(true);
        }
        if let Some(count) = count
            && !self
                .drop_zero(keys::references(etag), &count, vec![])
                .await?
        {
            return Ok(false);
        }
        content.forget(etag);
        content.objects.delete(&blob_key(etag)).await
    }

    /// Removes unreferenced deltas and manifests, and releases their references to blobs.
    /// `released` is called with each chunk of those manifests.
    pub(crate) async fn release_unused(&self, mut released: impl FnMut(Etag) + Send) -> Result<()> {
        crate::deltas::release_all(&self.zone).await?;
        let view = self.zone.view(At::Latest).await?;
        let mut range = keys::all_manifest_references();
        while let Some((entries, next)) = page(&view, &range).await? {
            for entry in entries.iter().filter(|entry| is_zero(&entry.value)) {
                let etag = keys::parse_references(&entry.key)?;
                let Some(_locked) = self.zone.content.pins.lock(&etag) else {
                    continue;
                };
                match chunks(&view, &etag).await {
                    Err(error) if error.kind() == Kind::Corrupt => {
                        tracing::warn!(%error, "cannot release the chunks of a damaged manifest");
                        continue;
                    }
                    listed => listed?.into_iter().for_each(|(_, chunk)| released(chunk)),
                }
                let ops = manifest_release(&view, &etag).await?;
                self.drop_zero(entry.key.clone(), &entry.value, ops).await?;
            }
            range.start = next;
        }
        Ok(())
    }

    /// Removes a reference count of zero unless it has changed. Returns whether it was removed.
    async fn drop_zero(&self, key: Bytes, count: &Value, mut ops: Vec<Op>) -> Result<bool> {
        let guards = vec![Guard::RevisionIs(key.clone(), count.revision)];
        ops.push(Op::Delete(key));
        let committed = self.zone.commit_rows(guards, ops, Durability::Sync);
        Ok(committed.await?.is_some())
    }

    /// Verifies the whole zone. It checks that the metastore's disk holds what was written, that
    /// the content of every current and past inode exists, that every blob matches its hash, and
    /// that every directory entry refers to an existing inode. The stream reports each problem with
    /// its path and version, and reports progress periodically. It ends with `Corrupt` if the
    /// metastore is damaged.
    ///
    /// Until the stream first reports checked files, it holds one of the few available metastore
    /// snapshots. After that it holds no resources between two reports.
    #[must_use]
    pub fn verify(&self) -> BoxStream<'static, Result<VerifyProgress>> {
        let session = self.clone();
        let stream = async_stream::try_stream! {
            session.caller.administer().await?;
            let mut progress = VerifyProgress::default();
            let rows = session.zone.metastore.snapshot().await?;
            while let Some(bytes) = rows.verify_next().await? {
                progress.checked_metadata_bytes += bytes;
                yield progress.clone();
            }
            drop(rows);
            for (range, past) in [(keys::all_inodes(), false), (keys::all_inode_history(), true)] {
                let mut range = range;
                while let Some((entries, next)) = page(&session.zone.view(At::Latest).await?, &range).await? {
                    for entry in entries {
                        let problem = session.check_inode(&entry.key, entry.value.bytes, past).await?;
                        progress.checked_files += 1;
                        if problem.is_some() {
                            yield VerifyProgress { problem, ..progress.clone() };
                        }
                    }
                    range.start = next;
                    yield progress.clone();
                }
            }
            let mut range = keys::all_dentries();
            while let Some((entries, next)) = page(&session.zone.view(At::Latest).await?, &range).await? {
                let problems = session.check_dentries(entries).await?;
                for problem in problems {
                    yield VerifyProgress { problem: Some(problem), ..progress.clone() };
                }
                range.start = next;
            }
            for await report in session.verify_blobs(progress) {
                yield report?;
            }
        };
        stream.boxed()
    }

    /// Verifies the blobs, which is the last phase. Damaged blobs are reported in batches, because
    /// finding their files takes a pass over all inodes.
    fn verify_blobs(&self, mut progress: VerifyProgress) -> BoxStream<'_, Result<VerifyProgress>> {
        let stream = async_stream::try_stream! {
            let (mut range, mut damaged) = (keys::all_references(), HashMap::new());
            while !progress.done {
                let rows = page(&self.zone.view(At::Latest).await?, &range).await?;
                let is_last = rows.is_none();
                if let Some((entries, next)) = rows {
                    self.check_blobs(&entries, &mut progress, &mut damaged).await?;
                    range.start = next;
                }
                if is_last || damaged.len() >= DAMAGED_MAX {
                    let mut search = DamageSearch::new(&self.zone, damaged.keys().copied());
                    while let Some(files) = search.next().await? {
                        for (file, blob) in files {
                            let problem = Some(format!("{file}: {}", damaged[&blob]));
                            yield VerifyProgress { problem, ..progress.clone() };
                        }
                        yield progress.clone();
                    }
                    for (blob, problem) in damaged.drain() {
                        if !search.has_named(&blob) {
                            yield VerifyProgress { problem: Some(problem), ..progress.clone() };
                        }
                    }
                }
                progress.done = is_last;
                yield progress.clone();
            }
        };
        stream.boxed()
    }

    /// Verifies each blob whose reference count is not zero, and records the damaged ones.
    async fn check_blobs(
        &self,
        counts: &[nexus_kernel::Entry],
        progress: &mut VerifyProgress,
        damaged: &mut HashMap<Etag, String>,
    ) -> Result<()> {
        for entry in counts.iter().filter(|entry| !is_zero(&entry.value)) {
            let etag = keys::parse_references(&entry.key)?;
            match self.zone.content.verify_blob(&etag).await {
                Ok(bytes) => progress.checked_bytes += bytes.len() as u64,
                Err(error) if error.kind() == Kind::Corrupt => {
                    damaged.insert(etag, error.to_string());
                }
                // The blob's last reference was removed after its count was read.
                Err(error) if error.kind() == Kind::NotFound => {}
                Err(error) => return Err(error),
            }
            progress.checked_blobs += 1;
        }
        Ok(())
    }

    async fn check_inode(&self, key: &Bytes, value: Bytes, past: bool) -> Result<Option<String>> {
        let problem = match record_of(key, value, past) {
            Ok(None) => None,
            Ok(Some(record)) => {
                let problem = self.check_content(&record).await?;
                problem.map(|problem| format!(", version {}: {problem}", record.version))
            }
            Err(_) => Some(": its record cannot be read".to_owned()),
        };
        let Some(problem) = problem else {
            return Ok(None);
        };
        let name = name_of(&self.zone, &mut PathResolver::default(), ino_of(key)).await;
        Ok(Some(name + &problem))
    }

    async fn check_content(&self, record: &InodeRecord) -> Result<Option<&'static str>> {
        if record.file_kind() != FileKind::File {
            return Ok(None);
        }
        let Ok(Some(etag)) = record.content_etag() else {
            return Ok(Some("it has no content hash"));
        };
        let view = self.zone.view(At::Latest).await?;
        match record.place {
            place::INLINE => {
                let whole = Etag::of(etag.algorithm, &record.inline) == etag;
                Ok((!whole).then_some("its content is damaged"))
            }
            // The attached store is responsible for this content.
            place::EXTERNAL => Ok(None),
            place::DELTA => check_deltas(&view, record).await,
            place => check_stored(&view, (etag, place), record.size).await,
        }
    }

    async fn check_dentries(&self, entries: Vec<nexus_kernel::Entry>) -> Result<Vec<String>> {
        let mut problems = Vec::new();
        let view = self.zone.view(At::Latest).await?;
        for entry in entries {
            let dentry: records::DentryRecord = records::decode(entry.value.bytes)?;
            if dentry.ino == 0 || has_inode(&view, dentry.ino).await? {
                continue;
            }
            // The inode may have been deleted between the two reads, and its entry with it.
            let still = view.get(&entry.key).await?;
            if still.is_some_and(|still| still.revision == entry.value.revision) {
                let name = String::from_utf8_lossy(entry.key.get(9..).unwrap_or_default());
                let parent =
                    name_of(&self.zone, &mut PathResolver::default(), ino_of(&entry.key)).await;
                let path = crate::path::join(&parent, &name);
                problems.push(format!("{path}: its inode {} is missing", dentry.ino));
            }
        }
        Ok(problems)
    }
}

/// Checks the deltas of a content, and the blob or manifest below them.
async fn check_deltas(view: &View<'_>, record: &InodeRecord) -> Result<Option<&'static str>> {
    let layers = match view.tree.content.verify_layers(record).await {
        Ok(layers) => layers,
        Err(error) if matches!(error.kind(), Kind::Corrupt | Kind::NotFound) => {
            return Ok(Some(
                "a stored change that it consists of is damaged or missing",
            ));
        }
        Err(error) => return Err(error),
    };
    if let Some(newest) = layers.deltas.first()
        && let Some(problem) = check_stored(view, (newest.id, place::DELTA), record.size).await?
    {
        return Ok(Some(problem));
    }
    check_stored(view, layers.base, layers.base_size).await
}

/// Checks that a blob, manifest or delta is counted, and that a manifest lists `size` bytes.
async fn check_stored(
    view: &View<'_>,
    (etag, place): (Etag, u32),
    size: u64,
) -> Result<Option<&'static str>> {
    if place == place::CHUNKS {
        let listed = chunks(view, &etag).await?;
        if listed.iter().map(|(size, _)| u64::from(*size)).sum::<u64>() != size {
            return Ok(Some("its list of chunks is not complete"));
        }
    }
    let count = view.get(&keys::content_references(&etag, place)).await?;
    let counted = count.is_some_and(|count| !is_zero(&count));
    Ok((!counted).then_some("its content has no reference count"))
}

/// Returns whether an inode exists, bypassing the cache.
async fn has_inode(view: &View<'_>, ino: u64) -> Result<bool> {
    match view.get(&keys::inode(ino)).await? {
        Some(row) => Ok(row.bytes != WHITEOUT),
        None => Ok(view.shown_inode(ino).await?.is_some()),
    }
}
