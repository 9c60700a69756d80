//! Keeping the stores clean and sound: garbage collection, verification, duplicates.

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
pub(crate) use crate::manifests::chunks;
use crate::manifests::{PAGE, manifest_release, page};
use crate::records::{self, InodeRecord, place};
use crate::retention::{Manner, Places};
use crate::session::Session;
use crate::types::{At, FileKind};
use crate::view::View;

mod damage;
mod duplicates;

pub(crate) use damage::{DAMAGED_MAX, DamageSearch};
use damage::{ino_of, name_of, record_of};
pub use duplicates::Duplicates;
pub use nexus_api::{GcReport, VerifyProgress};

/// How far a collection is.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct GcProgress {
    /// What it has removed.
    pub report: GcReport,
    /// Blobs that it has looked at.
    pub checked_blobs: u64,
}

#[compile_once]
impl Session {
    /// Removes what the policies of retention let go of history, and stored content that no file,
    /// past or present, refers to: what uploads left behind that never got to their commit, and
    /// what the collection of history released. Safe while others write.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer; whatever the stores answer.
    pub async fn gc(&self, dry_run: bool) -> Result<GcReport> {
        self.gc_with(dry_run, &()).await
    }

    /// The same with a checkpoint after history, which is collected under a lock, and after each blob.
    ///
    /// # Errors
    ///
    /// As [`gc`](Self::gc), and those of the checkpoint.
    pub async fn gc_with(
        &self,
        dry_run: bool,
        checkpoint: &dyn Checkpoint<GcProgress>,
    ) -> Result<GcReport> {
        self.caller.administer().await?;
        let manner = if dry_run { Manner::DryRun } else { Manner::Now };
        let now = self.zone.config.clock.now();
        let compacted = self.collect_history(now, manner).await?;
        if !dry_run {
            self.release_manifests().await?;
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
            self.caller.check_goes_on()?;
            match page.objects.last().filter(|_| page.more) {
                Some(last) => after = Some(last.key.clone()),
                None => return Ok(so_far.report),
            }
        }
    }

    /// Removes one blob if nothing refers to it and nobody is about to. Once begun this goes on
    /// though nobody waits for it any more: a removal that lands after its lock was given up would
    /// take what has come into use again.
    pub(crate) async fn collect(&self, etag: Etag, dry_run: bool) -> Result<bool> {
        let session = self.clone();
        let removal = tokio::spawn(async move { session.collect_locked(&etag, dry_run).await });
        removal.await.map_err(|why| {
            Error::unavailable("the collection was interrupted; run it again").because(why)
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

    /// Removes the manifests that nothing refers to, and their references to chunks.
    pub(crate) async fn release_manifests(&self) -> Result<()> {
        let view = self.zone.view(At::Latest).await?;
        let mut range = keys::all_manifest_references();
        while let Some((entries, next)) = page(&view, &range).await? {
            for entry in entries.iter().filter(|entry| is_zero(&entry.value)) {
                let etag = keys::parse_references(&entry.key)?;
                let Some(_locked) = self.zone.content.pins.lock(&etag) else {
                    continue;
                };
                let ops = manifest_release(&view, &etag).await?;
                self.drop_zero(entry.key.clone(), &entry.value, ops).await?;
            }
            range.start = next;
        }
        Ok(())
    }

    /// Removes a count that is zero, unless it has changed; says whether it did.
    async fn drop_zero(&self, key: Bytes, count: &Value, mut ops: Vec<Op>) -> Result<bool> {
        let guards = vec![Guard::RevisionIs(key.clone(), count.revision)];
        ops.push(Op::Delete(key));
        let committed = self.zone.commit_rows(guards, ops, Durability::Sync);
        Ok(committed.await?.is_some())
    }

    /// Checks everything: the metastore, that its disk holds what was written; every inode, past and
    /// present, that its content is there; every blob, that its hash is right; every name, that its
    /// inode exists. Reports each problem by path and version, and how far it is now and then. A damaged
    /// metastore ends it with `Corrupt`.
    ///
    /// Until it reports checked files it holds a snapshot of the metastore, of which there are few.
    /// From then on it holds nothing between two reports.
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

    /// The last part of a verification. Damaged blobs are reported together, because finding their files
    /// takes a pass over all inodes.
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

    /// Reads the blobs that these reference counts say are in use, and notes what is wrong with each.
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
                // It lost its last use since its count was read.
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
        let name = name_of(&self.zone, &mut Places::default(), ino_of(key)).await;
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
        let count = match record.place {
            place::INLINE => {
                let whole = Etag::of(etag.algorithm, &record.inline) == etag;
                return Ok((!whole).then_some("its content is damaged"));
            }
            // That is for its store to keep.
            place::EXTERNAL => return Ok(None),
            place::BLOB => view.get(&keys::references(&etag)).await?,
            _ => {
                let size: u64 = chunks(&view, &etag)
                    .await?
                    .iter()
                    .map(|(size, _)| u64::from(*size))
                    .sum();
                if size != record.size {
                    return Ok(Some("its list of chunks is not complete"));
                }
                view.get(&keys::manifest_references(&etag)).await?
            }
        };
        let counted = count.is_some_and(|count| !is_zero(&count));
        Ok((!counted).then_some("nothing counts its use of its content"))
    }

    async fn check_dentries(&self, entries: Vec<nexus_kernel::Entry>) -> Result<Vec<String>> {
        let mut problems = Vec::new();
        let view = self.zone.view(At::Latest).await?;
        for entry in entries {
            let dentry: records::DentryRecord = records::decode(entry.value.bytes)?;
            if dentry.ino == 0 || has_inode(&view, dentry.ino).await? {
                continue;
            }
            // It may have gone between the two reads; then its name went with it.
            let still = view.get(&entry.key).await?;
            if still.is_some_and(|still| still.revision == entry.value.revision) {
                let name = String::from_utf8_lossy(entry.key.get(9..).unwrap_or_default());
                let parent = name_of(&self.zone, &mut Places::default(), ino_of(&entry.key)).await;
                let path = crate::path::join(&parent, &name);
                problems.push(format!("{path}: its inode {} is missing", dentry.ino));
            }
        }
        Ok(problems)
    }
}

/// Whether an inode is there, past the cache.
async fn has_inode(view: &View<'_>, ino: u64) -> Result<bool> {
    match view.get(&keys::inode(ino)).await? {
        Some(row) => Ok(row.bytes != WHITEOUT),
        None => Ok(view.shown_inode(ino).await?.is_some()),
    }
}

pub(crate) fn is_zero(count: &Value) -> bool {
    count.bytes.iter().all(|byte| *byte == 0)
}
