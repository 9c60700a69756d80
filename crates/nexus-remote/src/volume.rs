//! [`RemoteVolume`]: the operations on names, attributes and metadata of a zone on a remote node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::join;
use futures::stream::BoxStream;
use nexus_client::{Client, Inodes, MoveOptions, Opened, RelaxedChanges};
use nexus_fuse_engine::{
    Caller, Coverage, MountedVolume, Name, PastVolume, RenameAcross, Volume, VolumeFile,
};
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_types::{
    At, Conflicts, DirEntry, Ino, KeyPresence, NAME_BYTES_MAX, NewInode, NewKind, OpenMode,
    QuotaUse, Record, Replace, Replicated, SetAttributes, Stat, Version,
};

use crate::conflicts::conflicts_of;
use crate::convert;
use crate::directory_cache::{DirectoryCache, Found};
use crate::feed;
use crate::file::OpenFile;
use crate::leases::Need;
use crate::past::RemotePast;
use crate::remote_file::RemoteFile;
use crate::retry::{Retry, with_retries};
use crate::shared::Shared;

mod names;
mod reading;
mod start;

pub use start::Options;

/// A volume for a zone on a remote node.
pub struct RemoteVolume {
    client: Client,
    inodes: Inodes,
    /// The program whose changes the client sends.
    caller: Caller,
    /// The root, or the top directory of the key's proposal.
    top: Ino,
    shared: Arc<Shared>,
}

impl RemoteVolume {
    pub(crate) fn inodes(&self) -> &Inodes {
        &self.inodes
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Looks up a name without using the directory cache.
    pub(crate) async fn lookup_on_node(&self, (parent, name): Name<'_>) -> Result<Stat> {
        let at = latest();
        Stat::try_from(self.ask(|| self.inodes.lookup(parent.0, name, &at)).await?)
    }

    /// Makes an idempotent call, with retries.
    async fn ask<T, F>(&self, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        with_retries(self.shared.patience, |_| call()).await
    }

    pub(crate) fn cache(&self) -> &DirectoryCache {
        &self.shared.leases.cache
    }

    /// Returns whether cached attributes may lack the effect of writes through this volume.
    fn is_being_written(&self, ino: Ino) -> bool {
        self.shared.open.is_unsettled(ino.0)
    }

    fn open_file(&self, opened: &Opened, writes: bool) -> Arc<OpenFile> {
        let (shared, inodes) = (Arc::clone(&self.shared), self.inodes.clone());
        OpenFile::new(shared, inodes, opened, writes)
    }

    /// Wraps a file that was just opened for writing, sharing it with the inode's other writers.
    fn writer(&self, opened: &Opened) -> RemoteFile {
        let mut is_made = false;
        let file = self.shared.open.join(opened.stat.ino, || {
            is_made = true;
            self.open_file(opened, true)
        });
        if let (false, Some(handle)) = (is_made, opened.handle) {
            // Use the existing writers' handle and close the new one.
            self.shared.open.add_handle(handle);
            self.shared.open.close_handle(handle);
        }
        RemoteFile::new(file, opened.stat.version)
    }

    /// Returns `stat`, or fetches the attributes again if the file has unflushed writes.
    async fn settled(&self, stat: nexus_client::Stat) -> Result<Stat> {
        if self.is_being_written(Ino(stat.ino)) {
            return self.getattr(Ino(stat.ino)).await;
        }
        Stat::try_from(stat)
    }

    async fn read_directory(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        let (at, call) = (latest(), self.cache().begin_read());
        let page = || {
            self.inodes
                .read_directory(directory.0, after, limit, details, &at)
        };
        let entries = self.ask(page).await?.into_iter().map(convert::entry);
        let entries: Vec<_> = entries.collect::<Result<_>>()?;
        let stats = entries.iter().filter_map(|entry| entry.stat.as_ref());
        stats.for_each(|stat| call.told(stat));
        Ok(entries)
    }

    /// Opens a file that is still empty and that this volume has open for writing, without a call.
    /// The lease on its attributes shows that neither the file nor the key's rights have changed.
    fn join_writers(&self, ino: Ino) -> Option<RemoteFile> {
        let stored = self.cache().attributes(ino);
        let stored = stored.filter(|stored| stored.version == 1 && stored.size == 0)?;
        let file = self.shared.open.join_others(ino.0)?;
        Some(RemoteFile::new(file, stored.version))
    }
}

#[async_trait]
impl Volume for RemoteVolume {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        Arc::new(self.for_caller(caller))
    }

    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>> {
        let past = RemotePast::new(&self.inodes, Arc::clone(&self.shared), at);
        Ok(Arc::new(PastVolume(past.await?)))
    }

    fn is_past(&self) -> bool {
        false
    }

    async fn revision(&self) -> Result<Revision> {
        self.ask(|| self.client.revision()).await
    }

    fn now(&self) -> Timestamp {
        self.shared.clock.now()
    }

