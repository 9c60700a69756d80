//! Deletes orphans, which are the objects that failed uploads and failed deletes leave behind.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Freshness, Guard, PutMode, Result};
use serde::{Deserialize, Serialize};

use super::epoch::Epoch;
use super::index::{self, SWEEP, object_row, use_reserve};
use super::objects::{BLOBS, DESTROYED, Objects, PAGE, epoch_of};
use super::{SharedBucket, Zone, count};

/// The interval between two sweeps of a zone.
const EVERY_NANOS: u64 = 24 * 3600 * 1_000_000_000;

#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// When the last page was swept, in nanoseconds since 1970.
    time: i64,
    /// The name after which an unfinished sweep resumes.
    after: Option<String>,
}

#[nexus_macros::compile_once]
impl Zone {
    pub(super) async fn sweep_if_due(&self) -> Result<()> {
        let row = self.index.get(SWEEP).await?;
        let last: Progress = row
            .as_ref()
            .map(index::decode)
            .transpose()?
            .unwrap_or_default();
        let is_due = last.after.is_some() || self.is_long_ago(last.time);
        if is_due && self.check_location().await? {
            self.sweep(last.after).await?;
        }
        Ok(())
    }

    pub(super) async fn sweep(&self, after: Option<String>) -> Result<()> {
        let (epoch, mut after) = (self.epoch().await?, after);
        loop {
            let names = self.objects.list(BLOBS, after.as_deref(), PAGE).await?;
            after = names.last().cloned();
            self.delete_orphans(&epoch, names).await?;
            if after.is_none() && self.objects.is_root() {
                self.sweep_destroyed().await?;
            }
            let progress = Progress {
                time: self.bucket.config.clock.now().0,
                after: after.clone(),
            };
            let ops = vec![index::put(SWEEP, &progress), use_reserve()];
            self.commit(&epoch, Vec::new(), ops).await?;
            if after.is_none() {
                return Ok(());
            }
        }
    }
}

impl Zone {
    async fn delete_orphans(&self, epoch: &Epoch, mut names: Vec<String>) -> Result<()> {
        // The index is read afterwards, because a name enters it before it stops being pending.
        let known = epoch.protected_below..=epoch.number;
        names.retain(|name| {
            epoch_of(name).is_some_and(|number| known.contains(&number))
                && !epoch.pending.lock().contains(name)
        });
        if names.is_empty() {
            return Ok(());
        }
        let keys: Vec<_> = names.iter().map(|name| object_row(name)).collect();
        let rows = self
            .index
            .rows()?
            .get_many(&keys, Freshness::Linearizable)
            .await?;
        let mut rows = rows.into_iter();
        names.retain(|_| rows.next() == Some(None));
        if names.is_empty() {
            return Ok(());
        }
        self.check_writer(epoch).await?;
        let absent: Vec<_> = names
            .iter()
            .map(|name| Guard::Absent(object_row(name)))
            .collect();
        self.commit(epoch, absent, vec![use_reserve()]).await?;
        let orphans = names.len() as u64;
        self.objects.delete_all(names).await?;
        count(&self.bucket.counts.orphans, orphans);
        Ok(())
    }

    /// Deletes the uploads that arrived after their zone was destroyed.
    async fn sweep_destroyed(&self) -> Result<()> {
        let mut after: Option<String> = None;
        loop {
            let names = self.objects.list(DESTROYED, after.as_deref(), PAGE).await?;
            if names.is_empty() {
                return Ok(());
            }
            for name in names {
                let id = &name[DESTROYED.len()..];
                if !self.is_restored(id).await? {
                    empty(&Objects::of(&self.bucket, id)).await?;
                }
                let note = self.objects.head(&name).await?;
                if note.is_some_and(|note| self.is_long_ago(note.modified.0)) {
                    self.objects.delete(&name).await?;
                }
                after = Some(name);
            }
        }
    }

    fn is_long_ago(&self, time: i64) -> bool {
        self.bucket.config.clock.now().0.abs_diff(time) >= EVERY_NANOS
    }
}

/// Deletes the objects of a zone, and makes the root zone's next sweeps do so again.
pub(super) async fn destroy(bucket: &Arc<SharedBucket>, id: &str) -> Result<()> {
    // The root zone's empty id makes this name invalid, so the whole prefix is never emptied.
    let (root, note) = (Objects::of(bucket, ""), format!("{DESTROYED}{id}"));
    root.put(&note, Bytes::new(), PutMode::Overwrite).await?;
    empty(&Objects::of(bucket, id)).await
}

async fn empty(objects: &Objects) -> Result<()> {
    let mut after: Option<String> = None;
    loop {
        let names = objects.list("", after.as_deref(), PAGE).await?;
        after = names.last().cloned();
        if after.is_none() {
            return Ok(());
        }
        objects.delete_all(names).await?;
    }
}
