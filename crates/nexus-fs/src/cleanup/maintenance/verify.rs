//! Verification of a zone's rows and contents, which can be resumed from a cursor.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use nexus_api::VerifyProgress;
use nexus_kernel::{Entry, KeyRange, Kind, Result};
use nexus_macros::compile_once;
use tokio::time::Instant;

use super::damage::{DAMAGED_MAX, DamageSearch, ino_of, name_of, record_of};
use super::{decode_cursor, encode_cursor, invalid_cursor};
use crate::cleanup::manifests::{chunks, is_zero, page};
use crate::cleanup::retention::PathResolver;
use crate::etag::Etag;
use crate::history::fork::WHITEOUT;
use crate::keys;
use crate::records::{self, InodeRecord, place};
use crate::session::Session;
use crate::types::{At, FileKind};
use crate::view::{View, next_key};

/// Progress is reported after about this many bytes of blobs.
const STEP_BYTES: u64 = 8 << 20;
/// The longest time for which damaged blobs are gathered before their files are looked up.
const GATHER_FOR: Duration = Duration::from_mins(10);

/// The phases of a verification, in order. Cursors store these numbers.
mod phase {
    pub(super) const PAGES: u64 = 0;
    pub(super) const INODES: u64 = 1;
    pub(super) const HISTORY: u64 = 2;
    pub(super) const NAMES: u64 = 3;
    pub(super) const BLOBS: u64 = 4;
}

/// A report, and the cursor that resumes after it.
type Report = (VerifyProgress, Option<String>);

/// How far a verification has come.
#[derive(Default)]
struct Position {
    phase: u64,
    /// The next row key, which is empty at the start of a phase.
    key: Bytes,
    progress: VerifyProgress,
}

impl Position {
    fn at(cursor: &str) -> Result<Self> {
        let (numbers, key) = decode_cursor(cursor)?;
        let [
            phase,
            checked_files,
            checked_blobs,
            checked_bytes,
            checked_metadata_bytes,
        ] = numbers;
        let progress = VerifyProgress {
            checked_files,
            checked_blobs,
            checked_bytes,
            checked_metadata_bytes,
            ..VerifyProgress::default()
        };
        let position = Self {
            phase,
            key,
            progress,
        };
        let rest = position.rest();
        let is_valid = phase <= phase::BLOBS && rest.start < rest.end;
        is_valid.then_some(position).ok_or_else(invalid_cursor)
    }

    fn cursor(&self) -> String {
        let it = &self.progress;
        let numbers = [
            self.phase,
            it.checked_files,
            it.checked_blobs,
            it.checked_bytes,
            it.checked_metadata_bytes,
        ];
        encode_cursor(numbers, &self.key)
    }

    /// Returns the rows of this phase that are still to be checked.
    fn rest(&self) -> KeyRange {
        let mut range = match self.phase {
            phase::INODES => keys::all_inodes(),
            phase::HISTORY => keys::all_inode_history(),
            phase::NAMES => keys::all_dentries(),
            _ => keys::all_references(),
        };
        range.start = range.start.max(self.key.clone());
        range
    }

    fn next_phase(&mut self) {
        (self.phase, self.key) = (self.phase + 1, Bytes::new());
    }

    fn report(&self, problem: Option<String>) -> Report {
        (
            VerifyProgress {
                problem,
                ..self.progress.clone()
            },
            None,
        )
    }

    fn checkpoint(&self) -> Report {
        (self.progress.clone(), Some(self.cursor()))
    }
}

