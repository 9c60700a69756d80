//! [`LocalVolume`]: the volume for mounting a zone that is open in this process.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_fs::{
    At, DirEntry, FeedQuery, FileLock, Handle, Ino, KeyPresence, Locker, LogQuery, NewInode,
    OpenMode, QuotaUse, Reach, Record, Replace, Session, SetAttributes, Stat, Version,
};
use nexus_fuse_engine::{
    Caller, Conflicts, Coverage, MountedVolume, Name, PastVolume, Volume, VolumeFile,
};
use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use parking_lot::Mutex;

use crate::local_past::LocalPast;

const RELAXED: Durability = Durability::Relaxed;

/// A volume for a zone in this process, accessed with the permissions of a `Session`.
pub struct LocalVolume {
    session: Session,
    /// Holds the locks of the programs that use the mount.
    locker: Arc<Locker>,
    enter: Option<EnterZone>,
    conflicts: Option<Arc<dyn Conflicts>>,
    /// The revision that was last seen, and since when.
    seen: Arc<Mutex<(Revision, Instant)>>,
}

/// Opens the zone that is mounted on an inode.
pub type EnterZone = Arc<dyn Fn(Ino) -> BoxFuture<'static, Result<MountedVolume>> + Send + Sync>;

impl LocalVolume {
    /// Creates a volume for the zone as `session` sees it. A mount recognises its own changes by
    /// the principal and request id of the session's context, so the request id must be unique to
    /// this mount. Without a request id, all changes are treated as made elsewhere.
    #[must_use]
    pub fn new(session: Session) -> Self {
        let locker = Arc::new(session.locker());
        Self {
            session,
            locker,
            enter: None,
            conflicts: None,
            seen: Arc::new(Mutex::new((Revision::ZERO, Instant::now()))),
        }
    }

    /// Lets programs enter the zones that are mounted in this one. Without it, looking inside a
    /// mount point fails with `EOPNOTSUPP`.
    #[must_use]
    pub fn entering_with(self, enter: EnterZone) -> Self {
        Self {
            enter: Some(enter),
            ..self
        }
    }

    /// Lets the mount show the conflicts of the eventual zones that are mounted in this one.
    #[doc(hidden)]
    #[must_use]
    pub fn with_conflicts(self, conflicts: Arc<dyn Conflicts>) -> Self {
        Self {
            conflicts: Some(conflicts),
            ..self
        }
    }

    /// Waits for the changes that remote mounts have deferred in these parts of the tree.
    async fn recall(&self, reach: &[Reach<'_>]) {
        if self.session.may_miss_deferred_changes() {
            self.session.recall_subtrees(Some(reach)).await;
        }
    }
}

#[nexus_macros::forward(self.session)]
#[async_trait]
impl Volume for LocalVolume {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        let Caller { session, program } = caller.clone();
        Arc::new(Self {
            session: self.session.acting_for(session, program),
            locker: Arc::clone(&self.locker),
            enter: self.enter.clone(),
            conflicts: self.conflicts.clone(),
            seen: Arc::clone(&self.seen),
        })
    }

    fn conflicts(&self) -> Option<Arc<dyn Conflicts>> {
        self.conflicts.clone()
    }

    async fn enter(&self, point: Ino) -> Result<MountedVolume> {
        let enter = self.enter.as_ref().ok_or_else(|| {
            Error::unsupported("this volume cannot enter a mounted zone; mount it through a node")
        })?;
        enter(point).await
    }

    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>> {
        self.session.recall_subtrees(None).await;
        let past = LocalPast::new(&self.session, at).await?;
        Ok(Arc::new(PastVolume(past)))
    }

    fn is_past(&self) -> bool {
        false
    }

    async fn lookup(&self, (parent, name): Name<'_>) -> Result<Stat> {
        self.recall(&[Reach::Inode(parent)]).await;
        self.session.lookup(parent, name).await
    }

