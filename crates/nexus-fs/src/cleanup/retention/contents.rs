//! Decrements the reference counts of contents when retention or erasure removes the versions that
//! used them.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::{Guard, Kind, Op, Result};
use tokio::sync::OwnedRwLockWriteGuard;

use crate::cleanup::deltas::{self, RELEASE_SHARE, Readers};
use crate::cleanup::manifests::{chunks, manifest_release, number};
use crate::content::blob_key;
use crate::etag::Etag;
use crate::keys;
use crate::records::InodeRecord;
use crate::shared::Shared;
use crate::types::At;

/// The amount by which each content's reference count decreases, by the row key of the count.
#[derive(Default)]
pub(crate) struct Released(BTreeMap<Bytes, i64>);

/// The guards and operations that update the reference counts in a step's transaction.
#[derive(Default)]
pub(super) struct Release {
    pub guards: Vec<Guard>,
    pub ops: Vec<Op>,
    /// Locks that keep writers away from the deleted manifests until the commit has finished.
    pub locked: Vec<OwnedRwLockWriteGuard<()>>,
}

/// The number and total size of the blobs that would have no references left.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Blobs {
    pub count: u64,
    pub bytes: u64,
}

impl Blobs {
    fn add(&mut self, bytes: u64) {
        self.count += 1;
        self.bytes += bytes;
    }
}

impl Released {
    /// Releases the content of a version whose last state is being removed.
    pub(crate) fn version(&mut self, record: &InodeRecord) -> Result<()> {
        if let Some(key) = record.content_references()? {
            *self.0.entry(key).or_default() += 1;
        }
        Ok(())
    }

    pub(super) fn add(&mut self, other: Self) {
        for (key, count) in other.0 {
            *self.0.entry(key).or_default() += count;
        }
    }

    /// Returns operations that only decrement the counts, without deleting any manifest or
    /// delta.
    pub(crate) fn into_ops(self) -> impl Iterator<Item = Op> {
        self.0.into_iter().map(|(key, count)| Op::Add(key, -count))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Decrements the counts. A manifest or delta with no remaining references is deleted
    /// immediately, together with its own references. If it is in use or the transaction is full, it
    /// is left for garbage collection.
    pub(super) async fn into_release(mut self, zone: &Shared) -> Result<Release> {
        let mut release = Release::default();
        let view = zone.view(At::Latest).await?;
        let enough = zone.metastore.limits().txn_items_max / RELEASE_SHARE;
        let removal = deltas::remove_unused(&view, &mut self.0, enough, Readers::Spared).await?;
        (release.guards, release.ops) = (removal.guards, removal.ops);
        for (key, count) in self.0 {
            if key.first() == Some(&keys::MANIFEST_TAG) && release.ops.len() < enough {
                let etag = keys::parse_references(&key)?;
                let locked = zone.content.pins.lock(&etag);
                let value = view.get(&key).await?;
                if let (Some(locked), Some(value)) = (locked, value)
                    && number(&value) == count
                    && !zone.content.pins.is_read(&etag)
                    && let chunks = manifest_release(&view, &etag).await?
                    && release.ops.len() + chunks.len() <= enough
                {
                    release.ops.extend(chunks);
                    release.ops.push(Op::Delete(key.clone()));
                    release.guards.push(Guard::RevisionIs(key, value.revision));
                    release.locked.push(locked);
                    continue;
                }
            }
            release.ops.push(Op::Add(key, -count));
        }
        Ok(release)
    }

    /// Counts the blobs that would have no references left.
    pub(super) async fn blobs(mut self, zone: &Shared) -> Result<Blobs> {
        let view = zone.view(At::Latest).await?;
        deltas::remove_unused(&view, &mut self.0, usize::MAX, Readers::Ignored).await?;
        self.0.retain(|key, _| !deltas::is_count(key));
        let is_manifest = |key: &Bytes| key.first() == Some(&keys::MANIFEST_TAG);
        let manifests: Vec<Bytes> = self
            .0
            .keys()
            .filter(|key| is_manifest(key))
            .cloned()
            .collect();
        for key in manifests {
            let count = self.0.remove(&key).unwrap_or_default();
            if view
                .get(&key)
                .await?
                .is_some_and(|value| number(&value) <= count)
            {
                for (_, chunk) in chunks(&view, &keys::parse_references(&key)?).await? {
                    *self.0.entry(keys::references(&chunk)).or_default() += 1;
                }
            }
        }
        let mut blobs = Blobs::default();
        for (key, count) in self.0 {
            if view
                .get(&key)
                .await?
                .is_some_and(|value| number(&value) <= count)
            {
                let etag: Etag = keys::parse_references(&key)?;
                match zone.content.objects.head(&blob_key(&etag)).await {
                    Ok(blob) => blobs.add(blob.size),
                    Err(error) if error.kind() == Kind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(blobs)
    }
}