#[compile_once]
impl Session {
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
        self.verify_from(None).map_ok(|(report, _)| report).boxed()
    }

    /// Works like [`verify`](Self::verify), but can be resumed. Most reports come with a cursor. A
    /// verification from that cursor continues the counters, and reports exactly the problems that
    /// had not been reported yet. The stream holds no resources after a report with a cursor.
    #[must_use]
    pub fn verify_from(
        &self,
        cursor: Option<&str>,
    ) -> BoxStream<'static, Result<(VerifyProgress, Option<String>)>> {
        let (session, at) = (self.clone(), cursor.map(Position::at).transpose());
        let stream = async_stream::try_stream! {
            session.caller.administer().await?;
            let mut at = at?.unwrap_or_default();
            if at.phase == phase::PAGES {
                let rows = session.zone.metastore.snapshot().await?;
                while let Some(bytes) = rows.verify_next().await? {
                    at.progress.checked_metadata_bytes += bytes;
                    yield at.report(None);
                }
                at.next_phase();
            } else {
                yield at.checkpoint();
            }
            while at.phase < phase::BLOBS {
                let view = session.zone.view(At::Latest).await?;
                let Some((entries, next)) = page(&view, &at.rest()).await? else {
                    at.next_phase();
                    continue;
                };
                for problem in session.check_rows(entries, &mut at).await? {
                    yield at.report(Some(problem));
                }
                at.key = next;
                yield at.checkpoint();
            }
            for await report in session.verify_blobs(at) {
                yield report?;
            }
        };
        stream.boxed()
    }

    /// Verifies the blobs, which is the last phase. Damaged blobs are reported in batches, because
    /// finding their files takes a pass over all inodes. The cursor stays before such a batch.
    fn verify_blobs(&self, mut at: Position) -> BoxStream<'_, Result<Report>> {
        let stream = async_stream::try_stream! {
            let (mut damaged, mut cursor, mut searched) = (HashMap::new(), at.cursor(), Instant::now());
            while !at.progress.done {
                let is_last = !self.check_blobs(&mut at, &mut damaged).await?;
                let is_due = searched.elapsed() >= GATHER_FOR;
                if is_last || damaged.len() >= DAMAGED_MAX || is_due && !damaged.is_empty() {
                    let mut search = DamageSearch::new(&self.zone, damaged.keys().copied());
                    while let Some(files) = search.next().await? {
                        for (file, blob) in files {
                            yield at.report(Some(format!("{file}: {}", damaged[&blob])));
                        }
                        yield at.report(None);
                    }
                    for (blob, problem) in damaged.drain() {
                        if !search.has_named(&blob) {
                            yield at.report(Some(problem));
                        }
                    }
                    searched = Instant::now();
                }
                if damaged.is_empty() {
                    cursor = at.cursor();
                }
                at.progress.done = is_last;
                yield (at.progress.clone(), Some(cursor.clone()));
            }
        };
        stream.boxed()
    }

    /// Verifies the next few referenced blobs, and records the damaged ones. Returns false if no
    /// blob was left.
    async fn check_blobs(
        &self,
        at: &mut Position,
        damaged: &mut HashMap<Etag, String>,
    ) -> Result<bool> {
        let Some((counts, next)) = page(&self.zone.view(At::Latest).await?, &at.rest()).await?
        else {
            return Ok(false);
        };
        let enough = at.progress.checked_bytes.saturating_add(STEP_BYTES);
        at.key = next;
        for entry in counts.iter().filter(|entry| !is_zero(&entry.value)) {
            let etag = keys::parse_references(&entry.key)?;
            match self.zone.content.verify_blob(&etag).await {
                Ok(bytes) => at.progress.checked_bytes += bytes.len() as u64,
                Err(error) if error.kind() == Kind::Corrupt => {
                    damaged.insert(etag, error.to_string());
                }
                // The blob's last reference was removed after its count was read.
                Err(error) if error.kind() == Kind::NotFound => {}
                Err(error) => return Err(error),
            }
            at.progress.checked_blobs += 1;
            if at.progress.checked_bytes >= enough {
                at.key = next_key(&entry.key);
                break;
            }
        }
        Ok(true)
    }

    /// Returns the problems in a page of inodes, past states or names.
    async fn check_rows(&self, entries: Vec<Entry>, at: &mut Position) -> Result<Vec<String>> {
        if at.phase == phase::NAMES {
            return self.check_dentries(entries).await;
        }
        let mut problems = Vec::new();
        for entry in entries {
            problems.extend(self.check_inode(entry, at.phase == phase::HISTORY).await?);
            at.progress.checked_files += 1;
        }
        Ok(problems)
    }

    async fn check_inode(&self, entry: Entry, past: bool) -> Result<Option<String>> {
        let Entry { key, value } = entry;
        let problem = match record_of(&key, value.bytes, past) {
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
        // Retention may have removed the state, and its content with it, after the row was read.
        let still = self.zone.view(At::Latest).await?.get(&key).await?;
        if still.is_none_or(|still| still.revision != value.revision) {
            return Ok(None);
        }
        let name = name_of(&self.zone, &mut PathResolver::default(), ino_of(&key)).await;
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

    async fn check_dentries(&self, entries: Vec<Entry>) -> Result<Vec<String>> {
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