    async fn coverage(&self, (parent, name): Name<'_>) -> Option<Coverage> {
        // The zone's cache and revision do not show deferred changes, but a lookup recalls them.
        if self.session.may_miss_deferred_changes() {
            return None;
        }
        if let Some(ino) = self.session.cached_entry(parent, name) {
            return Some(Coverage {
                since: Instant::now(),
                top: Ino::ROOT,
                entry: Some(ino),
            });
        }
        let revision = self.session.revision().await.ok()?;
        let mut seen = self.seen.lock();
        if seen.0 != revision {
            *seen = (revision, Instant::now());
        }
        Some(Coverage {
            since: seen.1,
            top: Ino::ROOT,
            entry: None,
        })
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        self.recall(&[Reach::Inode(ino)]).await;
        self.session.getattr(ino).await
    }

    async fn setattr(&self, ino: Ino, set: SetAttributes) -> Result<Stat> {
        self.recall(&[Reach::Inode(ino)]).await;
        self.session.setattr_buffered(ino, set).await
    }

    async fn make(&self, (parent, name): Name<'_>, new: NewInode) -> Result<Stat> {
        self.recall(&[Reach::Inode(parent)]).await;
        self.session.make_at(parent, name, new, RELAXED).await
    }

    async fn unlink(&self, (parent, name): Name<'_>) -> Result<()> {
        self.recall(&[Reach::Entry(parent, name)]).await;
        let removed = self.session.unlink_at(parent, name, RELAXED);
        removed.await.map(drop)
    }

    async fn rmdir(&self, (parent, name): Name<'_>) -> Result<()> {
        self.recall(&[Reach::Entry(parent, name)]).await;
        let removed = self.session.rmdir_at(parent, name, RELAXED);
        removed.await.map(drop)
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        let reach = [Reach::Entry(from.0, from.1), Reach::Entry(to.0, to.1)];
        self.recall(&reach).await;
        let renamed = self.session.rename_at(from, to, replace, RELAXED);
        renamed.await.map(drop)
    }

    async fn link(&self, ino: Ino, (parent, name): Name<'_>) -> Result<Stat> {
        let reach = [Reach::Inode(ino), Reach::Inode(parent)];
        self.recall(&reach).await;
        self.session.link_at(ino, parent, name, RELAXED).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        self.recall(&[Reach::Inode(directory)]).await;
        if details {
            self.session.readdir_plus(directory, after, limit).await
        } else {
            self.session.readdir(directory, after, limit).await
        }
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        self.recall(&[Reach::Inode(ino)]).await;
        self.session.parent_of(ino).await
    }

    async fn quotas(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        self.session.quotas_of_inode(ino).await
    }

    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        self.recall(&[Reach::Inode(ino)]).await;
        let set = self
            .session
            .set_metadata_value(ino, key, value, must, RELAXED);
        set.await.map(drop)
    }

    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        self.recall(&[Reach::Inode(ino)]).await;
        self.session.versions_of(ino, limit).await
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        self.recall(&[Reach::Inode(ino)]).await;
        let handle = self.session.open_handle(ino, mode).await?;
        if truncate && let Err(error) = handle.truncate(0).await {
            handle.release().await?;
            return Err(error);
        }
        Ok(Arc::new(LocalFile {
            handle,
            locker: Arc::clone(&self.locker),
            written: AtomicBool::new(false),
            cut: truncate,
            size_max: AtomicU64::new(0),
        }))
    }

    async fn sync(&self) -> Result<()> {
        self.session.sync().await.map(drop)
    }

    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>> {
        self.session.watch(FeedQuery {
            start: after.into(),
            ..FeedQuery::default()
        })
    }

    fn is_own(&self, record: &Record) -> bool {
        let context = self.session.context();
        context.request_id.is_some()
            && record.request_id.as_deref() == context.request_id.as_deref()
            && record.actor == context.principal.actor()
    }

    fn shares_locks(&self) -> bool {
        true
    }

    fn changes_until(
        &self,
        after: Revision,
        until: Revision,
    ) -> BoxStream<'static, Result<Record>> {
        self.session.log_stream(LogQuery {
            since: Some(At::Revision(after)),
            until: Some(At::Revision(until)),
            ..LogQuery::default()
        })
    }

    async fn revision(&self) -> Result<Revision>;
    fn now(&self) -> Timestamp;
    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes>;
    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>>;
}

