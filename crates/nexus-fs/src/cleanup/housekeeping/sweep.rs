//! The sweep, which scans a zone for the garbage that is not among its candidates, such as what a
//! crash or another node has left.

use bytes::Bytes;
use nexus_kernel::{KeyRange, ObjectKey, Result};
use tokio::time::Instant;

use super::Housekeeping;
use super::state::Position;
use crate::cleanup::manifests::{PAGE, is_zero, page};
use crate::content::{BLOB_PREFIX, parse_blob_key};
use crate::keys;
use crate::types::At;

/// The number of rounds between an overflow of the candidates and the sweep that makes up for it.
const ROUNDS_AFTER_OVERFLOW: u32 = 10;

/// The row keys of the unreferenced contents in a page, and the next position.
type Swept = (Vec<Bytes>, Option<Position>);

#[nexus_macros::compile_once]
impl Housekeeping {
    /// Sweeps one page, and returns the candidates that it added. Returns `None` if no sweep is due.
    pub(super) async fn sweep_page(&self) -> Result<Option<Vec<Bytes>>> {
        let candidates = &self.zone.content.candidates;
        let mut sweep = self.state.sweep.lock().await;
        if candidates.take_overflow() {
            sweep.request(self.interval() * ROUNDS_AFTER_OVERFLOW);
        }
        if sweep.position.is_none() && sweep.due.take_if(|at| *at <= Instant::now()).is_some() {
            sweep.position = Some(Position::Counts(keys::all_delta_references()));
        }
        let Some(position) = sweep.position.clone() else {
            return Ok(None);
        };
        let _turn = self.zone.turn().await;
        let (unused, next) = match position {
            Position::Counts(range) => self.sweep_counts(range).await?,
            Position::Blobs { after } => self.sweep_blobs(after).await?,
        };
        unused.iter().for_each(|key| candidates.add(key.clone()));
        sweep.position = next;
        Ok(Some(unused))
    }

    async fn sweep_counts(&self, range: KeyRange) -> Result<Swept> {
        let (entries, next) = match page(&self.zone.view(At::Latest).await?, &range).await? {
            Some((entries, start)) => (entries, Position::Counts(KeyRange { start, ..range })),
            None if crate::cleanup::deltas::is_count(&range.start) => (
                Vec::new(),
                Position::Counts(keys::all_manifest_references()),
            ),
            None => (Vec::new(), Position::Blobs { after: None }),
        };
        let unused = entries.into_iter().filter(|entry| is_zero(&entry.value));
        Ok((unused.map(|entry| entry.key).collect(), Some(next)))
    }

    async fn sweep_blobs(&self, after: Option<ObjectKey>) -> Result<Swept> {
        let (objects, created) = (&self.zone.content.objects, self.zone.created().await?);
        let mut page = objects.list(BLOB_PREFIX, after.as_ref(), PAGE).await?;
        let (rows, times): (Vec<_>, Vec<_>) = page
            .objects
            .iter()
            .filter_map(|blob| Some((keys::references(&parse_blob_key(&blob.key)?), blob.modified)))
            .unzip();
        let counts = self.zone.counts(&rows).await?;
        // An uncounted blob that is older than the zone belongs to another metastore, which may
        // only be misplaced.
        let unused =
            rows.into_iter()
                .zip(times)
                .zip(counts)
                .filter_map(|((key, stored), count)| {
                    count
                        .map_or(stored >= created, |count| is_zero(&count))
                        .then_some(key)
                });
        let last = page.objects.pop().filter(|_| page.more);
        let next = last.map(|last| Position::Blobs {
            after: Some(last.key),
        });
        Ok((unused.collect(), next))
    }
}
