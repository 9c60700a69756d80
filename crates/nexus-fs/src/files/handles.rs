//! The inode-level interface that mounts use: file handles, lookups and attributes.
//!
//! Writes to a file are buffered in memory, shared by all handles of the inode, and become one
//! version at [`Handle::flush`], [`Handle::fsync`] or [`Handle::close`]. An inode that is unlinked
//! while it is open exists until its last handle closes.
//!
//! Directory entries are changed by the inode of their directory (see `names`). Access is decided
//! by an inode's path, and the commit is guarded by the inode still having that path.

mod aging;
mod buffered_attributes;
mod deferred;
mod draft;
mod entries;
mod file_state;
mod holes;
mod leases;
mod names;
mod open_file;
pub(crate) mod open_inodes;
mod past;
mod pieces;
mod reservations;
mod splitting;
mod subtrees;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Op, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::caller::{Caller, ContentRead, ReadKind};
use crate::coordination::locks::fence_guards;
use crate::files::read::stat_of;
use crate::keys;
use crate::path;
use crate::places::gone;
use crate::resolve::InodeTarget;
use crate::resolve::not_found;
use crate::session::Session;
use crate::steps::{ByInode, Step, TORN_MAX, clear_metadata};
use crate::tree::Tree;
use crate::tx::Tx;
pub use crate::types::OpenMode;
use crate::types::{At, DirEntry, Ino, SetAttributes, Stat};
pub(crate) use splitting::WritesPaused;

pub(crate) use aging::run as write_back_by_age;
use file_state::{OpenFile, WritableGuard};
pub use leases::{LeasedDirectory, Recall};
use open_file::in_background;
use open_inodes::{Closed, OpenInodes};
pub use past::{PastFile, PastZone};
pub use subtrees::Reach;

/// An open file. Handles of one inode see each other's writes immediately.
///
/// A handle that is dropped without [`close`](Self::close) still writes back and releases the
/// inode, in the background.
#[derive(nexus_macros::SendSync)]
pub struct Handle {
    session: Session,
    file: Arc<OpenFile>,
    /// `None` if the handle is read-only or closed.
    writing: Option<WritableGuard>,
    mode: OpenMode,
    /// The file's version when it was opened.
    version: u64,
    closed: bool,
}

#[compile_once]
impl Session {
    /// Opens a file by its inode.
    ///
    /// # Errors
    ///
    /// `NotFound` if the inode no longer exists, `WrongType` for a directory, `PermissionDenied`.
    pub async fn open_handle(&self, ino: Ino, mode: OpenMode) -> Result<Handle> {
        let actions: &[Action] = match mode {
            OpenMode::Read => &[Action::Read],
            OpenMode::ReadWrite | OpenMode::Append => &[Action::Read, Action::Write],
        };
        self.open_for(ino, mode, actions).await
    }

    async fn open_for(&self, ino: Ino, mode: OpenMode, actions: &[Action]) -> Result<Handle> {
        let file = self.open_inode(ino, actions).await?;
        let mut handle = Handle {
            session: self.clone(),
            writing: (mode != OpenMode::Read).then(|| file.writing(self.context())),
            file,
            mode,
            version: 0,
            closed: false,
        };
        // Register the handle before reading the inode, so that a concurrent unlink keeps it.
        let inode = handle.file.refresh(&self.zone).await?;
        if mode != OpenMode::Read && inode.record.special != 0 {
            return Err(nexus_tree::errors::holds_no_content(&inode.record.name));
        }
        handle.version = inode.record.version;
        if actions.contains(&Action::Read) && self.caller.are_reads_observed() {
            let (path, chain) = self.caller.place_of(ino).await?;
            let read = ContentRead::of_file(ReadKind::Open, &path, &chain, &inode.record);
            self.caller.admit_read(read).await?;
        }
        Ok(handle)
    }

    async fn open_inode(&self, ino: Ino, actions: &[Action]) -> Result<Arc<OpenFile>> {
        let _admitted = self.zone.handles.admit_open(actions).await;
        loop {
            let (path, chain) = self.caller.place_of(ino).await?;
            for action in actions {
                let asked = InodeTarget::inode(ino.0);
                self.caller
                    .permit_asked(*action, asked, (&path, &chain))
                    .await?;
            }
            match self.zone.handles.open(ino.0, (path, chain)) {
                Ok(file) => return Ok(file),
                Err(removal_over) => removal_over.await,
            }
        }
    }

