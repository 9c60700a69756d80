//! The state of one node, for another that is behind the log.
//!
//! The rows are those of one entry, and come into a new store. The blobs are of any moment since: the entries after the
//! snapshot put them right. Only those travel that a node lacks, and it deletes none: what the other does not have, it
//! may have lost. Those that were deleted meanwhile are garbage, which a later collection takes.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Entry, FlushBarrier, KeyRange, Metastore, MetastoreSnapshot, ObjectKey, ObjectMeta,
    ObjectStore, PutMode, RestoreStep, Result, Revision, Scan, Value,
};
use prost::Message;

use super::{POSITION, State, open_rows};
use crate::network::SnapshotParts;
use crate::sources::{Pace, Sources, cut_short, in_time};
use crate::wire::snapshot_part::What;
use crate::wire::{
    BlobName, BlobNames, Membership, Nothing, Position, Row, Rows, SnapshotHead, SnapshotPart,
};

const PAGE: usize = 10_000;
const PAGE_BYTES: usize = 4 << 20;
const BLOBS_AT_ONCE: usize = 8;

/// All rows but the position, page by page.
pub(crate) struct RowPages {
    rows: Arc<dyn MetastoreSnapshot>,
    /// The last key so far; none at the end. No key comes right after one of the greatest length, so a page begins with it.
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

/// Some of those after a key; with an empty one, the first. None at the end.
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
    /// `term` is that of the last entry, and `membership` as of it.
    pub(crate) async fn snapshot(
        &self,
        term: u64,
        membership: Membership,
    ) -> Result<SnapshotParts> {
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

    /// Brings another node's rows into the next generation, and its blobs into this one's, durably.
    pub(crate) async fn fetch(&self, sources: &Sources) -> Result<SnapshotHead> {
        let (mut parts, pace) = (sources.snapshot().await?, Pace::new());
        let mut next = async || {
            let part = in_time(parts.try_next()).await?;
            part.and_then(|part| part.what).ok_or_else(cut_short)
        };
        let What::Head(mut head) = next().await? else {
            return Err(cut_short());
        };
        let position = head.position.as_mut().ok_or_else(cut_short)?;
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
                What::Head(_) => return Err(cut_short()),
            }
        }
        self.blobs.flush().await?;
        staged.finish().await?;
        Ok(head)
    }

    async fn fetch_blob(&self, sources: &Sources, pace: &Pace, name: BlobName) -> Result<()> {
        // All that ever changes under a name is a part of an upload, which grows.
        let own = self.blobs.store.head(&ObjectKey::new(&*name.key)?).await;
        if own.is_ok_and(|own| own.size >= name.size) {
            return Ok(());
        }
        // Else an entry after the snapshot has deleted it.
        if let Some(data) = sources.blob(&name.key).await? {
            pace.after(data.len()).await;
            self.blobs.put(&name.key, data, PutMode::Overwrite).await?;
        }
        Ok(())
    }

    /// Copies the rows into the next generation, which goes on so many revisions later. Answers with which.
    pub(crate) async fn leap(&self, revisions: u64) -> Result<u64> {
        let revision = self.sync().await? + revisions;
        let staged = self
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

    /// Goes on with what was fetched, which the log says by now is the state as of `index`.
    pub(crate) async fn switch(&mut self, index: u64) -> Result<()> {
        self.end_view().await;
        (self.rows, self.position) =
            open_rows(&*self.disk, self.generation + 1, &self.blobs).await?;
        self.position.index = index;
        self.generation += 1;
        self.disk.discard_state(self.generation - 1).await
    }
}

/// The next generation, while it is filled.
struct Staged {
    rows: Arc<dyn Metastore>,
    position: Position,
}

impl Staged {
    async fn step(&self, step: RestoreStep) -> Result<()> {
        match self.position.revision {
            // A store in which nothing was committed has no rows, and takes no restore.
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
