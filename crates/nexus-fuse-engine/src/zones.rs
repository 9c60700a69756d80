//! Shows the zones that are mounted inside a zone as ordinary directories.
//!
//! Each mounted zone is a [`Volume`] of its own, which is opened when a program first looks inside
//! its mount point. [`table`] gives its inodes numbers that no other zone uses. A mount point keeps
//! its own inode and attributes, so it can be listed while its zone is unreachable.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::BoxStream;
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_types::time::nanos;
use nexus_types::{
    At, DirEntry, Ino, KeyPresence, NewInode, OpenMode, QuotaUse, Record, Replace, Replicated,
    SetAttributes, Stat, Version,
};

use crate::volume::{Caller, Coverage, Name, Volume, VolumeFile, different_zones};

use file::{MovableFile, Opened};
use table::{Entered, Table, ZoneId};
pub(crate) use table::{Evidence, Place, new_numbering};

mod file;
mod renaming;
mod table;

/// A volume extended with the zones that are mounted in it.
#[derive(Clone)]
pub(crate) struct WithZones {
    home: Arc<dyn Volume>,
    caller: Option<Caller>,
    table: Arc<Table>,
}

/// An inode, with its number in its own zone.
struct Located {
    volume: Arc<dyn Volume>,
    ino: Ino,
    /// `None` in the outermost zone.
    zone: Option<Arc<Entered>>,
}

impl Located {
    /// Notes that the zone is about to be changed.
    fn for_change(self) -> Self {
        if let Some(zone) = &self.zone {
            zone.is_changed.store(true, Ordering::Release);
        }
        self
    }

    fn zone_id(&self) -> ZoneId {
        self.zone.as_deref().map(Entered::point)
    }
}

/// Returns whether an error says that a zone has no such inode.
fn is_gone(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.fact("ino").is_some()
}

impl WithZones {
    pub(crate) fn new(home: Arc<dyn Volume>) -> Self {
        Self {
            table: Table::new(Arc::clone(&home), At::Latest),
            home,
            caller: None,
        }
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(&self.table)
    }

    fn located(&self, zone: Option<Arc<Entered>>, ino: Ino) -> Located {
        let volume = match (&zone, &self.caller) {
            (None, _) => Arc::clone(&self.home),
            (Some(zone), None) => Arc::clone(&zone.volume),
            (Some(zone), Some(caller)) => zone.volume.acting_for(caller),
        };
        Located { volume, ino, zone }
    }

    async fn inode(&self, ino: Ino) -> Result<Located> {
        let (zone, ino) = self.table.locate(ino).await?;
        Ok(self.located(zone, ino))
    }

    /// Returns the directory that has the entries of `ino`. For a mount point, that is the mounted
    /// directory.
    async fn directory(&self, ino: Ino) -> Result<Located> {
        match self.table.enter(ino).await? {
            Some(zone) => {
                let top = zone.top;
                Ok(self.located(Some(zone), top))
            }
            None => self.inode(ino).await,
        }
    }

    /// Makes a request, and repeats it if it failed because one of its inodes has changed zones, or its
    /// zone was replaced.
    async fn following<T, F, const N: usize>(
        &self,
        inodes: [Ino; N],
        request: impl Fn() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut may_reopen = true;
        loop {
            self.table.move_open_files().await;
            self.table.await_arrival(&inodes).await;
            let before = inodes.map(|ino| (ino, self.table.place(ino)));
            let error = match request().await {
                Err(error) if is_gone(&error) || error.fact("zone_mount").is_some() => error,
                Err(error) => match new_numbering(&error) {
                    Some(numbering) if std::mem::take(&mut may_reopen) => {
                        for (ino, (zone, _)) in before {
                            for point in zone.into_iter().chain([ino]) {
                                self.table.close_outdated(point, numbering);
                            }
                        }
                        continue;
                    }
                    _ => return Err(error),
                },
                result => return result,
            };
            self.table.await_arrival(&inodes).await;
            if !Box::pin(self.has_any_moved(&before)).await {
                return Err(error);
            }
        }
    }

    async fn has_any_moved(&self, before: &[(Ino, (ZoneId, Ino))]) -> bool {
        for &(ino, place) in before {
            if self.table.place(ino) == place
                && let Err(error) = self.table.follow(ino).await
            {
                tracing::debug!(?error, %ino, "cannot find out whether a split has moved an inode");
            }
            if self.table.place(ino) != place {
                return true;
            }
        }
        false
    }