    /// Returns the attributes of the entry `name` in a directory.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn lookup(&self, parent: Ino, name: &str) -> Result<Stat> {
        path::check_name(name)?;
        let mut torn = 0;
        loop {
            let (directory, mut chain) = self.caller.place_of(parent).await?;
            let path = path::join(&directory, name);
            let view = self.zone.view(At::Latest).await?;
            let found = view.dentry(parent.0, name).await?;
            chain.extend(found.map(|(dentry, _)| dentry.ino));
            let asked = InodeTarget::child(parent.0, name);
            self.caller
                .permit_asked(Action::Stat, asked, (&path, &chain))
                .await?;
            let Some((dentry, _)) = found else {
                entries::check_not_renumbered(&view, parent).await?;
                return Err(not_found(&path));
            };
            match self.attributes_of(dentry.ino).await? {
                Some(stat) => return Ok(stat),
                None if torn == TORN_MAX => return Err(not_found(&path)),
                // Usually another inode has replaced this one since the entry was read.
                None => torn += 1,
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the attributes of an inode, including an open file's unflushed writes.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn getattr(&self, ino: Ino) -> Result<Stat> {
        let (path, _) = self.caller.permit_inode(Action::Stat, ino).await?;
        let found = self.attributes_of(ino.0).await?;
        let stat = found.ok_or_else(|| gone(ino.0))?;
        self.caller.without_unsafe_target(&path, stat).await
    }

    /// Returns `None` if there is no such inode.
    async fn attributes_of(&self, ino: u64) -> Result<Option<Stat>> {
        if let Some(file) = self.zone.handles.get(ino) {
            return file.stat(&self.zone).await.map(Some);
        }
        let view = self.zone.view(At::Latest).await?;
        match view.inode(ino).await? {
            Some(inode) => stat_of(&view, ino, &inode).await.map(Some),
            None => Ok(None),
        }
    }

    /// Changes the attributes of an inode. An open file is resized through its handles.
    ///
    /// # Errors
    ///
    /// As [`set_attributes`](Self::set_attributes).
    pub async fn setattr(
        &self,
        ino: Ino,
        mut set: SetAttributes,
        durability: Durability,
    ) -> Result<Stat> {
        if let Some(size) = set.size.take() {
            Box::pin(self.resize(ino, size, durability)).await?;
        }
        if let Some(file) = self.zone.handles.get(ino.0)
            && file.may_overwrite(&set).await
        {
            // Flush first, or a later write-back would overwrite the change.
            file.write_back(self).await?;
        }
        if set != SetAttributes::default() {
            let step = Step::ByInode(ByInode::SetAttributes { ino: ino.0, set });
            self.caller.run(step, durability).await?;
        }
        self.getattr(ino).await
    }

    /// Truncates or extends a file: in its buffer if it is open, and in the store otherwise.
    async fn resize(&self, ino: Ino, size: u64, durability: Durability) -> Result<()> {
        let handle = self.open_for(ino, OpenMode::ReadWrite, &[Action::Write]);
        let handle = handle.await?;
        handle.truncate(size).await?;
        handle.leave(durability).await
    }

    /// Returns up to `limit` entries of a directory that follow the name `after`, in byte order.
    /// The result is empty only at the end of the directory. Only pipes and sockets have attributes.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`, `LimitExceeded` for a limit of 0.
    pub async fn readdir(
        &self,
        dir: Ino,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<DirEntry>> {
        if limit == 0 {
            return Err(Error::limit("the limit must be at least 1"));
        }
        let (directory, chain) = self.caller.permit_inode(Action::Stat, dir).await?;
        let view = self.zone.view(At::Latest).await?;
        let inode = view.inode(dir.0).await?.ok_or_else(|| gone(dir.0))?;
        if !inode.record.is_dir() {
            return Err(crate::steps::not_a_directory(&directory));
        }
        let mut after = after.map(str::to_owned);
        loop {
            let (children, last) = view.children(dir.0, after.as_deref(), limit).await?;
            if children.is_empty() {
                entries::check_not_renumbered(&view, dir).await?;
            }
            let entries = entries::listed(&view, &directory, children).await?;
            let visible = crate::files::list::visible(self, &chain, entries).await?;
            // An empty result means the end, so skip pages that are entirely hidden.
            if !visible.is_empty() || last.is_none() {
                return Ok(visible);
            }
            self.caller.check_may_continue()?;
            after = last;
        }
    }

    /// Returns whether any handle has the file open for writing.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn is_being_written(&self, path: &str) -> Result<bool> {
        let ino = self.lstat(path, crate::At::Latest).await?.ino;
        let file = self.zone.handles.get(ino.0);
        Ok(file.is_some_and(|file| file.writers() > 0))
    }

    /// Returns the current path of an inode, using the first of its names.
    ///
    /// # Errors
    ///
    /// `NotFound` if the inode has no name.
    pub async fn path_of(&self, ino: Ino) -> Result<String> {
        let (path, _) = self.caller.permit_inode(Action::Stat, ino).await?;
        Ok(path)
    }
}

#[compile_once]
impl Handle {
    /// Returns the file's inode number.
    #[must_use]
    pub fn ino(&self) -> Ino {
        Ino(self.file.ino())
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// Returns the version that the file had when this handle was opened.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the file's attributes, including unflushed writes.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn stat(&self) -> Result<Stat> {
        self.file.stat(&self.session.zone).await
    }

