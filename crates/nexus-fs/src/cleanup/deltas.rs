//! Follows the references of deltas, to find what a content depends on and to remove the deltas
//! that nothing uses any more.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, Kind, Op, Result};

use crate::cleanup::manifests::{chunks, is_zero, number, page};
use crate::content::Delta;
use crate::etag::Etag;
use crate::keys;
use crate::records::{InodeRecord, place};
use crate::shared::Shared;
use crate::types::At;
use crate::view::View;

/// Removing deltas or manifests may use one in this many of a transaction's items. A few large
/// files can have more chunks than fit in one transaction.
pub(crate) const RELEASE_SHARE: usize = 4;

/// What some contents consist of.
#[derive(Default)]
pub(crate) struct Dependencies {
    /// The deltas and the blobs or manifests below them, each with its [`place`].
    chain: HashSet<(Etag, u32)>,
    /// The blobs of the deltas. Unrelated files share those that hold only zeros.
    delta_blobs: HashSet<Etag>,
}

impl Dependencies {
    pub(crate) async fn of(view: &View<'_>, record: &InodeRecord) -> Result<Self> {
        let mut all = Self::default();
        all.add_content(view, record).await?;
        Ok(all)
    }

    pub(crate) async fn add_content(
        &mut self,
        view: &View<'_>,
        record: &InodeRecord,
    ) -> Result<()> {
        match record.stored_content() {
            Ok(Some(etag)) => self.add(view, (etag, record.place)).await,
            // Verification reports a record that cannot be read.
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Adds a blob, a manifest, or a delta with everything below it that can still be found.
    pub(crate) async fn add(&mut self, view: &View<'_>, mut next: (Etag, u32)) -> Result<()> {
        while self.chain.insert(next)
            && let (id, place::DELTA) = next
            && let Some(delta) = readable(view, &id).await?
        {
            self.delta_blobs.extend(delta.blobs.iter());
            next = delta.parent;
        }
        Ok(())
    }

    /// Returns whether one of these contents is stored on top of the same content as one of `other`.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        !self.chain.is_disjoint(&other.chain)
    }

    /// Returns the blobs, including the chunks of the manifests.
    pub(crate) async fn blobs(&self, view: &View<'_>) -> Result<Vec<Etag>> {
        let mut blobs = Vec::from_iter(self.delta_blobs.iter().copied());
        for (etag, place) in &self.chain {
            match *place {
                place::DELTA => {}
                place::CHUNKS => {
                    let listed = chunks(view, etag).await?;
                    blobs.extend(listed.into_iter().map(|(_, chunk)| chunk));
                }
                _ => blobs.push(*etag),
            }
        }
        Ok(blobs)
    }
}

/// Returns a delta unless it is gone or damaged. Damage must not stop an erasure or a collection.
async fn readable(view: &View<'_>, id: &Etag) -> Result<Option<Arc<Delta>>> {
    match view.tree.content.delta(id).await {
        Ok(delta) => Ok(Some(delta)),
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The guards and operations that remove deltas.
#[derive(Default)]
pub(crate) struct Removal {
    pub guards: Vec<Guard>,
    pub ops: Vec<Op>,
    /// Whether more deltas could have been removed in a larger transaction.
    is_cut_short: bool,
}

/// Whether a removal leaves the deltas that a stream is reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readers {
    Spared,
    Ignored,
}

/// Removes the deltas that have no references left after `decrements`, which is keyed by the rows
/// of reference counts. Their own references are added to `decrements`, so their parents may be
/// removed too. The caller must apply the remaining decrements in the same transaction.
///
/// No pin is needed: a writer that builds on a delta is guarded by the delta's count, and changes
/// it.
pub(crate) async fn remove_unused(
    view: &View<'_>,
    decrements: &mut BTreeMap<Bytes, i64>,
    items_max: usize,
    readers: Readers,
) -> Result<Removal> {
    let mut removal = Removal::default();
    let mut waiting: Vec<Bytes> = decrements
        .keys()
        .filter(|key| is_count(key))
        .cloned()
        .collect();
    let mut items = 0;
    while let Some(key) = waiting.pop() {
        if items >= items_max {
            removal.is_cut_short = true;
            break;
        }
        let Some(decrement) = decrements.get(&key).copied() else {
            continue;
        };
        let Some(count) = view
            .get(&key)
            .await?
            .filter(|count| number(count) == decrement)
        else {
            continue;
        };
        let id = keys::parse_references(&key)?;
        if readers == Readers::Spared && view.tree.content.pins.is_read(&id) {
            continue;
        }
        let delta = readable(view, &id).await?;
        if delta.is_none() {
            tracing::warn!(%id, "removing a damaged delta; the contents below it cannot be found, and stay in the store");
        }
        view.tree.content.forget_delta(&id);
        decrements.remove(&key);
        removal
            .ops
            .extend([Op::Delete(keys::delta(&id)), Op::Delete(key.clone())]);
        removal.guards.push(Guard::RevisionIs(key, count.revision));
        items += 3;
        for held in delta.iter().flat_map(|delta| delta.references()) {
            if is_count(&held) {
                waiting.push(held.clone());
            }
            *decrements.entry(held).or_default() += 1;
            items += 1;
        }
    }
    Ok(removal)
}

/// Returns whether a row key is that of a delta's reference count.
pub(crate) fn is_count(key: &[u8]) -> bool {
    key.first() == Some(&keys::DELTA_COUNT_TAG)
}

/// Removes all deltas whose reference count is zero, and those that only they refer to.
pub(crate) async fn release_all(zone: &Shared) -> Result<()> {
    let view = zone.view(At::Latest).await?;
    let mut again = true;
    while std::mem::take(&mut again) {
        let mut range = keys::all_delta_references();
        while let Some((entries, next)) = page(&view, &range).await? {
            range.start = next;
            let unused = entries.into_iter().filter(|entry| is_zero(&entry.value));
            let unused = unused.map(|entry| entry.key).collect();
            again |= release(zone, unused, Readers::Ignored).await?;
        }
    }
    Ok(())
}

/// Removes unreferenced deltas, by the row keys of their counts, in one transaction. Returns whether
/// another transaction could remove more.
pub(crate) async fn release(zone: &Shared, counts: Vec<Bytes>, readers: Readers) -> Result<bool> {
    let view = zone.view(At::Latest).await?;
    let items_max = zone.metastore.limits().txn_items_max / RELEASE_SHARE;
    let mut decrements = counts.into_iter().map(|key| (key, 0)).collect();
    let mut removal = remove_unused(&view, &mut decrements, items_max, readers).await?;
    if removal.ops.is_empty() {
        return Ok(false);
    }
    let rest = decrements.into_iter().filter(|(_, by)| *by > 0);
    removal.ops.extend(rest.map(|(key, by)| Op::Add(key, -by)));
    let _lowered = zone.content.candidates.lowered_by(&removal.ops);
    // After a conflict, these deltas wait for the next collection.
    let committed = zone.commit_rows(removal.guards, removal.ops, Durability::Sync);
    Ok(committed.await?.is_some() && removal.is_cut_short)
}