    async fn lookup(&self, (parent, name): Name<'_>) -> Result<Stat> {
        let mut cached = self.cache().lookup((parent, name));
        if let Found::NoListing = cached {
            self.shared.leases.try_lease(parent, Need::Lookup).await;
            cached = self.cache().lookup((parent, name));
        }
        match cached {
            Found::Stat(stat) if !self.is_being_written(stat.ino) => return Ok(*stat),
            // The node refuses a name that is too long with another error.
            Found::Missing if name.len() <= NAME_BYTES_MAX => return Err(missing(name)),
            _ => {}
        }
        let (at, call) = (latest(), self.cache().begin_read());
        let found = self.ask(|| self.inodes.lookup(parent.0, name, &at)).await?;
        self.settled(found).await.inspect(|stat| call.told(stat))
    }

    async fn coverage(&self, name: Name<'_>) -> Option<Coverage> {
        self.cache().coverage(name)
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        if !self.is_being_written(ino)
            && let Some(stat) = self.cache().attributes(ino)
        {
            return Ok(stat);
        }
        if let Some(stat) = self.shared.open.writer(ino.0).and_then(|it| it.predict()) {
            return Ok(stat);
        }
        let refused = match self.shared.open.settle(ino.0).await {
            Ok(Some(stat)) => return Stat::try_from(stat),
            Ok(None) => None,
            // A full disk is the writer's error. Others must be able to list and remove the file.
            Err(error) if error.kind() == Kind::LimitExceeded => self.shared.open.writer(ino.0),
            Err(error) => return Err(error),
        };
        let (at, call) = (latest(), self.cache().begin_read());
        let mut stat = Stat::try_from(self.ask(|| self.inodes.attributes(ino.0, &at)).await?)?;
        call.told(&stat);
        if let Some(writer) = refused {
            stat.size = writer.size().await;
        }
        Ok(stat)
    }

    async fn setattr(&self, ino: Ino, mut set: SetAttributes) -> Result<Stat> {
        if let (Some(size), Some(_)) = (set.size, self.shared.open.writer(ino.0)) {
            // Apply the resize in order with the buffered writes. It needs an open file of its own,
            // because the last writer may be closing the file right now.
            let file = self.open(ino, OpenMode::ReadWrite, false).await?;
            let resized = file.truncate(size).await;
            resized.and(file.close().await)?;
            set.size = None;
        }
        let writer = self.shared.open.writer(ino.0);
        if let Some(stat) = writer.and_then(|it| it.defer_attributes(set)) {
            return Ok(stat);
        }
        self.shared.open.settle(ino.0).await?;
        let call = self.cache().begin_change(&[], Some(ino));
        let stat = self.ask(|| self.inodes.set_attributes(ino.0, set)).await;
        self.shared.prefetching.invalidate(ino.0);
        Stat::try_from(stat?).inspect(|stat| call.told(stat))
    }

    async fn make(&self, at: Name<'_>, new: NewInode) -> Result<Stat> {
        let leases = new.kind == NewKind::Directory;
        self.make_on_node(at, &new, leases).await
    }