    /// Returns the largest size that the quotas currently allow for this file, or `None` if
    /// there is no byte quota. The space is not reserved.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn size_max(&self) -> Result<Option<u64>> {
        let zone = &self.session.zone;
        match zone.has_quotas() {
            true => Ok(zone.room_for(self.ino().0).await?.size_max()),
            false => Ok(None),
        }
    }

    /// Reads up to `length` bytes at `offset`. The result is shorter at the end of the file.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` above [`READ_WHOLE_BYTES_MAX`](crate::READ_WHOLE_BYTES_MAX), `Corrupt`
    /// when stored content is damaged.
    pub async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.check_not_moved()?;
        self.check_still_may(Action::Read).await?;
        check_length(length)?;
        let end = offset.saturating_add(length as u64);
        self.file
            .read(&self.session.zone, Range { start: offset, end })
            .await
    }

    /// Writes at `offset`, filling any gap with zeros, and returns the offset at which the write
    /// ended. In [`OpenMode::Append`] it writes at the end that the file has when it is flushed.
    /// The data is durable after [`fsync`](Self::fsync).
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for a read-only handle, `LimitExceeded` beyond the maximum file size. If
    /// the write buffer is full, data is written back first, which can fail like
    /// [`flush`](Self::flush) or with `LimitExceeded`; in that case nothing is written.
    pub async fn write(&self, offset: u64, bytes: Bytes) -> Result<u64> {
        self.put((self.mode != OpenMode::Append).then_some(offset), bytes)
            .await
    }

    async fn put(&self, offset: Option<u64>, bytes: Bytes) -> Result<u64> {
        self.check_writable()?;
        let _admitted = self.admit_change().await?;
        self.check_still_may(Action::Write).await?;
        self.file.make_room(&self.session, bytes.len()).await?;
        self.file.write(&self.session, offset, bytes).await
    }

    /// Writes at the end of the file, as every write does in [`OpenMode::Append`].
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub async fn append(&self, bytes: Bytes) -> Result<u64> {
        self.put(None, bytes).await
    }

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub async fn truncate(&self, size: u64) -> Result<()> {
        self.check_writable()?;
        let _admitted = self.admit_change().await?;
        self.check_still_may(Action::Write).await?;
        self.file.truncate(&self.session, size).await
    }

    /// Commits the buffered writes as a version of the file, without waiting for durability.
    ///
    /// # Errors
    ///
    /// As [`Session::write`]; the writes stay buffered and can be flushed again. Also `Conflict` if
    /// a lease that fences the `Session` was lost. The writes under that lease are then discarded
    /// if another caller has written to the file since.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the flush continues in the background.
    pub async fn flush(&self) -> Result<()> {
        self.file.write_back(&self.session).await?;
        check_leases(&self.session).await
    }

    /// Commits the buffered writes as a version, and makes it and all earlier commits durable.
    ///
    /// # Errors
    ///
    /// As [`flush`](Self::flush).
    pub async fn fsync(&self) -> Result<()> {
        // Sync separately, so that other callers can use the new version before it is durable.
        self.flush().await?;
        self.session.sync().await.map(drop)
    }

    /// Flushes and closes.
    ///
    /// # Errors
    ///
    /// As [`flush`](Self::flush). The handle is closed even on an error.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, closing continues in the background.
    pub async fn close(mut self) -> Result<()> {
        self.closed = true;
        in_background(self.closing()).await
    }

    fn closing(&mut self) -> impl Future<Output = Result<()>> + Send + use<> {
        let (session, file) = (self.session.clone(), Arc::clone(&self.file));
        close(session, file, self.writing.take())
    }

    /// Closes a handle that has already been flushed, leaving later writes by other handles for
    /// them to flush. The file's last writable handle still flushes.
    ///
    /// # Errors
    ///
    /// As [`close`](Self::close).
    pub async fn release(mut self) -> Result<()> {
        if self.writing.is_some() && self.file.writers() == 1 && self.file.memory() > 0 {
            return self.close().await;
        }
        let closed = self.session.zone.handles.close(&self.file, false);
        if let Closed::NotYet = closed {
            return self.close().await;
        }
        self.closed = true;
        if let Closed::Last = closed {
            let (session, file) = (self.session.clone(), Arc::clone(&self.file));
            in_background(async move { remove_nameless(&session, &file).await }).await?;
        }
        Ok(())
    }

    /// Closes the handle. With relaxed durability, other open handles flush its writes.
    async fn leave(mut self, durability: Durability) -> Result<()> {
        if durability == Durability::Sync {
            let written = self.fsync().await;
            return written.and(self.close().await);
        }
        self.closed = self.session.zone.handles.leave(&self.file);
        if self.closed {
            return Ok(());
        }
        self.close().await
    }

    /// Checks access again, so that revoking a role also affects files that are already open.
    async fn check_still_may(&self, action: Action) -> Result<()> {
        let caller = &self.session.caller;
        if caller.follows_inodes() {
            Box::pin(caller.permit_inode(action, self.ino())).await?;
        }
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        if self.mode == OpenMode::Read {
            return Err(Error::denied(
                "this handle is read-only; open the file for writing",
            ));
        }
        Ok(())
    }
}

