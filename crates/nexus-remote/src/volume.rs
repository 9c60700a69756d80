//! [`RemoteVolume`]: the operations on names, attributes and metadata of a zone on a remote node.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_client::{Client, Inodes, LogQuery, Opened, PrincipalKind};
use nexus_fuse_engine::{Caller, MountedVolume, Name, PastVolume, Volume, VolumeFile};
use nexus_kernel::{Durability, Error, Kind, Result, Revision, Timestamp};
use nexus_service_api::Clock;
use nexus_types::{
    At, DirEntry, Ino, KeyPresence, NAME_BYTES_MAX, NewInode, NewKind, OpenMode, Record, Replace,
    SetAttributes, Stat, Version,
};

use crate::convert;
use crate::directory_cache::DirectoryCache;
use crate::feed;
use crate::file::{HEAD_BYTES, OpenFile};
use crate::locks::Locks;
use crate::open_files::OpenFiles;
use crate::past::RemotePast;
use crate::remote_file::RemoteFile;
use crate::retry::{Retry, with_retries};
use crate::shared::Shared;

/// The number of recent commits that are searched for a change whose response was lost.
const COMMITS_SEARCHED: u32 = 256;
/// The number of mounted zones that this process has opened.
static ENTERED: AtomicU64 = AtomicU64::new(0);

/// Options for accessing a zone on a remote node.
#[derive(Clone)]
pub struct Options {
    /// How long a call is retried before it fails.
    pub patience: Duration,
    /// The durability with which changes and flushed writes are acknowledged. With relaxed
    /// durability, a node that crashes may lose them, and the volume does not detect the loss.
    pub durability: Durability,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// Identifies this volume's changes in the operation log. No other client may use the same id.
    pub request_id: String,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("patience", &self.patience)
            .field("durability", &self.durability)
            .field("request_id", &self.request_id)
            .finish_non_exhaustive()
    }
}

/// A volume for a zone on a remote node.
pub struct RemoteVolume {
    client: Client,
    inodes: Inodes,
    shared: Arc<Shared>,
}

impl RemoteVolume {
    /// Creates a volume for the client's zone. The client must send the same request id with every
    /// call.
    ///
    /// # Errors
    ///
    /// Returns `Unauthenticated` if the node rejects the key, and `Unavailable` if the node cannot
    /// be reached.
    pub async fn start(client: Client, options: Options) -> Result<Self> {
        let who = client.whoami().await?;
        let inodes = client.inodes(options.durability);
        let open = OpenFiles::start(inodes.clone());
        let locks = Locks::start(inodes.clone(), Arc::clone(&open)).await?;
        let shared = Arc::new(Shared {
            patience: options.patience,
            durability: options.durability,
            open,
            dir_cache: DirectoryCache::default(),
            locks,
            client: client.clone(),
            clock: options.clock,
            request_id: options.request_id,
            actor: match who.kind {
                // The node itself is an ordinary user in the zones that it has mounted.
                PrincipalKind::System => format!("user:{}", who.id),
                kind => format!("{}:{}", kind.as_str(), who.id),
            },
        });
        Ok(Self {
            client,
            inodes,
            shared,
        })
    }

    /// Opens the zone that is mounted on the inode `point` of the client's zone.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller may not enter, and `Unavailable` if the zone does
    /// not answer.
    pub async fn start_mounted(
        client: &Client,
        mut options: Options,
        point: Ino,
    ) -> Result<MountedVolume> {
        // Two mounts can lead to the same files, and each must hear of the other's changes.
        let mount = options.request_id.split('.').next().unwrap_or_default();
        options.request_id = format!("{mount}.{}", ENTERED.fetch_add(1, Ordering::Relaxed));
        let client = client
            .through_mount(point.0)
            .with_header("x-request-id", &options.request_id)?;
        let top = Ino(client.stat("/", latest()).await?.ino);
        let volume = Arc::new(Self::start(client, options).await?);
        Ok(MountedVolume { volume, top })
    }