struct LocalFile {
    handle: Handle,
    locker: Arc<Locker>,
    /// Whether this handle has been written to since its last flush.
    written: AtomicBool,
    /// Whether the file was truncated on open. The truncation alone is committed only at the final
    /// close: a shell closes a duplicate of the descriptor before it writes, and readers must not
    /// see an empty file then.
    cut: bool,
    /// The largest size that the quotas allowed when they were last consulted.
    size_max: AtomicU64,
}

impl LocalFile {
    /// Checks that the file may reach `length` bytes past `offset` or past its end. The commit checks
    /// this too, but few programs check the result of `close`.
    async fn check_quotas(&self, offset: Option<u64>, length: usize) -> Result<()> {
        let known = self.size_max.load(Ordering::Relaxed);
        let start = match offset {
            _ if known == u64::MAX => return Ok(()),
            Some(offset) => offset,
            None => self.handle.stat().await?.size,
        };
        let end = start.saturating_add(length as u64);
        if end <= known {
            return Ok(());
        }
        let most = self.handle.size_max().await?.unwrap_or(u64::MAX);
        if end > most {
            let error = Error::limit(
                "the write would exceed a quota; free space, or ask an administrator to raise the quota",
            );
            return Err(error.with("needed_size", end).with("quota_size_max", most));
        }
        self.size_max.store(most, Ordering::Relaxed);
        Ok(())
    }

    /// Marks the file as unflushed both before and after a write. A concurrent flush may miss the
    /// write, and the write may be cancelled after it has taken effect.
    async fn noted<T>(&self, write: impl Future<Output = Result<T>>) -> Result<()> {
        let _after = Unflushed(&self.written);
        self.written.store(true, Ordering::Release);
        write.await.map(drop)
    }
}

/// A guard that marks the file as unflushed when it is dropped.
struct Unflushed<'a>(&'a AtomicBool);

impl Drop for Unflushed<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

#[nexus_macros::forward(self.handle)]
#[async_trait]
impl VolumeFile for LocalFile {
    async fn backing(&self) -> Result<Option<File>> {
        Ok(None)
    }

    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()> {
        self.check_quotas(offset, bytes.len()).await?;
        match offset {
            Some(offset) => self.noted(self.handle.write(offset, bytes)).await,
            None => self.noted(self.handle.append(bytes)).await,
        }
    }

    async fn truncate(&self, size: u64) -> Result<()> {
        self.check_quotas(Some(size), 0).await?;
        self.noted(self.handle.truncate(size)).await
    }

    async fn zero(&self, offset: u64, length: u64) -> Result<()> {
        self.noted(self.handle.zero(offset, length)).await
    }

    /// Flushes only if this handle was written to, so that closing it does not commit other
    /// handles' unfinished writes.
    async fn flush(&self) -> Result<()> {
        if !self.written.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let unflushed = Unflushed(&self.written);
        self.handle.flush().await?;
        std::mem::forget(unflushed);
        Ok(())
    }

    async fn lock(&self, lock: &FileLock) -> Result<Revision> {
        self.handle.lock(&self.locker, lock).await
    }

    async fn unlock(&self, lock: &FileLock) -> Result<bool> {
        self.handle.unlock(&self.locker, lock)
    }

    async fn lock_in_the_way(&self, lock: &FileLock, wait: Duration) -> Result<Option<FileLock>> {
        self.handle.lock_in_the_way(&self.locker, lock, wait).await
    }

    /// If an abandoned request still holds the file, the file closes itself when that request ends.
    async fn close(self: Arc<Self>) -> Result<()> {
        let Some(file) = Arc::into_inner(self) else {
            return Ok(());
        };
        if file.cut || file.written.into_inner() {
            file.handle.close().await
        } else {
            file.handle.release().await
        }
    }

    fn ino(&self) -> Ino;
    fn version(&self) -> u64;
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn fsync(&self) -> Result<()>;
}