    async fn open_in_zone(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Opened> {
        let mut it = self.inode(ino).await?;
        if mode != OpenMode::Read || truncate {
            it = it.for_change();
        }
        let file = it.volume.open(it.ino, mode, truncate).await?;
        Ok(Opened {
            file,
            zone: it.zone,
        })
    }

    fn shown(&self, within: &Located, mut stat: Stat) -> Result<Stat> {
        stat.ino = self.table.shown(within.zone.as_deref(), stat.ino)?;
        if stat.is_dir() {
            self.table.note_directory(stat.ino);
        }
        Ok(stat)
    }

    /// Like [`shown`](Self::shown) for the inode that has `name`, and remembers a mount point.
    async fn found(&self, within: &Located, name: Name<'_>, stat: Stat) -> Result<Stat> {
        if stat.mount {
            let zone = within.zone.as_deref();
            Box::pin(self.table.find_splits(zone, Some(stat.revision))).await?;
        }
        let stat = self.shown(within, stat)?;
        if stat.mount {
            self.table.add_point(stat.ino, name);
        }
        Ok(stat)
    }
}

#[nexus_macros::forward(self.home)]
#[async_trait]
impl Volume for WithZones {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        Arc::new(Self {
            home: self.home.acting_for(caller),
            caller: Some(caller.clone()),
            table: self.table(),
        })
    }

    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>> {
        let at = match at {
            // Zones that are entered later must show the same moment.
            At::Ago(ago) => At::Time(self.now().plus_nanos(-nanos(ago))),
            at => at,
        };
        Ok(Arc::new(Self {
            home: self.home.as_of(at.clone()).await?,
            caller: None,
            table: Table::new(Arc::clone(&self.home), at),
        }))
    }

    async fn lookup(&self, name: Name<'_>) -> Result<Stat> {
        self.following([name.0], || async {
            let parent = self.directory(name.0).await?;
            let stat = parent.volume.lookup((parent.ino, name.1)).await?;
            self.found(&parent, name, stat).await
        })
        .await
    }

