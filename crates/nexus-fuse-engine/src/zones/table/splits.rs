//! Follows inodes into a zone that is split off, without the kernel noticing.
//!
//! A split keeps inode numbers, so an inode that its zone no longer has is looked for in the zones that
//! were split off from it. The mount point takes over the kernel's number for the directory.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use nexus_kernel::{Result, Revision};
use nexus_types::Ino;
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;

use super::{Entered, Numbers, Table, ZoneId};
use crate::coherence::{OnSplit, Split};
use crate::zones::file::MovableFile;

pub(super) struct SplitOff {
    from: ZoneId,
    first_new: Ino,
}

/// The open files, which must move before anything else uses the new zone, because they may have
/// buffered writes.
#[derive(Default)]
pub(super) struct Following {
    files: Mutex<HashMap<usize, Weak<MovableFile>>>,
    /// The number of splits after which the open files have not been moved yet.
    pending: AtomicU64,
    moving: AsyncMutex<()>,
}

pub(super) fn on_split(table: &Weak<Table>, zone: ZoneId) -> OnSplit {
    let table = Weak::clone(table);
    Box::new(move |split| {
        if let Some(table) = table.upgrade()
            && let Some(point) = table.add_split(zone, split)
        {
            tokio::spawn(async move {
                // Only the new zone's feed invalidates what the kernel has cached of it.
                if let Err(error) = table.enter(point).await {
                    tracing::warn!(?error, "cannot open a zone that was split off");
                }
                table.move_open_files().await;
            });
        }
    })
}

impl Numbers {
    /// Returns the zone that had an inode before the splits that this mount has seen.
    pub(super) fn first_zone(&self, zone: ZoneId, ino: Ino) -> ZoneId {
        self.earlier_zones(zone, ino).last().unwrap_or(zone)
    }

    fn earlier_zones(&self, mut zone: ZoneId, ino: Ino) -> impl Iterator<Item = ZoneId> {
        std::iter::from_fn(move || {
            let split = self.splits.get(&zone?)?;
            zone = split.from;
            (ino != Ino::ROOT && ino.0 < split.first_new.0).then_some(zone)
        })
    }

    /// Returns the mount points of the zones to which an inode may have moved.
    fn later_zones(&self, zone: ZoneId, ino: Ino) -> Vec<Ino> {
        let descends = |point: &Ino| self.earlier_zones(Some(*point), ino).any(|it| it == zone);
        self.splits.keys().copied().filter(descends).collect()
    }
}

impl Table {
    /// Returns the kernel's number for the mount point, unless the split is known already.
    fn add_split(&self, from: ZoneId, split: Split) -> Option<Ino> {
        let mut numbers = self.numbers.write();
        let point = numbers.allocate(from, split.directory)?;
        // A peer must not be able to make a mount point out of one of its ancestors.
        if numbers.points.contains_key(&point) {
            return None;
        }
        let first_new = split.first_new;
        numbers.points.insert(point, self.new_point(point));
        numbers.splits.insert(point, SplitOff { from, first_new });
        numbers.former.insert((from, split.point), point);
        numbers.moved.insert(point, (from, split.point));
        self.following.pending.fetch_add(1, Ordering::AcqRel);
        Some(point)
    }

    /// Learns of a zone's splits up to a revision, or of all so far.
    pub(in crate::zones) async fn find_splits(
        &self,
        zone: Option<&Entered>,
        until: Option<Revision>,
    ) -> Result<()> {
        let (volume, news) = match zone {
            Some(zone) => (&zone.volume, &zone.point.news),
            None => (&self.home, &self.home_news),
        };
        if !volume.shares_locks() {
            return Ok(());
        }
        let until = match until {
            Some(until) => until,
            None => volume.revision().await?,
        };
        news.find_splits(&**volume, until).await
    }

    /// Looks for an inode that its zone no longer has, and updates its [place](Self::place).
    pub(in crate::zones) async fn follow(&self, ino: Ino) -> Result<()> {
        if !self.look_in_later_zones(ino).await {
            let (zone, _) = self.locate(ino).await?;
            self.find_splits(zone.as_deref(), None).await?;
            self.look_in_later_zones(ino).await;
        }
        Ok(())
    }

    async fn look_in_later_zones(&self, ino: Ino) -> bool {
        let (zone, inner) = self.place(ino);
        let points = self.numbers.read().later_zones(zone, inner);
        for point in points {
            if let Ok(Some(later)) = self.enter(point).await
                && later.volume.getattr(inner).await.is_ok()
            {
                return self.shown(Some(&later), inner).is_ok();
            }
        }
        false
    }

    pub(in crate::zones) fn add_file(&self, file: &Arc<MovableFile>) {
        let mut files = self.following.files.lock();
        files.insert(Arc::as_ptr(file).addr(), Arc::downgrade(file));
    }

    pub(in crate::zones) fn remove_file(&self, file: &MovableFile) {
        let mut files = self.following.files.lock();
        files.remove(&std::ptr::from_ref(file).addr());
    }

    pub(in crate::zones) fn open_files(&self) -> Vec<Arc<MovableFile>> {
        let files = self.following.files.lock();
        files.values().filter_map(Weak::upgrade).collect()
    }

    /// Returns once the open files have followed the splits that are known.
    pub(in crate::zones) async fn move_open_files(&self) {
        if self.following.pending.load(Ordering::Acquire) > 0 {
            Box::pin(self.move_open_files_now()).await;
        }
    }

    async fn move_open_files_now(&self) {
        let _moving = self.following.moving.lock().await;
        let pending = self.following.pending.load(Ordering::Acquire);
        if pending == 0 {
            return;
        }
        for file in self.open_files() {
            self.look_in_later_zones(file.ino).await;
            if let Err(error) = file.reopen().await {
                // The file's next request tries again, and reports the error to its program.
                tracing::warn!(?error, ino = %file.ino, "cannot reopen a file after a split");
            }
        }
        self.following.pending.fetch_sub(pending, Ordering::AcqRel);
    }
}
