//! The inode-level interface that a mount stands on.
//!
//! A file's writes gather in memory, shared by all handles of the inode, and become one
//! version at [`Handle::flush`], [`Handle::fsync`] or [`Handle::close`]. An inode that loses
//! its last name while it is open lives until its last handle closes.
//!
//! Names are changed by the inode of their directory (`names`). Who may do what is decided by
//! the path that an inode has; the commit insists that it still has it.

mod aging;
mod draft;
mod file_state;
mod names;
mod open_file;
pub(crate) mod open_inodes;
mod past;
mod pieces;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Op, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::caller::Caller;
use crate::keys;
use crate::locks::fence_guards;
use crate::path;
use crate::places::gone;
use crate::read::stat_of;
use crate::records::kind_of;
use crate::resolve::Asked;
use crate::resolve::not_found;
use crate::session::Session;
use crate::steps::{ByInode, Step, TORN_MAX, clear_metadata};
use crate::tree::Tree;
use crate::tx::Tx;
pub use crate::types::OpenMode;
use crate::types::{At, DirEntry, Ino, SetAttributes, Stat};
use crate::view::Child;

pub(crate) use aging::run as write_back_by_age;
use file_state::{OpenFile, Writing};
use open_file::in_background;
use open_inodes::{Closed, OpenInodes};
pub use past::{PastFile, PastZone};

/// An open file. Handles of one inode see each other's writes at once.
///
/// Dropped without [`close`](Self::close), it still writes back and releases the inode, in
/// the background.
#[derive(nexus_macros::SendSync)]
pub struct Handle {
    session: Session,
    file: Arc<OpenFile>,
    /// None if it may not write, and once it is closed.
    writing: Option<Writing>,
    mode: OpenMode,
    /// The file's when it was opened.
    version: u64,
    closed: bool,
}

#[compile_once]
impl Session {
    /// Opens a file by its inode.
    ///
    /// # Errors
    ///
    /// `NotFound` when the inode is gone, `WrongType` for a directory, `PermissionDenied`.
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
            writing: (mode != OpenMode::Read).then(|| file.writing()),
            file,
            mode,
            version: 0,
            closed: false,
        };
        // Registered first and looked at second, so that an unlink in between leaves it.
        let inode = handle.file.refresh(&self.zone).await?;
        handle.version = inode.record.version;
        if actions.contains(&Action::Read) && self.caller.interceptor(true).is_some() {
            let (path, _) = handle.file.place();
            self.caller.intercept_read(&path, inode.record.size).await?;
        }
        Ok(handle)
    }

    async fn open_inode(&self, ino: Ino, actions: &[Action]) -> Result<Arc<OpenFile>> {
        loop {
            let (path, chain) = self.caller.place_of(ino).await?;
            for action in actions {
                let asked = Asked::inode(ino.0);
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

    /// The entry of that name in a directory.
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
            let asked = Asked::child(parent.0, name);
            self.caller
                .permit_asked(Action::Stat, asked, (&path, &chain))
                .await?;
            let (dentry, _) = found.ok_or_else(|| not_found(&path))?;
            match self.attributes_of(dentry.ino).await? {
                Some(stat) => return Ok(stat),
                None if torn == TORN_MAX => return Err(not_found(&path)),
                // Another has taken the name since it was read, as a rule.
                None => torn += 1,
            }
            tokio::task::yield_now().await;
        }
    }

    /// The attributes of an inode; of an open file with what is not written back yet.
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

    /// None if there is no such inode.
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

    /// Changes the attributes of an inode. The size of an open file changes in its handles.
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
            self.resize(ino, size, durability).await?;
        }
        if set.modified.is_some()
            && let Some(file) = self.zone.handles.get(ino.0)
        {
            // Written back later, what was written before would change the time again.
            file.write_back(self).await?;
        }
        if set != SetAttributes::default() {
            let step = Step::ByInode(ByInode::SetAttributes { ino: ino.0, set });
            self.caller.run(step, durability).await?;
        }
        self.getattr(ino).await
    }

    /// Truncates or extends: an open file in its handles, any other in the store.
    async fn resize(&self, ino: Ino, size: u64, durability: Durability) -> Result<()> {
        let handle = self.open_for(ino, OpenMode::ReadWrite, &[Action::Write]);
        let handle = handle.await?;
        handle.truncate(size).await?;
        handle.leave(durability).await
    }

    /// Up to `limit` entries of a directory after the name `after`, in byte order; none only
    /// at the end.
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
            return Err(Error::limit("a page has at least one entry"));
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
            let entries = children.into_iter().map(|child| listed(&directory, child));
            let entries = entries.collect::<Result<_>>()?;
            let visible = crate::list::visible(self, &chain, entries).await?;
            // Empty only at the end, whatever is hidden from this caller.
            if !visible.is_empty() || last.is_none() {
                return Ok(visible);
            }
            self.caller.check_goes_on()?;
            after = last;
        }
    }

    /// Whether somebody has a file open to write it.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn is_being_written(&self, path: &str) -> Result<bool> {
        let ino = self.lstat(path, crate::At::Latest).await?.ino;
        Ok(self
            .zone
            .handles
            .get(ino.0)
            .is_some_and(|file| file.writers() > 0))
    }

    /// The present path of an inode: the first of its names.
    ///
    /// # Errors
    ///
    /// `NotFound` when it has none.
    pub async fn path_of(&self, ino: Ino) -> Result<String> {
        let (path, _) = self.caller.permit_inode(Action::Stat, ino).await?;
        Ok(path)
    }
}

