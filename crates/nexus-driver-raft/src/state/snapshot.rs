//! Sends and receives snapshots, for members that need entries which have been compacted.
//!
//! The rows are those at one log entry, and are loaded into a new metastore. The blobs may be from
//! any later moment, and replaying the entries after the snapshot makes them consistent. The
//! recipient fetches only the blobs that it lacks. It deletes none, because the sender may have
//! lost a blob. Blobs that were deleted in the meantime remain as garbage until a later collection.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Entry, FlushBarrier, KeyRange, Metastore, MetastoreSnapshot, ObjectKey, ObjectMeta,
    ObjectStore, PutMode, RestoreStep, Result, Revision, Scan, Value,
};
use prost::Message;

use super::{Blobs, POSITION, State, open_rows};
use crate::disk::ZoneDisk;
use crate::network::SnapshotParts;
use crate::sources::{RateLimiter, Sources, in_time, incomplete_transfer};
use crate::wire::snapshot_part::What;
use crate::wire::{
    BlobName, BlobNames, Head, Membership, Nothing, Position, Row, Rows, SnapshotHead, SnapshotPart,
};

const PAGE: usize = 10_000;
const PAGE_BYTES: usize = 4 << 20;
const BLOBS_AT_ONCE: usize = 8;

/// Iterates in pages over all rows except the position row.
pub(crate) struct RowPages {
    rows: Arc<dyn MetastoreSnapshot>,
    /// The last key returned, or `None` at the end. A key of maximum length has no immediate
    /// successor, so the next scan starts at this key and skips it.
    last: Option<Bytes>,
}