/// Checks that the leases fencing a `Session` are still held, even with nothing to commit.
async fn check_leases(session: &Session) -> Result<()> {
    let now = session.zone.now();
    fence_guards(&session.caller, now).await.map(drop)
}

async fn close(
    session: Session,
    file: Arc<OpenFile>,
    writing: Option<WritableGuard>,
) -> Result<()> {
    let (written, closed) = loop {
        let written = file.write_back(&session).await;
        match session.zone.handles.close(&file, written.is_err()) {
            Closed::NotYet => {}
            closed => break (written.and(check_leases(&session).await), closed),
        }
    };
    match closed {
        Closed::Last => written.and(remove_nameless(&session, &file).await),
        _ => {
            if written.is_err() && writing.is_some() {
                drop(writing);
                file.give_up(&session.zone).await;
            }
            written
        }
    }
}

async fn remove_nameless(session: &Session, file: &OpenFile) -> Result<()> {
    if file.is_nameless(&session.zone).await? {
        remove_orphan(&session.caller, file.ino()).await?;
    }
    Ok(())
}

fn check_length(length: usize) -> Result<()> {
    if length as u64 <= crate::READ_WHOLE_BYTES_MAX {
        return Ok(());
    }
    Err(Error::limit("at most 64 MiB can be read at once").with("length", length))
}

impl Drop for Handle {
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        if self.closed {
            return;
        }
        let (ino, closing) = (self.file.ino(), self.closing());
        runtime.spawn(async move {
            if let Err(error) = closing.await {
                tracing::error!(?error, ino, "failed to write back a dropped file handle");
            }
        });
    }
}

/// Removes the inodes that were unlinked while open in a process that has since ended.
pub(crate) async fn remove_orphans(tree: &Arc<Tree>) -> Result<()> {
    let system = Caller::system(Arc::clone(tree));
    let view = tree.view(At::Latest).await?;
    let mut orphans = view.scanner(keys::all_orphans(), 500);
    while let Some(entry) = orphans.next_row().await? {
        remove_orphan(&system, keys::last_number(&entry.key)).await?;
    }
    Ok(())
}

/// Removes an inode that was open when it was unlinked, if it has been closed since.
pub(crate) fn remove_if_closed(handles: &OpenInodes, tree: &Arc<Tree>, ino: u64) {
    if handles.is_open(ino) {
        return;
    }
    let system = Caller::system(Arc::clone(tree));
    tokio::spawn(async move {
        if let Err(error) = remove_orphan(&system, ino).await {
            // The removal is retried when the zone is next opened.
            tracing::warn!(
                ?error,
                ino,
                "failed to remove an unlinked file after it was closed"
            );
        }
    });
}

/// Removes an unlinked inode. If it is open, its last close removes it instead.
async fn remove_orphan(caller: &Caller, ino: u64) -> Result<()> {
    let mut attempt = 0;
    loop {
        let mut tx = Tx::begin(caller, attempt);
        if !tx.begin_removal(ino) {
            return Ok(());
        }
        let nameless = tx.inode(ino).await?.is_some_and(|record| record.links == 0);
        if nameless {
            clear_metadata(&mut tx, ino).await?;
            tx.remove_inode(ino).await?;
        } else if tx.view().get(&keys::orphan(ino)).await?.is_none() {
            // An undo has linked the inode again, or another task has already removed it.
            return Ok(());
        }
        tx.also(Op::Delete(keys::orphan(ino)));
        if tx.commit(Durability::Relaxed).await?.is_some() {
            return Ok(());
        }
        attempt += 1;
    }
}