#[compile_once]
impl Handle {
    /// The inode.
    #[must_use]
    pub fn ino(&self) -> Ino {
        Ino(self.file.ino())
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// The version that the file had when this handle was opened.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The attributes, with what is not written back yet.
    ///
    /// # Errors
    ///
    /// Whatever the metastore answers.
    pub async fn stat(&self) -> Result<Stat> {
        self.file.stat(&self.session.zone).await
    }

    /// How large the zone's quota lets it grow as things are; none without a quota of bytes. No room is
    /// kept for it.
    ///
    /// # Errors
    ///
    /// Whatever the metastore answers.
    pub async fn size_max(&self) -> Result<Option<u64>> {
        let zone = &self.session.zone;
        let Some(room) = zone.meter.as_ref().and_then(|meter| meter.room()) else {
            return Ok(None);
        };
        let stored = self.file.refresh(zone).await?.record.size;
        Ok(Some(stored.saturating_add(room)))
    }

    /// Up to `length` bytes from `offset`; fewer at the end of the file, none beyond it.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` above [`READ_WHOLE_BYTES_MAX`](crate::READ_WHOLE_BYTES_MAX), `Corrupt`
    /// when stored content is damaged.
    pub async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.check_still_may(Action::Read).await?;
        check_length(length)?;
        let end = offset.saturating_add(length as u64);
        self.file
            .read(&self.session.zone, Range { start: offset, end })
            .await
    }

    /// Writes at `offset`, or in [`OpenMode::Append`] at the end, which is that of the flush
    /// if others make the file longer before it; a gap is filled with zeros. Says where the
    /// write ended. Durable after [`fsync`](Self::fsync).
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for a handle opened to read, `LimitExceeded` beyond the largest
    /// file. When so much has gathered that some must be written back first, as
    /// [`flush`](Self::flush), and `LimitExceeded` if it cannot be; then nothing was written.
    pub async fn write(&self, offset: u64, bytes: Bytes) -> Result<u64> {
        self.put((self.mode != OpenMode::Append).then_some(offset), bytes)
            .await
    }

    async fn put(&self, offset: Option<u64>, bytes: Bytes) -> Result<u64> {
        self.check_writable()?;
        self.check_still_may(Action::Write).await?;
        self.file.make_room(&self.session, bytes.len()).await?;
        self.file.write(&self.session, offset, bytes).await
    }