impl RowPages {
    pub(crate) fn of(rows: Arc<dyn MetastoreSnapshot>) -> Self {
        Self {
            rows,
            last: Some(Bytes::new()),
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Rows>> {
        let Some(last) = self.last.take() else {
            return Ok(None);
        };
        let rest = KeyRange {
            start: last.clone(),
            end: Bytes::from_static(&POSITION),
        };
        let page = self
            .rows
            .scan(Scan::forward(rest, PAGE).bytes_max(PAGE_BYTES))
            .await?;
        let new = page.entries.into_iter().filter(|entry| entry.key != last);
        let rows: Vec<_> = new.map(row).collect();
        self.last = rows.last().filter(|_| page.more).map(|row| row.key.clone());
        Ok(Some(Rows { rows }))
    }
}

/// Returns one page of the blob names after the key `after`, or the first page if `after` is empty.
/// An empty page marks the end.
pub(crate) async fn blob_names(objects: &dyn ObjectStore, after: &str) -> Result<Vec<BlobName>> {
    let after = (!after.is_empty())
        .then(|| ObjectKey::new(after))
        .transpose()?;
    let page = objects.list("", after.as_ref(), 1_000).await?;
    let name = |blob: &ObjectMeta| BlobName {
        key: blob.key.to_string(),
        size: blob.size,
    };
    Ok(page.objects.iter().map(name).collect())
}

impl State {
    /// Streams a snapshot of this state. `term` and `membership` are those at the last applied
    /// entry.
    pub(crate) async fn snapshot(
        &self,
        term: u64,
        membership: Membership,
    ) -> Result<SnapshotParts> {
        self.blobs.uncommitted.committed().await?;
        let (mut pages, objects) = (
            RowPages::of(self.rows.snapshot().await?),
            Arc::clone(&self.blobs.store),
        );
        let head = SnapshotHead {
            position: Some(self.position.clone()),
            term,
            membership: Some(membership),
            began_empty: false,
        };
        let parts = async_stream::try_stream! {
            yield What::Head(head);
            while let Some(rows) = pages.next().await? {
                yield What::Rows(rows);
            }
            drop(pages);
            let mut names = blob_names(&*objects, "").await?;
            while let Some(last) = names.last().map(|name| name.key.clone()) {
                yield What::Blobs(BlobNames { names });
                names = blob_names(&*objects, &last).await?;
            }
            yield What::End(Nothing {});
        };
        Ok(parts
            .map_ok(|what| SnapshotPart { what: Some(what) })
            .boxed())
    }

    pub(crate) fn receiver(&self) -> Receiver {
        Receiver {
            disk: Arc::clone(&self.disk),
            generation: self.generation,
            blobs: Arc::clone(&self.blobs),
            is_witness: self.is_witness,
        }
    }

    /// Copies the rows into the next generation, whose revision is higher by `revisions`. Returns
    /// the new revision.
    pub(crate) async fn skip_revisions(&self, revisions: u64) -> Result<u64> {
        let revision = self.sync().await? + revisions;
        let staged = self
            .receiver()
            .stage(Position {
                revision,
                ..self.position.clone()
            })
            .await?;
        let mut pages = RowPages::of(self.rows.snapshot().await?);
        while let Some(rows) = pages.next().await? {
            staged.add(rows).await?;
        }
        staged.finish().await.map(|()| revision)
    }

    /// Switches to the fetched generation, which the Raft log now records as the state at `index`.
    pub(crate) async fn switch(&mut self, index: u64) -> Result<()> {
        self.end_view().await;
        (self.rows, self.position) =
            open_rows(&*self.disk, self.generation + 1, &self.blobs).await?;
        self.position.index = index;
        self.generation += 1;
        self.disk.discard_state(self.generation - 1).await
    }
}

/// Fills the next generation of a zone's metastore. It does not need the current one.
pub(crate) struct Receiver {
    disk: Arc<dyn ZoneDisk>,
    generation: u64,
    blobs: Arc<Blobs>,
    is_witness: bool,
}

impl Receiver {
    pub(crate) fn new(disk: Arc<dyn ZoneDisk>, head: &Head) -> Self {
        Self {
            blobs: Blobs::of(&*disk),
            disk,
            generation: head.generation,
            is_witness: head.is_witness,
        }
    }

    /// Fetches another member's rows into the next generation of the metastore and its blobs into
    /// the local object store, and makes both durable.
    pub(crate) async fn fetch(&self, sources: &Sources) -> Result<SnapshotHead> {
        let (mut parts, pace) = (sources.snapshot().await?, RateLimiter::new());
        let mut next = async || {
            let part = in_time(parts.try_next()).await?;
            part.and_then(|part| part.what)
                .ok_or_else(incomplete_transfer)
        };
        let What::Head(mut head) = next().await? else {
            return Err(incomplete_transfer());
        };
        let position = head.position.as_mut().ok_or_else(incomplete_transfer)?;
        if self.is_witness {
            *position = Position {
                index: position.index,
                ..Position::default()
            };
            return Ok(head);
        }
        let staged = self.stage(position.clone()).await?;
        loop {
            match next().await? {
                What::Rows(rows) => {
                    pace.after(rows.encoded_len()).await;
                    staged.add(rows).await?;
                }
                What::Blobs(BlobNames { names }) => {
                    let fetches: Vec<_> = names
                        .into_iter()
                        .map(|name| self.fetch_blob(sources, &pace, name))
                        .collect();
                    stream::iter(fetches)
                        .buffer_unordered(BLOBS_AT_ONCE)
                        .try_collect::<()>()
                        .await?;
                }
                What::End(_) => break,
                What::Head(_) => return Err(incomplete_transfer()),
            }
        }
        self.blobs.flush().await?;
        staged.finish().await?;
        Ok(head)
    }

    async fn fetch_blob(
        &self,
        sources: &Sources,
        pace: &RateLimiter,
        name: BlobName,
    ) -> Result<()> {
        // The only blob that changes under the same key is a part of an upload, and it only grows.
        let own = self.blobs.store.head(&ObjectKey::new(&*name.key)?).await;
        if own.is_ok_and(|own| own.size >= name.size) {
            return Ok(());
        }
        // If the blob is missing, an entry after the snapshot has deleted it.
        if let Some(data) = sources.blob(&name.key).await? {
            pace.after(data.len()).await;
            self.blobs.put(&name.key, data, PutMode::Overwrite).await?;
        }
        Ok(())
    }

    async fn stage(&self, position: Position) -> Result<Staged> {
        self.discard_fetched().await?;
        let (revision, note) = (Revision(position.revision), Bytes::new());
        let staged = Staged {
            rows: self.disk.open_state(self.generation + 1).await?,
            position,
        };
        staged.step(RestoreStep::Begin { revision, note }).await?;
        Ok(staged)
    }

    pub(crate) async fn discard_fetched(&self) -> Result<()> {
        self.disk.discard_state(self.generation + 1).await
    }
}

/// The next generation of the metastore, while it is being filled.
struct Staged {
    rows: Arc<dyn Metastore>,
    position: Position,
}

impl Staged {
    async fn step(&self, step: RestoreStep) -> Result<()> {
        match self.position.revision {
            // A store at revision 0 has no rows, and cannot be restored.
            0 => Ok(()),
            _ => self.rows.restore(step).await,
        }
    }

    async fn add(&self, Rows { rows }: Rows) -> Result<()> {
        let (rows, note) = (rows.into_iter().map(entry).collect(), Bytes::new());
        self.step(RestoreStep::Rows { rows, note }).await
    }

    async fn finish(self) -> Result<()> {
        let position = Row {
            key: Bytes::from_static(&POSITION),
            value: self.position.encode_to_vec().into(),
            revision: self.position.revision,
        };
        self.add(Rows {
            rows: vec![position],
        })
        .await?;
        self.step(RestoreStep::Finish).await
    }
}

fn row(entry: Entry) -> Row {
    Row {
        key: entry.key,
        value: entry.value.bytes,
        revision: entry.value.revision.0,
    }
}

fn entry(row: Row) -> Entry {
    let value = Value {
        bytes: row.value,
        revision: Revision(row.revision),
    };
    Entry {
        key: row.key,
        value,
    }
}