    async fn coverage(&self, (directory, name): Name<'_>) -> Option<Coverage> {
        let it = match (self.table.is_point(directory), self.table.place(directory)) {
            (true, _) => {
                let zone = self.table.already_open(directory)?;
                let top = zone.top;
                self.located(Some(zone), top)
            }
            (false, (Some(point), ino)) => self.located(Some(self.table.already_open(point)?), ino),
            (false, (None, ino)) => self.located(None, ino),
        };
        let Coverage { since, top, entry } = it.volume.coverage((it.ino, name)).await?;
        Some(Coverage {
            since,
            top: it.zone_id().unwrap_or(top),
            entry: entry.and_then(|ino| self.table.shown(it.zone.as_deref(), ino).ok()),
        })
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            self.shown(&it, it.volume.getattr(it.ino).await?)
        })
        .await
    }

    async fn stored_attributes(&self, ino: Ino) -> Result<Stat> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            self.shown(&it, it.volume.stored_attributes(it.ino).await?)
        })
        .await
    }

    async fn setattr(&self, ino: Ino, set: SetAttributes) -> Result<Stat> {
        self.following([ino], || async {
            let it = self.inode(ino).await?.for_change();
            self.shown(&it, it.volume.setattr(it.ino, set).await?)
        })
        .await
    }

    async fn make(&self, (parent, name): Name<'_>, new: NewInode) -> Result<Stat> {
        self.following([parent], || async {
            let parent = self.directory(parent).await?.for_change();
            self.shown(
                &parent,
                parent.volume.make((parent.ino, name), new.clone()).await?,
            )
        })
        .await
    }

    async fn unlink(&self, (parent, name): Name<'_>) -> Result<()> {
        self.following([parent], || async {
            let parent = self.directory(parent).await?.for_change();
            parent.volume.unlink((parent.ino, name)).await
        })
        .await
    }

    async fn rmdir(&self, (parent, name): Name<'_>) -> Result<()> {
        self.following([parent], || async {
            let parent = self.directory(parent).await?.for_change();
            parent.volume.rmdir((parent.ino, name)).await
        })
        .await
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        self.following([from.0, to.0], || async {
            let (source, target) = (
                self.directory(from.0).await?.for_change(),
                self.directory(to.0).await?,
            );
            if source.zone_id() != target.zone_id() {
                return Box::pin(self.rename_between([&source, &target], [from, to], replace))
                    .await;
            }
            let (from, to) = ((source.ino, from.1), (target.ino, to.1));
            source.volume.rename(from, to, replace).await
        })
        .await
    }

    async fn link(&self, ino: Ino, (parent, name): Name<'_>) -> Result<Stat> {
        self.following([ino, parent], || async {
            let (file, parent) = (
                self.inode(ino).await?.for_change(),
                self.directory(parent).await?,
            );
            if file.zone_id() != parent.zone_id() {
                return Err(different_zones());
            }
            self.shown(&file, file.volume.link(file.ino, (parent.ino, name)).await?)
        })
        .await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        self.following([directory], || async {
            let it = self.directory(directory).await?;
            let mut page = it.volume.readdir(it.ino, after, limit, details).await?;
            for entry in &mut page {
                entry.ino = self.table.shown(it.zone.as_deref(), entry.ino)?;
                if let Some(stat) = entry.stat.take() {
                    entry.stat = Some(self.found(&it, (directory, entry.name()), stat).await?);
                }
            }
            Ok(page)
        })
        .await
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            let parent = it.volume.parent_of(it.ino).await?;
            self.table.shown(it.zone.as_deref(), parent)
        })
        .await
    }

    async fn quotas(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        self.following([ino], || async {
            let it = self.directory(ino).await?;
            it.volume.quotas(it.ino).await
        })
        .await
    }

    async fn replication(&self, ino: Ino, revision: Option<Revision>) -> Result<Replicated> {
        self.following([ino], || async {
            let it = self.directory(ino).await?;
            it.volume.replication(it.ino, revision).await
        })
        .await
    }

    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            it.volume.metadata_value(it.ino, key).await
        })
        .await
    }

    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            it.volume.metadata_keys(it.ino).await
        })
        .await
    }

    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        self.following([ino], || async {
            let it = self.inode(ino).await?.for_change();
            it.volume
                .set_metadata_value(it.ino, key, value.clone(), must)
                .await
        })
        .await
    }

    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        self.following([ino], || async {
            let it = self.inode(ino).await?;
            it.volume.versions(it.ino, limit).await
        })
        .await
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        let open = || self.open_in_zone(ino, mode, truncate);
        loop {
            let opened = self.following([ino], open).await?;
            let file = MovableFile::new(self.clone(), ino, (mode, truncate), opened);
            // A rename that began in the meantime may not have seen this open file.
            self.table.await_arrival(&[ino]).await;
            if !file.is_left_behind().await {
                return Ok(file);
            }
        }
    }

    async fn sync(&self) -> Result<()> {
        // A zone that was only read is not asked, so a peer that is down fails no other zone's sync.
        let mut zones = self.table.entered();
        zones.retain(|zone| zone.is_changed.load(Ordering::Acquire));
        let volumes = zones.iter().map(|zone| &zone.volume).chain([&self.home]);
        let synced = join_all(volumes.map(|volume| volume.sync())).await;
        // A zone that was unmounted or replaced has nothing left that this mount could store.
        let has_ended =
            |error: &Error| error.fact("mount_ended").is_some() || new_numbering(error).is_some();
        let earlier = self.table.unreported_loss.lock().take();
        let mut failed = synced.into_iter().filter_map(Result::err).chain(earlier);
        failed.find(|error| !has_ended(error)).map_or(Ok(()), Err)
    }

    async fn end(&self) {
        let zones = self.table.entered();
        let mut ends = vec![self.home.end()];
        for zone in &zones {
            ends.push(zone.volume.end());
        }
        join_all(ends).await;
    }

    fn is_past(&self) -> bool;
    async fn revision(&self) -> Result<Revision>;
    fn now(&self) -> Timestamp;
    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>>;
    fn is_own(&self, record: &Record) -> bool;
    fn shares_locks(&self) -> bool;
    fn changes_until(&self, after: Revision, until: Revision)
    -> BoxStream<'static, Result<Record>>;
}