    /// Writes at the end, wherever it is, as [`OpenMode::Append`] always does.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub async fn append(&self, bytes: Bytes) -> Result<u64> {
        self.put(None, bytes).await
    }

    /// Cuts the file, or extends it with zeros.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub async fn truncate(&self, size: u64) -> Result<()> {
        self.check_writable()?;
        self.check_still_may(Action::Write).await?;
        self.file.truncate(&self.session, size).await
    }

    /// Makes what was written a version of the file. Not yet durable.
    ///
    /// # Errors
    ///
    /// As [`Session::write`]; what was written stays and can be flushed again. `Conflict` also when
    /// a lease that the session stands on was lost: what was written under it is in no version if
    /// somebody else has written to the file since.
    ///
    /// # Cancel safety
    ///
    /// Dropped, it goes on in the background.
    pub async fn flush(&self) -> Result<()> {
        self.file.write_back(&self.session).await?;
        check_leases(&self.session).await
    }

    /// Makes what was written a version of the file, and it and all before it durable.
    ///
    /// # Errors
    ///
    /// As [`flush`](Self::flush).
    pub async fn fsync(&self) -> Result<()> {
        // Others may see it before it is durable, and go on meanwhile: they need not wait for
        // this flush.
        self.flush().await?;
        self.session.sync().await.map(drop)
    }

    /// Flushes and closes.
    ///
    /// # Errors
    ///
    /// As [`flush`](Self::flush); the handle is closed all the same.
    ///
    /// # Cancel safety
    ///
    /// Dropped, it goes on in the background.
    pub async fn close(mut self) -> Result<()> {
        self.closed = true;
        in_background(self.closing()).await
    }

    fn closing(&mut self) -> impl Future<Output = Result<()>> + Send + use<> {
        let (session, file) = (self.session.clone(), Arc::clone(&self.file));
        close(session, file, self.writing.take())
    }

    /// Closes, for one who has flushed: what others have written since is theirs to flush. The
    /// last handle of a file that may write flushes all the same.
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

    /// Closes. What was written and need not be durable is left to the other handles of the
    /// file, if there are any.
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

    /// A role that is taken away closes the file to its holder.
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
                "this handle was opened to read; open it to write",
            ));
        }
        Ok(())
    }
}

/// Whether the leases are held that a session stands on, which may have nothing to commit any more.
async fn check_leases(session: &Session) -> Result<()> {
    let now = session.zone.now();
    fence_guards(&session.caller, now).await.map(drop)
}

async fn close(session: Session, file: Arc<OpenFile>, writing: Option<Writing>) -> Result<()> {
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

fn listed(directory: &str, child: Child) -> Result<DirEntry> {
    Ok(DirEntry {
        path: path::join(directory, &child.name),
        ino: Ino(child.dentry.ino),
        kind: kind_of(child.dentry.kind)?,
        stat: None,
    })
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
                tracing::error!(?error, ino, "writing a dropped handle back failed");
            }
        });
    }
}

/// Removes the inodes that lost their last name while open, in a process that then ended.
pub(crate) async fn remove_orphans(tree: &Arc<Tree>) -> Result<()> {
    let system = Caller::system(Arc::clone(tree));
    let view = tree.view(At::Latest).await?;
    let mut orphans = view.scanner(keys::all_orphans(), 500);
    while let Some(entry) = orphans.next_row().await? {
        remove_orphan(&system, keys::last_number(&entry.key)).await?;
    }
    Ok(())
}

/// Removes an inode that was open when its last name was to go, if it no longer is.
pub(crate) fn remove_if_closed(handles: &OpenInodes, tree: &Arc<Tree>, ino: u64) {
    if handles.is_open(ino) {
        return;
    }
    let system = Caller::system(Arc::clone(tree));
    tokio::spawn(async move {
        if let Err(error) = remove_orphan(&system, ino).await {
            // The next start tries again.
            tracing::warn!(?error, ino, "removing a closed file without a name failed");
        }
    });
}

/// Removes an inode without a name, unless it is open: then its last close does.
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
            // An undo has given it a name again, or somebody else was faster.
            return Ok(());
        }
        tx.also(Op::Delete(keys::orphan(ino)));
        if tx.commit(Durability::Relaxed).await?.is_some() {
            return Ok(());
        }
        attempt += 1;
    }
}
