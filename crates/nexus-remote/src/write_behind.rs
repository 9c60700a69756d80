//! [`WriteBehindVolume`], which answers changes in leased directories without waiting for the node.
//!
//! The mount leases each directory that it creates, and during a streak of changes also each
//! existing directory that it changes. It keeps their entries, and what it creates below them, in
//! [`Subtrees`](subtrees::Subtrees), changes that copy, and queues each change for the node. Whatever
//! the copy cannot answer, including every request that fails, is passed to the node after the
//! queued changes that it depends on.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::BoxStream;
use nexus_fuse_engine::{Caller, Coverage, MountedVolume, Name, RenameAcross, Volume, VolumeFile};
use nexus_kernel::{Kind, Outcome, Result, Revision, Timestamp};
use nexus_types::{
    At, Conflicts, DirEntry, FileKind, Ino, KeyPresence, NAME_BYTES_MAX, NewInode, OpenMode,
    QuotaUse, Record, Replace, Replicated, SetAttributes, Stat, Version,
};

use crate::volume::{RemoteVolume, missing};

mod draft;
mod file;
mod lease;
mod outbox;
mod sender;
mod state;
mod streak;
mod subtrees;

use file::BehindFile;
use state::Behind;
use subtrees::{Deferred, Subtrees};

/// A page of a listing comes from the node if the local copy lacks more attributes than this.
const SINGLE_READS_MAX: usize = 2;

/// A [`RemoteVolume`] that defers changes in the directories that it has leased. The node gets
/// them in order, usually within milliseconds. If it refuses or loses one, `fsync` reports that.
///
/// Like the kernel, the caller must not use a directory while another call changes its entries.
pub struct WriteBehindVolume {
    remote: Arc<RemoteVolume>,
    behind: Arc<Behind>,
}

impl WriteBehindVolume {
    /// Wraps a volume. Deferred changes have relaxed durability, so the volume should have it too.
    #[must_use]
    pub fn new(remote: RemoteVolume) -> Self {
        let remote = Arc::new(remote);
        let behind = Behind::new(Arc::clone(&remote));
        Self { remote, behind }
    }

    /// Makes a change to the local copy and queues it. Returns `None` if the node must be asked.
    async fn defer(
        &self,
        within: Ino,
        change: impl FnOnce(&mut Subtrees, Timestamp, Ino) -> Option<Deferred> + Send,
    ) -> Option<Deferred> {
        self.behind.defer(&self.remote, within, change).await
    }