    async fn unlink(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, false).await
    }

    async fn rmdir(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, true).await
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        self.rename_on_node(from, to, replace).await.map(drop)
    }

    async fn rename_across(&self, name: Name<'_>, rename: &RenameAcross) -> Result<Option<Ino>> {
        let (client, outermost_id) = &self.shared.outermost;
        let id = if rename.is_for_outermost {
            outermost_id
        } else {
            &self.shared.request_id
        };
        let Caller { session, program } = &self.caller;
        let client = client.acting_for(session.as_deref(), program.as_deref());
        let client = client.with_header("x-request-id", id)?;
        let mounts = client.federation();
        for point in &rename.points {
            match self.ask(|| mounts.is_border(point)).await {
                Ok(false) => {}
                // The new error says that nothing was applied, even after a timeout.
                Err(error) if error.kind() == Kind::Unavailable => {
                    return Err(
                        Error::unavailable("cannot list the mounts; try again").because(error)
                    );
                }
                _ => {
                    let error = Error::unsupported("the rename leaves the tree; copy instead");
                    return Err(error.with("zone_mount", point));
                }
            }
        }
        let options = MoveOptions {
            replace: rename.replace,
            ..MoveOptions::default()
        };
        let _call = self.cache().begin_change(&[name], None);
        // The client repeats the call itself, under an idempotency key.
        let renamed = client.rename(&rename.from, &rename.to, options);
        let changed = Retry::new(self.shared.patience).once(renamed).await?;
        for warning in &changed.warnings {
            tracing::warn!(warning, "a move may have widened access");
        }
        let ino = changed.stat.map(|stat| Ino(stat.ino));
        Ok(ino.inspect(|ino| self.shared.prefetching.invalidate(ino.0)))
    }

    async fn link(&self, ino: Ino, to: Name<'_>) -> Result<Stat> {
        let linked = self.link_on_node(ino, to).await?;
        self.settled(linked).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        if after.is_none() && !self.cache().has_listing(directory) {
            self.shared.leases.try_lease(directory, Need::Listing).await;
        }
        let mut entries = match self.cache().page(directory, after, limit, details) {
            Some(entries) => entries,
            None => {
                self.read_directory(directory, after, limit, details)
                    .await?
            }
        };
        for entry in &mut entries {
            if entry.stat.is_some() && self.is_being_written(entry.ino) {
                entry.stat = Some(self.getattr(entry.ino).await?);
            }
        }
        Ok(entries)
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        // The kernel asks for the parent of a directory when it begins to list it.
        if !self.cache().has_listing(ino) {
            self.shared.leases.try_lease(ino, Need::Listing).await;
        }
        if let Some(parent) = self.cache().parent_of(ino) {
            return Ok(parent);
        }
        let at = latest();
        let parent = self.ask(|| self.inodes.parent_of(ino.0, &at));
        parent.await.map(Ino)
    }

    async fn quotas(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        self.inodes.quotas(ino.0).await
    }

    async fn replication(&self, _ino: Ino, revision: Option<Revision>) -> Result<Replicated> {
        let revision = match revision {
            Some(revision) => revision,
            None => self.revision().await?,
        };
        self.ask(|| self.client.replication("/", revision)).await
    }

    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        let at = latest();
        self.ask(|| self.inodes.metadata_value(ino.0, key, &at))
            .await
    }

    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        let at = latest();
        self.ask(|| self.inodes.metadata_keys(ino.0, &at)).await
    }

    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        let set = |again| {
            // On a retry, an earlier attempt may already have made the precondition false.
            let must = if again { KeyPresence::Any } else { must };
            self.inodes
                .set_metadata_value(ino.0, key, value.clone(), must)
        };
        let _call = self.cache().begin_change(&[], Some(ino));
        with_retries(self.shared.patience, set).await
    }

    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        let (at, limit) = (latest(), convert::page(limit));
        let versions = self.ask(|| self.inodes.versions(ino.0, limit, &at));
        let versions = versions.await?.into_iter().map(Version::try_from);
        versions.collect()
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        let writes = mode != OpenMode::Read;
        let file = match self.shared.open.take_made(ino.0) {
            Some(opened) if writes => {
                let file = self.writer(&opened);
                file.note_created(opened.stat.created);
                file
            }
            Some(opened) => RemoteFile::new(self.open_file(&opened, false), opened.stat.version),
            None if writes => match self.join_writers(ino) {
                Some(file) => file,
                None => {
                    let opened = self.ask(|| self.inodes.open(ino.0, true, 0));
                    self.writer(&opened.await?)
                }
            },
            None => self.open_to_read(ino).await?,
        };
        let file = Arc::new(file);
        if truncate {
            file.truncate(0).await?;
        }
        Ok(file)
    }

    async fn sync(&self) -> Result<()> {
        self.shared.unsynced.sync_directory().await
    }

    async fn end(&self) {
        let released = self.shared.leases.release();
        join(released, self.shared.open.closing.drain()).await;
    }

    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>> {
        let shared = Arc::clone(&self.shared);
        shared.unsynced.reached(after);
        // Invalidate prefetched bytes before the kernel is notified of the change. Otherwise the
        // kernel would read the stale bytes again and cache them.
        let hear = move |record: &Result<Record>| match record {
            Ok(record) if shared.is_own(record) => shared.unsynced.reached(record.revision),
            Ok(record) => {
                shared.unsynced.reached(record.revision);
                for change in &record.changes {
                    shared.prefetching.invalidate(change.ino.0);
                }
                shared.leases.heard(record);
            }
            Err(_) => {
                shared.prefetching.invalidate_all();
                shared.leases.cache.clear();
            }
        };
        feed::changes(self.client.clone(), after)
            .inspect(hear)
            .boxed()
    }

    fn is_own(&self, record: &Record) -> bool {
        self.shared.is_own(record)
    }

    fn shares_locks(&self) -> bool {
        self.shared.locks.is_some()
    }

    fn changes_until(
        &self,
        after: Revision,
        until: Revision,
    ) -> BoxStream<'static, Result<Record>> {
        self.shared.prefetching.invalidate_all();
        self.cache().clear();
        feed::changes_until(self.client.clone(), after, until)
    }

    fn top(&self) -> Ino {
        self.top
    }

    fn numbering(&self) -> u64 {
        nexus_client::numbering_of(&self.shared.request_id).unwrap_or_default()
    }

    fn conflicts(&self) -> Option<Arc<dyn Conflicts>> {
        let id = format!("{}.conflicts", self.shared.request_id);
        let client = self.shared.client.clone().with_header("x-request-id", &id);
        client.ok().map(conflicts_of)
    }

    async fn enter(&self, point: Ino) -> Result<MountedVolume> {
        let (volume, top) = self.enter_remote(point).await?;
        let volume = Arc::new(volume);
        Ok(MountedVolume { volume, top })
    }
}

/// Returns the error for a name that a lease shows to be unused.
pub(crate) fn missing(name: &str) -> Error {
    Error::not_found("no such file or directory").with("name", name.escape_debug())
}

fn latest() -> nexus_client::At {
    nexus_client::At::latest()
}