    /// Makes an idempotent call, with retries.
    async fn ask<T, F>(&self, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        with_retries(self.shared.patience, |_| call()).await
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

    /// Opens a file for reading and prefetches its first bytes, which are usually read next.
    async fn open_to_read(&self, ino: Ino) -> Result<RemoteFile> {
        let writes = self.shared.open.writes();
        self.shared.open.send(ino.0).await?;
        let opened = self.ask(|| self.inodes.open(ino.0, false, HEAD_BYTES));
        // The key may have lost access, so invalidate the bytes that were prefetched with it.
        let opened = opened
            .await
            .inspect_err(|_| self.shared.open.count_write())?;
        let file = self.open_file(&opened, false);
        file.keep_head(opened.head, writes);
        Ok(RemoteFile::new(file, opened.stat.version))
    }

    /// Returns `stat`, or fetches the attributes again if the file has unflushed writes.
    async fn settled(&self, stat: nexus_client::Stat) -> Result<Stat> {
        if self.shared.open.is_unsettled(stat.ino) {
            return self.getattr(Ino(stat.ino)).await;
        }
        Stat::try_from(stat)
    }

    /// Returns the attributes of an existing entry if an earlier attempt of the same call created
    /// it.
    async fn is_made(&self, (parent, name): Name<'_>) -> Result<Option<nexus_client::Stat>> {
        let found = self.inodes.lookup(parent.0, name, &latest()).await?;
        let query = LogQuery {
            request_id: Some(self.shared.request_id.clone()),
            newest_first: true,
            limit: COMMITS_SEARCHED,
            ..LogQuery::default()
        };
        let log = self.client.log(query).await?;
        let mut changes = log.records.iter().flat_map(|record| &record.changes);
        let ours = changes.any(|change| change.ino == found.ino && change.parent == parent.0);
        Ok(ours.then_some(found))
    }

    async fn try_make(&self, at: Name<'_>, new: &NewInode, again: bool) -> Result<Opened> {
        let is_file = new.kind == NewKind::File;
        let made = self
            .inodes
            .make(at.0.0, at.1, convert::new_inode(new), is_file);
        match made.await {
            Err(error) if again && error.kind() == Kind::AlreadyExists => {
                let stat = self.is_made(at).await?.ok_or(error)?;
                Ok(Opened {
                    stat,
                    handle: None,
                    head: Bytes::new(),
                    size_max: None,
                })
            }
            made => made,
        }
    }

    async fn remove(&self, (parent, name): Name<'_>, directory: bool) -> Result<()> {
        let remove = |again| async move {
            match self.inodes.remove(parent.0, name, directory).await {
                // An earlier attempt of this call removed the entry.
                Err(error) if again && error.kind() == Kind::NotFound => Ok(()),
                removed => removed,
            }
        };
        let removed = with_retries(self.shared.patience, remove).await;
        self.shared.dir_cache.changed();
        removed
    }

    /// Flushes a file before it is renamed. A file that replaces another gets a later version that
    /// includes its writes, so no write may remain to be sent against the previous version.
    async fn flush_to_move(&self, (parent, name): Name<'_>) -> Result<()> {
        if !self.shared.open.holds_any() {
            return Ok(());
        }
        let at = latest();
        let moved = self.ask(|| self.inodes.lookup(parent.0, name, &at));
        match self.shared.open.writer(moved.await?.ino) {
            Some(writer) => writer.flush().await,
            None => Ok(()),
        }
    }

    async fn try_rename(
        &self,
        from: Name<'_>,
        to: Name<'_>,
        replace: Replace,
        again: bool,
    ) -> Result<()> {
        let (from, to) = ((from.0.0, from.1), (to.0.0, to.1));
        let renamed = self.inodes.rename(from, to, replace);
        match renamed.await {
            // An earlier attempt of this call may have moved the entry.
            Err(error) if again && error.kind() == Kind::NotFound => {
                let moved = self.inodes.lookup(to.0, to.1, &latest()).await;
                moved.map(drop).map_err(|_| error)
            }
            renamed => renamed,
        }
    }
}

#[async_trait]
impl Volume for RemoteVolume {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        let (session, program) = (caller.session.as_deref(), caller.program.as_deref());
        let client = self.client.acting_for(session, program);
        Arc::new(Self {
            inodes: client.inodes(self.shared.durability),
            client,
            shared: Arc::clone(&self.shared),
        })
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
        // The node refuses a name that is too long with another error.
        if name.len() <= NAME_BYTES_MAX && self.shared.dir_cache.lacks((parent, name)) {
            return Err(
                Error::not_found("no such file or directory").with("name", name.escape_debug())
            );
        }
        let at = latest();
        let found = self.ask(|| self.inodes.lookup(parent.0, name, &at)).await?;
        self.settled(found).await
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        if let Some(stat) = self.shared.dir_cache.attributes(ino) {
            return Ok(stat);
        }
        self.shared.open.settle(ino.0).await?;
        let (at, since) = (latest(), self.shared.dir_cache.now());
        let stat = Stat::try_from(self.ask(|| self.inodes.attributes(ino.0, &at)).await?)?;
        self.shared.dir_cache.told(&stat, since);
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
        self.shared.open.settle(ino.0).await?;
        let stat = self.ask(|| self.inodes.set_attributes(ino.0, set)).await;
        self.shared.dir_cache.changed();
        self.shared.open.count_write();
        Stat::try_from(stat?)
    }