    /// Passes a change of names to the node, and updates the local copy from the result.
    async fn change_names<T>(
        &self,
        names: &[Name<'_>],
        change: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.change_names_to(names, change, |_| None).await
    }

    /// Works like [`change_names`](Self::change_names). If `target` finds in the result the file
    /// that has the last name now, the other names are gone, and none is read again.
    async fn change_names_to<T>(
        &self,
        names: &[Name<'_>],
        change: impl Future<Output = Result<T>> + Send,
        target: fn(&T) -> Option<&Stat>,
    ) -> Result<T> {
        let (mut local, mut named) = (names.to_vec(), Vec::new());
        {
            let subtrees = &self.behind.state.lock().subtrees;
            local.retain(|(directory, _)| subtrees.has_directory(*directory));
            named.extend(local.iter().filter_map(|name| subtrees.entry(*name)));
        }
        for (ino, kind) in named {
            match kind {
                // The directory may leave the leased subtree.
                FileKind::Directory if names.len() > 1 => self.behind.end_lease(),
                _ => self.behind.hand_over(ino).await,
            }
        }
        self.behind.drain().await;
        let changed = change.await;
        match &changed {
            Ok(done) if let Some(file) = target(done) => {
                let subtrees = &mut self.behind.state.lock().subtrees;
                for name in &local {
                    let entry = (names.last() == Some(name)).then_some((file.ino, file.kind));
                    subtrees.set_entry(*name, entry, file.changed);
                }
            }
            Ok(_) => self.read_again(&local).await,
            Err(error) if error.outcome() == Outcome::Unknown => self.behind.end_lease(),
            Err(_) => {}
        }
        changed
    }

    /// Updates these names in the local copy from the node.
    async fn read_again(&self, names: &[Name<'_>]) {
        let reads = names.iter().map(|name| {
            join(
                self.remote.lookup_on_node(*name),
                self.remote.getattr(name.0),
            )
        });
        for (name, read) in names.iter().zip(join_all(reads).await) {
            let (entry, directory) = match read {
                // The local copy would list a pipe or socket as a regular file.
                (Ok(stat), Ok(directory)) if stat.special.is_none() => {
                    (Some((stat.ino, stat.kind)), directory)
                }
                (Err(error), Ok(directory)) if error.kind() == Kind::NotFound => (None, directory),
                _ => return self.behind.end_lease(),
            };
            self.behind
                .state
                .lock()
                .subtrees
                .update(*name, entry, directory);
        }
    }

    async fn remove(&self, name: Name<'_>, directory: bool) -> Result<()> {
        self.behind.before_change_in(name.0).await;
        self.keep_if_open(name).await;
        let remove = |subtrees: &mut Subtrees, now, _| subtrees.remove(name, directory, now);
        match (self.defer(name.0, remove).await, directory) {
            (Some(_), _) => Ok(()),
            (None, true) => self.change_names(&[name], self.remote.rmdir(name)).await,
            (None, false) => self.change_names(&[name], self.remote.unlink(name)).await,
        }
    }

    /// Renames a new directory on the node, from one leased directory to another, and keeps the leases.
    async fn move_directory(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        self.behind.drain().await;
        let renamed = self.remote.rename_on_node(from, to, replace).await;
        let mut state = self.behind.state.lock();
        let is_exact = match (&renamed, state.lease.now()) {
            (Ok(_), Some(now)) => state.subtrees.follow_move(from, to, now).is_some(),
            (Ok(_), None) => false,
            (Err(error), _) => error.outcome() != Outcome::Unknown,
        };
        if !is_exact {
            state.end_lease();
        }
        renamed.map(drop)
    }

    /// Returns a page of a directory from the local copy, unless its attributes take many calls.
    fn local_page(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Option<Vec<DirEntry>> {
        let state = self.behind.current();
        let page = state.subtrees.page(directory, after, limit)?;
        let unknown = page
            .iter()
            .filter(|it| state.subtrees.stat(it.ino).is_none());
        (!details || unknown.count() <= SINGLE_READS_MAX).then_some(page)
    }

    /// Opens a new file on the node if it is about to lose its name, so that the node keeps it.
    async fn keep_if_open(&self, name: Name<'_>) {
        let entry = self.behind.state.lock().subtrees.entry(name);
        if let Some(draft) = entry.and_then(|(ino, _)| self.behind.draft(ino)) {
            draft.hand_over().await;
        }
    }

    /// Queues what has been written to a new file that is open.
    async fn flush_draft(&self, ino: Option<Ino>) -> Result<()> {
        match ino.and_then(|ino| self.behind.draft(ino)) {
            Some(draft) => draft.flush().await,
            None => Ok(()),
        }
    }

    /// Replaces attributes that came from the node if they may lack deferred changes.
    async fn with_deferred(&self, stat: Stat) -> Result<Stat> {
        match self.behind.is_ahead_on(stat.ino) {
            true => self.getattr(stat.ino).await,
            false => Ok(stat),
        }
    }
}

fn regular(stat: &Stat) -> Option<&Stat> {
    (stat.kind == FileKind::File && stat.special.is_none()).then_some(stat)
}

/// Returns a renamed file if it has one name. If both names lead to the same file, both stay.
fn sole_name(moved: &Option<Stat>) -> Option<&Stat> {
    regular(moved.as_ref()?).filter(|moved| moved.links == 1)
}

#[nexus_macros::forward(self.remote)]
#[async_trait]
impl Volume for WriteBehindVolume {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        Arc::new(Self {
            remote: Arc::new(self.remote.for_caller(caller)),
            behind: Arc::clone(&self.behind),
        })
    }

    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>> {
        self.behind.drain().await;
        self.remote.as_of(at).await
    }

    fn is_past(&self) -> bool {
        false
    }

    async fn revision(&self) -> Result<Revision> {
        self.behind.drain().await;
        self.remote.revision().await
    }

    async fn lookup(&self, name: Name<'_>) -> Result<Stat> {
        let local = {
            let subtrees = &self.behind.current().subtrees;
            // The node refuses a name that is too long with another error.
            let is_local = subtrees.has_directory(name.0) && name.1.len() <= NAME_BYTES_MAX;
            is_local.then(|| subtrees.entry(name))
        };
        match local {
            Some(Some((ino, _))) => self.getattr(ino).await,
            Some(None) => Err(missing(name.1)),
            None => {
                self.behind.settle(name.0).await;
                let was_sending = self.behind.state.lock().is_sending;
                let stat = self.remote.lookup(name).await?;
                // The removal of another of its names may have overtaken the lookup.
                match was_sending && stat.links > 1 {
                    true => self.getattr(stat.ino).await,
                    false => self.with_deferred(stat).await,
                }
            }
        }
    }

    async fn coverage(&self, name: Name<'_>) -> Option<Coverage> {
        let local = self.behind.current().coverage(name);
        local.or_else(|| self.remote.cache().coverage(name))
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        let local = self.behind.current().subtrees.stat(ino).cloned();
        match local {
            Some(stat) => Ok(stat),
            None => self.stored_attributes(ino).await,
        }
    }

    async fn stored_attributes(&self, ino: Ino) -> Result<Stat> {
        self.behind.settle(ino).await;
        self.remote.getattr(ino).await
    }

    async fn setattr(&self, ino: Ino, set: SetAttributes) -> Result<Stat> {
        // Flush first, or a later flush would overwrite the modification time.
        self.flush_draft(set.modified.map(|_| ino)).await?;
        let change = |subtrees: &mut Subtrees, now, _| subtrees.set_attributes(ino, set, now);
        if let Some(stat) = self.defer(ino, change).await.and_then(|done| done.stat) {
            return Ok(stat);
        }
        if self.behind.state.lock().subtrees.has_directory(ino) {
            self.behind.end_lease();
        }
        self.behind.hand_over(ino).await;
        self.behind.drain().await;
        self.behind
            .on_node(ino, self.remote.setattr(ino, set))
            .await
    }

    async fn make(&self, at: Name<'_>, new: NewInode) -> Result<Stat> {
        self.behind.before_change_in(at.0).await;
        let make = |subtrees: &mut Subtrees, now, ino| subtrees.make(at, ino, &new, now);
        if let Some(stat) = self.defer(at.0, make).await.and_then(|done| done.stat) {
            return Ok(stat);
        }
        // A directory lease would not show the deferred changes.
        let make = self.remote.make_on_node(at, &new, false);
        let stat = self.change_names(&[at], make).await?;
        if stat.is_dir() {
            self.behind.try_lease(&stat).await;
        }
        Ok(stat)
    }

    async fn unlink(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, false).await
    }

    async fn rmdir(&self, name: Name<'_>) -> Result<()> {
        self.remove(name, true).await
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        self.behind.before_change_in(from.0).await;
        if to.0 != from.0 {
            self.behind.before_change_in(to.0).await;
        }
        let moved = self.behind.state.lock().subtrees.entry(from);
        self.flush_draft(moved.map(|(ino, _)| ino)).await?;
        self.keep_if_open(to).await;
        let rename = |subtrees: &mut Subtrees, now, _| subtrees.rename(from, to, replace, now);
        if self.defer(from.0, rename).await.is_some() {
            return Ok(());
        }
        if self.behind.current().subtrees.can_follow_move(from, to) {
            return self.move_directory(from, to, replace).await;
        }
        let rename = self.remote.rename_on_node(from, to, replace);
        let renamed = self.change_names_to(&[from, to], rename, sole_name).await;
        // The node has granted the lease on an existing directory for the path that it had.
        let mut state = self.behind.state.lock();
        let may_move_existing = match &renamed {
            Ok(Some(moved)) => moved.is_dir() && !state.subtrees.is_new_throughout(moved.ino),
            Ok(None) => true,
            Err(error) => error.outcome() == Outcome::Unknown,
        };
        if may_move_existing && state.subtrees.has_adopted() {
            state.end_lease();
        }
        renamed.map(drop)
    }

    async fn rename_across(&self, name: Name<'_>, rename: &RenameAcross) -> Result<Option<Ino>> {
        self.keep_if_open(name).await;
        self.behind.end_lease();
        self.change_names(&[name], self.remote.rename_across(name, rename))
            .await
    }

    async fn link(&self, ino: Ino, to: Name<'_>) -> Result<Stat> {
        self.behind.hand_over(ino).await;
        let link = self.behind.on_node(ino, self.remote.link(ino, to));
        self.change_names_to(&[to], link, regular).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        let mut entries = match self.local_page(directory, after, limit, details) {
            Some(entries) => entries,
            None => {
                self.behind.settle(directory).await;
                self.remote
                    .readdir(directory, after, limit, details)
                    .await?
            }
        };
        for entry in entries.iter_mut().filter(|_| details) {
            let stat = match entry.stat.take() {
                Some(stat) => self.with_deferred(stat).await,
                None => self.getattr(entry.ino).await,
            };
            entry.stat = match stat {
                Err(error) if error.kind() == Kind::NotFound => None,
                stat => Some(stat?),
            };
        }
        Ok(entries)
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        let local = self.behind.state.lock().subtrees.parent_of(ino);
        if let Some(parent) = local {
            return Ok(parent);
        }
        self.behind.settle(ino).await;
        self.remote.parent_of(ino).await
    }

    async fn quotas(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        self.behind.wait_for(ino).await;
        self.remote.quotas(ino).await
    }

    async fn replication(&self, ino: Ino, revision: Option<Revision>) -> Result<Replicated> {
        if revision.is_none() {
            self.behind.drain().await;
        }
        self.remote.replication(ino, revision).await
    }

    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        self.behind.wait_for(ino).await;
        self.remote.metadata_value(ino, key).await
    }

    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        self.behind.wait_for(ino).await;
        self.remote.metadata_keys(ino).await
    }

    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        self.behind.hand_over(ino).await;
        self.behind.drain().await;
        let set = self.remote.set_metadata_value(ino, key, value, must);
        self.behind.on_node(ino, set).await
    }

    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        self.behind.wait_for(ino).await;
        self.remote.versions(ino, limit).await
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        let (behind, writes) = (Arc::clone(&self.behind), mode != OpenMode::Read);
        let may_draft = mode == OpenMode::ReadWrite && !truncate;
        if let Some(draft) = self.behind.begin_draft(&self.remote, ino, may_draft) {
            return Ok(Arc::new(BehindFile::of_draft(behind, draft)));
        }
        if mode == OpenMode::ReadWrite
            && let Some(draft) = self.behind.draft(ino)
            && draft.share_if_empty().await
        {
            return Ok(Arc::new(BehindFile::of_draft(behind, draft)));
        }
        let file = if writes || truncate {
            self.behind.hand_over(ino).await;
            let open = self.remote.open(ino, mode, truncate);
            self.behind.on_node(ino, open).await?
        } else {
            self.behind.settle(ino).await;
            self.remote.open(ino, mode, truncate).await?
        };
        Ok(Arc::new(
            BehindFile::on_node(behind, file, writes).truncated(truncate),
        ))
    }

    async fn sync(&self) -> Result<()> {
        self.behind.drain().await;
        self.remote.sync().await
    }

    async fn end(&self) {
        self.behind.drain().await;
        self.remote.end().await;
    }

    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>> {
        let behind = Arc::clone(&self.behind);
        let changes = self.remote.changes(after);
        changes.inspect(move |record| behind.heard(record)).boxed()
    }

    fn changes_until(
        &self,
        after: Revision,
        until: Revision,
    ) -> BoxStream<'static, Result<Record>> {
        let behind = Arc::clone(&self.behind);
        let changes = self.remote.changes_until(after, until);
        changes.inspect(move |record| behind.heard(record)).boxed()
    }

    async fn enter(&self, point: Ino) -> Result<MountedVolume> {
        let (remote, top) = self.remote.enter_remote(point).await?;
        let volume = Arc::new(Self::new(remote));
        Ok(MountedVolume { volume, top })
    }

    fn now(&self) -> Timestamp;
    fn is_own(&self, record: &Record) -> bool;
    fn shares_locks(&self) -> bool;
    fn top(&self) -> Ino;
    fn conflicts(&self) -> Option<Arc<dyn Conflicts>>;
}
