//! The state of one node, for another that is behind the log.
//!
//! The rows are those of one entry, and come into a new store. The blobs are of any moment since: the entries after the
//! snapshot put them right. Only those travel that a node lacks, and it deletes none: what the other does not have, it
//! may have lost. Those that were deleted meanwhile are garbage, which goes when this node leads and collects.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Entry, Error, FlushBarrier, KeyRange, Metastore, ObjectKey, ObjectMeta, PutMode, RestoreStep,
    Result, Revision, Scan, Value,
};
use prost::Message;

use super::{POSITION, State, open_rows};
use crate::config::FETCH_STEP_MAX;
use crate::network::{Network, SnapshotParts};
use crate::wire::snapshot_part::What;
use crate::wire::{
    BlobName, BlobNames, Member, Membership, Nothing, Row, Rows, SnapshotHead, SnapshotPart,
};

const PAGE: usize = 10_000;
const PAGE_BYTES: usize = 4 << 20;
const BLOBS_AT_ONCE: usize = 8;

impl State {
    /// `term` is that of the last entry, and `membership` as of it.
    pub(crate) async fn snapshot(
        &self,
        term: u64,
        membership: Membership,
    ) -> Result<SnapshotParts> {
        let (rows, objects) = (self.rows.snapshot().await?, Arc::clone(&self.blobs.store));
        let head = SnapshotHead {
            position: Some(self.position.clone()),
            term,
            membership: Some(membership),
        };
        let parts = async_stream::try_stream! {
            yield What::Head(head);
            let mut rest = KeyRange { start: Bytes::new(), end: Bytes::from_static(&POSITION) };
            // From the last key on, since no key comes right after one of the greatest length.
            let mut last = None;
            loop {
                let page = rows.scan(Scan::forward(rest.clone(), PAGE).bytes_max(PAGE_BYTES)).await?;
                let new = page.entries.into_iter().filter(|entry| Some(&entry.key) != last.as_ref());
                let new: Vec<_> = new.map(row).collect();
                last = new.last().map(|row| row.key.clone());
                yield What::Rows(Rows { rows: new });
                match last.clone().filter(|_| page.more) {
                    Some(key) => rest.start = key,
                    None => break,
                }
            }
            drop(rows);
            let mut after = None;
            loop {
                let page = objects.list("", after.as_ref(), 1_000).await?;
                let name = |blob: &ObjectMeta| BlobName { key: blob.key.to_string(), size: blob.size };
                yield What::Blobs(BlobNames { names: page.objects.iter().map(name).collect() });
                after = page.objects.last().map(|blob| blob.key.clone());
                if !page.more {
                    break;
                }
            }
            yield What::End(Nothing {});
        };
        Ok(parts
            .map_ok(|what| SnapshotPart { what: Some(what) })
            .boxed())
    }

    /// Brings another node's rows into the next generation, and its blobs into this one's, durably.
    pub(crate) async fn fetch(&self, network: &dyn Network, from: &Member) -> Result<SnapshotHead> {
        let mut parts = in_time(network.snapshot(from)).await?;
        let mut next = async || {
            in_time(parts.try_next())
                .await?
                .and_then(|part| part.what)
                .ok_or_else(cut_short)
        };
        let What::Head(head) = next().await? else {
            return Err(cut_short());
        };
        let position = head.position.clone().ok_or_else(cut_short)?;
        self.discard_fetched().await?;
        let staged = self.disk.open_state(self.generation + 1).await?;
        let revision = Revision(position.revision);
        // A store in which nothing was committed has no rows, and takes no restore.
        let restore = async |step| match revision {
            Revision::ZERO => Ok(()),
            _ => Metastore::restore(&*staged, step).await,
        };
        let add = |rows| RestoreStep::Rows {
            rows,
            note: Bytes::new(),
        };
        restore(RestoreStep::Begin {
            revision,
            note: Bytes::new(),
        })
        .await?;
        let others = head
            .membership
            .iter()
            .flat_map(|membership| &membership.members);
        let sources: Vec<_> = [from]
            .into_iter()
            .chain(others.filter(|other| other.id != from.id))
            .collect();
        loop {
            match next().await? {
                What::Rows(Rows { rows }) => {
                    restore(add(rows.into_iter().map(entry).collect())).await?;
                }
                What::Blobs(BlobNames { names }) => {
                    let fetches: Vec<_> = names
                        .into_iter()
                        .map(|name| self.fetch_blob(network, &sources, name))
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
        let value = Value {
            bytes: position.encode_to_vec().into(),
            revision,
        };
        restore(add(vec![Entry {
            key: Bytes::from_static(&POSITION),
            value,
        }]))
        .await?;
        restore(RestoreStep::Finish).await?;
        Ok(head)
    }

    /// From the first source; from the others if that cannot read it.
    async fn fetch_blob(
        &self,
        network: &dyn Network,
        sources: &[&Member],
        name: BlobName,
    ) -> Result<()> {
        // All that ever changes under a name is a part of an upload, which grows.
        let own = self.blobs.store.head(&ObjectKey::new(&*name.key)?).await;
        if own.is_ok_and(|own| own.size >= name.size) {
            return Ok(());
        }
        let mut data = in_time(network.blob(sources[0], &name.key)).await;
        for other in &sources[1..] {
            if data.is_err()
                && let Ok(Some(theirs)) = in_time(network.blob(other, &name.key)).await
            {
                data = Ok(Some(theirs));
            }
        }
        match data? {
            Some(data) => self
                .blobs
                .put(&name.key, data, PutMode::Overwrite)
                .await
                .map(drop),
            // An entry after the snapshot has deleted it.
            None => Ok(()),
        }
    }

    pub(crate) async fn discard_fetched(&self) -> Result<()> {
        self.disk.discard_state(self.generation + 1).await
    }

    /// Goes on with what was fetched, which the log says by now is the state as of `index`.
    pub(crate) async fn switch(&mut self, index: u64) -> Result<()> {
        (self.rows, self.position) =
            open_rows(&*self.disk, self.generation + 1, &self.blobs).await?;
        self.position.index = index;
        self.generation += 1;
        self.disk.discard_state(self.generation - 1).await
    }
}

async fn in_time<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(FETCH_STEP_MAX, step)
        .await
        .unwrap_or_else(|_| Err(cut_short()))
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

fn cut_short() -> Error {
    Error::unavailable("a snapshot did not come whole; it is asked for again")
}