    async fn make(&self, at: Name<'_>, new: NewInode) -> Result<Stat> {
        let make = |again| self.try_make(at, &new, again);
        let (dir_cache, since) = (&self.shared.dir_cache, self.shared.dir_cache.now());
        dir_cache.expect(at);
        let opened = with_retries(self.shared.patience, make).await;
        let opened = opened.inspect_err(|_| dir_cache.changed())?;
        let stat = Stat::try_from(opened.stat.clone())?;
        dir_cache.made(at.0, &stat, since);
        self.shared.open.keep_made(opened);
        Ok(stat)
    }

    async fn unlink(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, false).await
    }

    async fn rmdir(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, true).await
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        let rename = |again| self.try_rename(from, to, replace, again);
        self.shared.dir_cache.expect(to);
        let renamed = match replace {
            // An exchange is not retried, because a second one would undo the first.
            Replace::Exchange => {
                let patience = Retry::new(self.shared.patience);
                patience.once(rename(false)).await
            }
            Replace::Allow | Replace::Refuse => {
                self.flush_to_move(from).await?;
                with_retries(self.shared.patience, rename).await
            }
        };
        self.shared.dir_cache.changed();
        renamed
    }

    async fn link(&self, ino: Ino, (parent, name): Name<'_>) -> Result<Stat> {
        let link = |again| async move {
            match self.inodes.link(ino.0, parent.0, name).await {
                Err(error) if again && error.kind() == Kind::AlreadyExists => {
                    let found = self.inodes.lookup(parent.0, name, &latest()).await?;
                    // If the inode matches, an earlier attempt of this call created the link.
                    if found.ino == ino.0 {
                        Ok(found)
                    } else {
                        Err(error)
                    }
                }
                linked => linked,
            }
        };
        self.shared.dir_cache.expect((parent, name));
        let linked = with_retries(self.shared.patience, link).await;
        self.shared.dir_cache.changed();
        self.settled(linked?).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        let at = latest();
        let page = || {
            self.inodes
                .read_directory(directory.0, after, limit, details, &at)
        };
        let mut entries = Vec::new();
        for entry in self.ask(page).await? {
            let mut entry = convert::entry(entry)?;
            if entry.stat.is_some() && self.shared.open.is_unsettled(entry.ino.0) {
                entry.stat = Some(self.getattr(entry.ino).await?);
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        let at = latest();
        let parent = self.ask(|| self.inodes.parent_of(ino.0, &at));
        parent.await.map(Ino)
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
        let set = with_retries(self.shared.patience, set).await;
        self.shared.dir_cache.changed();
        set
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
            Some(opened) if writes => self.writer(&opened),
            Some(opened) => RemoteFile::new(self.open_file(&opened, false), opened.stat.version),
            None if writes => {
                let opened = self.ask(|| self.inodes.open(ino.0, true, 0));
                self.writer(&opened.await?)
            }
            None => self.open_to_read(ino).await?,
        };
        let file = Arc::new(file);
        if truncate {
            file.truncate(0).await?;
        }
        Ok(file)
    }

    async fn sync(&self) -> Result<()> {
        self.shared.sync().await
    }

    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>> {
        let shared = Arc::clone(&self.shared);
        // Invalidate prefetched bytes before the kernel is notified of the change. Otherwise the
        // kernel would read the stale bytes again and cache them.
        let hear = move |record: &Result<Record>| match record {
            Ok(record) if shared.is_own(record) => {}
            Ok(record) => {
                shared.open.count_write();
                shared.dir_cache.heard(record);
            }
            Err(_) => {
                shared.open.count_write();
                shared.dir_cache.forget();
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
        self.shared.open.count_write();
        self.shared.dir_cache.forget();
        feed::changes_until(self.client.clone(), after, until)
    }

    async fn enter(&self, point: Ino) -> Result<MountedVolume> {
        let options = Options {
            patience: self.shared.patience,
            durability: self.shared.durability,
            clock: Arc::clone(&self.shared.clock),
            request_id: self.shared.request_id.clone(),
        };
        Self::start_mounted(&self.shared.client, options, point).await
    }
}

fn latest() -> nexus_client::At {
    nexus_client::At::latest()
}
