//! The recovery window, for a metastore that can be restored to an earlier time without its bucket.
//!
//! An object that the index no longer needs is *retired*: it keeps the row that protects it from the
//! sweep, and gains one that says since when. A destroyed zone has no rows left, so a note in the
//! bucket retires it. Both are deleted when the window has passed, or by an erasure.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_kernel::{Freshness, KeyRange, ObjectKey, Op, PutMode, Result, Scan};
use serde::{Deserialize, Serialize};

use super::index::{self, Indexed, RETIRED, object_row, retired_row};
use super::objects::{Objects, PAGE, RETIRED_ZONES};
use super::{SharedBucket, Zone, sweep};

/// Returns whether the database has the zone with this id.
pub type HasZone = dyn Fn(String) -> BoxFuture<'static, Result<bool>> + Send + Sync;

/// How long a [`SharedBucket`] keeps deleted contents.
pub struct RecoveryWindow {
    /// With zero, nothing is kept, and what an earlier window kept is deleted.
    pub length: Duration,
    /// Finds the destroyed zones that a restore has brought back.
    pub has_zone: Box<HasZone>,
}

#[derive(Serialize, Deserialize)]
struct Retired {
    object: String,
    /// In nanoseconds since 1970.
    since: i64,
}

/// Selects retired objects.
#[derive(Clone, Copy)]
pub(super) enum Purge<'a> {
    Expired,
    /// The former objects of one blob.
    Blob(&'a ObjectKey),
    /// All that may hold an erased file. Nothing records which file a collected content belonged to.
    All,
}

/// Keeps the objects of a destroyed zone until the window has passed, or until an erasure in the root
/// zone or in a zone of the same name.
pub(super) async fn retire(bucket: &Arc<SharedBucket>, id: &str) -> Result<()> {
    let (root, note) = (Objects::of(bucket, ""), format!("{RETIRED_ZONES}{id}"));
    root.put(&note, Bytes::new(), PutMode::Overwrite).await
}

impl SharedBucket {
    pub(super) fn window(&self) -> Option<Duration> {
        Some(self.recovery.as_ref()?.length).filter(|length| !length.is_zero())
    }

    fn has_expired(&self, since: i64) -> bool {
        let age = u64::try_from(self.config.clock.now().0.saturating_sub(since)).unwrap_or(0);
        self.window()
            .is_none_or(|length| Duration::from_nanos(age) >= length)
    }
}

impl Zone {
    /// Returns the operation that gives up the object of a deleted or replaced blob.
    pub(super) fn release(&self, key: &ObjectKey, dead: &Indexed) -> Op {
        if self.bucket.window().is_none() {
            return Op::Delete(object_row(&dead.object));
        }
        let retired = Retired {
            object: dead.object.clone(),
            since: self.bucket.config.clock.now().0,
        };
        index::put(retired_row(key, &dead.object), &retired)
    }

    /// Deletes retired objects.
    #[nexus_macros::compile_once]
    pub(super) async fn purge(&self, which: Purge<'_>) -> Result<()> {
        if self.bucket.recovery.is_none() {
            return Ok(());
        }
        self.purge_objects(which).await?;
        match which {
            Purge::Blob(_) => Ok(()),
            Purge::Expired if !self.objects.is_root() => Ok(()),
            _ => self.purge_zones(which).await,
        }
    }

    async fn purge_objects(&self, which: Purge<'_>) -> Result<()> {
        let mut range = KeyRange::prefix(match which {
            Purge::Blob(key) => retired_row(key, ""),
            _ => RETIRED.into(),
        });
        loop {
            let scan = Scan::forward(range.clone(), PAGE);
            let page = self
                .index
                .rows()?
                .scan(scan, Freshness::Linearizable)
                .await?;
            let (mut ops, mut names) = (Vec::new(), Vec::new());
            for row in page.entries {
                range.start = [&row.key[..], &[0]].concat().into();
                let Retired { object, since } = index::decode(&row.value)?;
                if !matches!(which, Purge::Expired) || self.bucket.has_expired(since) {
                    ops.extend([row.key, object_row(&object)].map(Op::Delete));
                    names.push(object);
                }
            }
            if !names.is_empty() {
                let epoch = self.epoch().await?;
                self.check_writer(&epoch).await?;
                self.commit(&epoch, Vec::new(), ops).await?;
                self.objects.delete_all(names).await?;
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    async fn purge_zones(&self, which: Purge<'_>) -> Result<()> {
        let (root, mut after) = (Objects::of(&self.bucket, ""), None::<String>);
        loop {
            let notes = root.list(RETIRED_ZONES, after.as_deref(), PAGE).await?;
            after = notes.last().cloned();
            for note in notes {
                let id = &note[RETIRED_ZONES.len()..];
                let is_selected = match which {
                    Purge::Expired => root
                        .head(&note)
                        .await?
                        .is_some_and(|it| self.bucket.has_expired(it.modified.0)),
                    _ => self.objects.is_root() || self.objects.is_namesake_of(id),
                };
                if !is_selected {
                    continue;
                }
                self.check_writer(&*self.epoch().await?).await?;
                if !self.is_restored(id).await? {
                    sweep::destroy(&self.bucket, id).await?;
                }
                root.delete(&note).await?;
            }
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns whether a restore of the database has brought a destroyed zone back.
    pub(super) async fn is_restored(&self, id: &str) -> Result<bool> {
        match &self.bucket.recovery {
            Some(recovery) => (recovery.has_zone)(id.to_owned()).await,
            None => Ok(false),
        }
    }
}
