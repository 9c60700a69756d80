//! The state of one node, for another that is behind the log.
//!
//! The rows are those of one entry, and come into a new store. The blobs are compared by name and size, so that only
//! what differs travels, and are of any moment since: the entries after the snapshot put them right.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Entry, Error, FlushBarrier, KeyRange, Metastore, ObjectKey, ObjectMeta, ObjectStore, PutMode,
    RestoreStep, Result, Revision, Scan, Value,
};
use prost::Message;

use super::{POSITION, State, open_rows};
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
            let mut blobs = Listing::of(objects);
            while blobs.first().await?.is_some() {
                let name = |blob: ObjectMeta| BlobName { key: blob.key.to_string(), size: blob.size };
                yield What::Blobs(BlobNames { names: blobs.page.drain(..).map(name).collect() });
            }
            yield What::End(Nothing {});
        };
        Ok(parts
            .map_ok(|what| SnapshotPart { what: Some(what) })
            .boxed())
    }

    /// Brings another node's rows into the next generation, and its blobs into this one's, durably.
    pub(crate) async fn fetch(&self, network: &dyn Network, from: &Member) -> Result<SnapshotHead> {
        let mut parts = network.snapshot(from).await?;
        let mut next = async || {
            parts
                .try_next()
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
        let mut own = Listing::of(Arc::clone(&self.blobs.store));
        loop {
            match next().await? {
                What::Rows(Rows { rows }) => {
                    restore(add(rows.into_iter().map(entry).collect())).await?;
                }
                What::Blobs(BlobNames { names }) => {
                    self.fetch_blobs(network, from, names, &mut own).await?;
                }
                What::End(_) => break,
                What::Head(_) => return Err(cut_short()),
            }
        }
        while let Some(key) = own.first().await?.map(|blob| blob.key.clone()) {
            self.blobs.delete(key.as_str()).await?;
            own.page.pop_front();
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

    /// Makes the blobs up to the last of these names theirs.
    async fn fetch_blobs(
        &self,
        network: &dyn Network,
        from: &Member,
        names: Vec<BlobName>,
        own: &mut Listing,
    ) -> Result<()> {
        let last = names
            .last()
            .map(|name| name.key.clone())
            .unwrap_or_default();
        let mut lacking: BTreeMap<_, _> = names
            .into_iter()
            .map(|name| (name.key, name.size))
            .collect();
        while let Some(blob) = own
            .first()
            .await?
            .filter(|blob| blob.key.as_str() <= last.as_str())
        {
            match lacking.get(blob.key.as_str()) {
                Some(size) if *size == blob.size => drop(lacking.remove(blob.key.as_str())),
                Some(_) => {}
                None => drop(self.blobs.delete(blob.key.as_str()).await?),
            }
            own.page.pop_front();
        }
        let fetch = async |key: String| match network.blob(from, &key).await? {
            Some(data) => self
                .blobs
                .put(&key, data, PutMode::Overwrite)
                .await
                .map(drop),
            // By an entry after the snapshot.
            None => self.blobs.delete(&key).await.map(drop),
        };
        let fetches: Vec<_> = lacking.into_keys().map(fetch).collect();
        stream::iter(fetches)
            .buffer_unordered(BLOBS_AT_ONCE)
            .try_collect()
            .await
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

/// The blobs of a store in order, a page ahead.
struct Listing {
    store: Arc<dyn ObjectStore>,
    page: VecDeque<ObjectMeta>,
    after: Option<ObjectKey>,
    more: bool,
}

impl Listing {
    fn of(store: Arc<dyn ObjectStore>) -> Self {
        Self {
            store,
            page: VecDeque::new(),
            after: None,
            more: true,
        }
    }

    async fn first(&mut self) -> Result<Option<&ObjectMeta>> {
        if self.page.is_empty() && self.more {
            let page = self.store.list("", self.after.as_ref(), 1_000).await?;
            self.after = page.objects.last().map(|blob| blob.key.clone());
            (self.page, self.more) = (page.objects.into(), page.more);
        }
        Ok(self.page.front())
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

fn cut_short() -> Error {
    Error::unavailable("a snapshot did not come whole; it is asked for again")
}
