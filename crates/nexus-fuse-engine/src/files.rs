//! The table of open files, and the requests that open, read, write and close them.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fuser::{
    Errno, FileHandle, FopenFlags, INodeNo, OpenAccMode, OpenFlags, ReplyOpen, WriteFlags,
};
use futures::future::join;
use nexus_kernel::{Error, Kind};
use nexus_types::{Ino, NewKind, OpenMode, Stat};
use parking_lot::Mutex;
use rustix::fs::OFlags;

use crate::bridge::{FuseResult, RequestError};
use crate::credentials::Credentials;
use crate::mounted::Core;
use crate::names::{Creator, text};
use crate::volume::VolumeFile;

mod passthrough;
mod uncached;

use passthrough::{Passthrough, Past};
use uncached::Uncached;

/// The files that the kernel has open, by file handle.
#[derive(Default)]
pub(crate) struct Files {
    open: Mutex<HashMap<u64, Arc<dyn VolumeFile>>>,
    /// The open files that are being executed.
    programs: Mutex<HashMap<u64, Ino>>,
    next: AtomicU64,
    pages: Pages,
    pub(crate) passthrough: Passthrough,
    pub(crate) uncached: Uncached,
}

/// The result of opening a file, to be returned to the kernel.
pub(crate) struct Opened {
    pub(crate) file: FileHandle,
    pub(crate) hints: FopenFlags,
    /// Set if the file is immutable.
    past: Option<Past>,
}

/// The version of each file that is in the kernel's page cache.
#[derive(Default)]
struct Pages(Mutex<HashMap<Ino, u64>>);

/// The flag that marks an open by `execve`: `__FMODE_EXEC` in `include/linux/fs.h`.
const TO_RUN: OFlags = OFlags::from_bits_retain(0x20);

/// The maximum number of files whose cached version is tracked. Beyond it, the kernel reads files
/// again.
const PAGES_FILES_MAX: usize = 1 << 16;

impl Pages {
    /// Records that the kernel now reads this version, and returns whether its cached pages already
    /// belong to it.
    fn read(&self, file: &dyn VolumeFile) -> bool {
        let mut versions = self.0.lock();
        if versions.len() >= PAGES_FILES_MAX {
            versions.clear();
        }
        versions.insert(file.ino(), file.version()) == Some(file.version())
    }
}

impl Files {
    fn insert(&self, file: Arc<dyn VolumeFile>, flags: OpenFlags) -> FileHandle {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        if has(flags, TO_RUN) {
            self.programs.lock().insert(number, file.ino());
        }
        self.open.lock().insert(number, file);
        FileHandle(number)
    }

    /// Refuses to truncate a running program. The kernel normally does this, but with
    /// `O_RDONLY | O_TRUNC` it checks only after the open has truncated the file (`do_open` in
    /// `fs/namei.c`: `vfs_open`, then `handle_truncate`).
    fn check_cuts_no_program(&self, ino: Ino, flags: OpenFlags) -> Result<(), Errno> {
        let is_unchecked = has(flags, OFlags::TRUNC) && flags.acc_mode() == OpenAccMode::O_RDONLY;
        match is_unchecked && self.programs.lock().values().any(|runs| *runs == ino) {
            true => Err(Errno::ETXTBSY),
            false => Ok(()),
        }
    }

    /// Returns all open files of an inode.
    pub(crate) fn of(&self, ino: Ino) -> Vec<Arc<dyn VolumeFile>> {
        let open = self.open.lock();
        let of_it = open.values().filter(|file| file.ino() == ino);
        of_it.map(Arc::clone).collect()
    }

    pub(crate) fn get(&self, number: FileHandle) -> Result<Arc<dyn VolumeFile>, Errno> {
        let open = self.open.lock();
        open.get(&number.0).map(Arc::clone).ok_or(Errno::EBADF)
    }
}

impl Opened {
    pub(crate) fn answer(self, reply: ReplyOpen, files: &Files) {
        let Self { file, hints, past } = self;
        match past.and_then(|past| files.passthrough.opened(past, &reply)) {
            // A passthrough file has no cached pages to keep.
            Some(backing) => {
                reply.opened_passthrough(file, hints - FopenFlags::FOPEN_KEEP_CACHE, &backing);
            }
            None => reply.opened(file, hints),
        }
    }
}

impl Core {
    /// Opens a file that a thread has found through the kernel's cache.
    pub(crate) async fn open(
        &self,
        thread: u32,
        ino: INodeNo,
        flags: OpenFlags,
        kills_set_ids: Option<Credentials>,
    ) -> FuseResult<Opened> {
        let check = Box::pin(self.check_path(thread, ino));
        let mut opened = self.open_if(check, ino, flags, kills_set_ids).await?;
        self.files.uncached.opened(Ino(ino.0), flags, &mut opened);
        let version = self.files.get(opened.file)?.version();
        // The size of an earlier version would cut reads short.
        if !opened.hints.contains(FopenFlags::FOPEN_KEEP_CACHE)
            && !self.never_changes(Ino(ino.0))
            && !self.kernel_names.has_given(Ino(ino.0), version)
        {
            self.news.invalidate_attributes(ino);
        }
        Ok(opened)
    }

    /// Opens a file if `check` succeeds. Both run at the same time, unless the file is truncated.
    async fn open_if(
        &self,
        check: impl Future<Output = FuseResult<()>>,
        ino: INodeNo,
        flags: OpenFlags,
        kills_set_ids: Option<Credentials>,
    ) -> FuseResult<Opened> {
        let (truncate, writable) = (has(flags, OFlags::TRUNC), writes(flags));
        if writable {
            self.check_writable()?;
            self.files.check_cuts_no_program(Ino(ino.0), flags)?;
        }
        let mode = if writable {
            OpenMode::ReadWrite
        } else {
            OpenMode::Read
        };
        let opening = self.volume.open(Ino(ino.0), mode, truncate);
        let (checked, file) = match truncate {
            true => {
                check.await?;
                (Ok(()), opening.await)
            }
            false => join(check, opening).await,
        };
        if let Err(refusal) = checked {
            if let Ok(file) = file {
                // Nothing was written, so nothing can be lost.
                drop(file.close().await);
            }
            return Err(refusal);
        }
        let file = file?;
        if let Some(by) = kills_set_ids {
            let stat = self.volume.getattr(Ino(ino.0)).await?;
            self.drop_set_ids(stat, by).await?;
        }
        let mut hints = FopenFlags::empty();
        hints.set(FopenFlags::FOPEN_KEEP_CACHE, self.files.pages.read(&*file));
        // With `FOPEN_NOFLUSH`, the kernel would not report a close, which must release all of the
        // process's `fcntl` locks on the file.
        let is_notified = writable || self.shares_locks() && !self.never_changes(Ino(ino.0));
        hints.set(FopenFlags::FOPEN_NOFLUSH, !is_notified);
        let past = self.past(&*file).await;
        Ok(Opened {
            file: self.files.insert(file, flags),
            hints,
            past,
        })
    }

    /// Creates and opens a file. If another client has just created it, opens that file unless
    /// `O_EXCL` is set.
    pub(crate) async fn create(
        &self,
        parent: INodeNo,
        name: &OsStr,
        flags: OpenFlags,
        kills_set_ids: Option<Credentials>,
        by: Creator,
    ) -> FuseResult<(Stat, Opened)> {
        let made = self.make(parent, name, NewKind::File, by).await;
        let is_new = made.is_ok();
        let (mut stat, flags, kills_set_ids) = match made {
            Err(RequestError::Error(error))
                if error.kind() == Kind::AlreadyExists && !has(flags, OFlags::EXCL) =>
            {
                let found = self.volume.lookup((Ino(parent.0), text(name)?));
                (found.await?, flags, kills_set_ids)
            }
            // A new file is already empty, and truncating it would create an extra version.
            made => (made?, without(flags, OFlags::TRUNC), None),
        };
        let ino = INodeNo(stat.ino.0);
        let mut handle = self
            .open_if(ready(Ok(())), ino, flags, kills_set_ids)
            .await?;
        if let Some(by) = kills_set_ids {
            stat.mode = by.mode_after_change(&stat);
        }
        match is_new {
            true => self.files.uncached.created(stat.ino, flags, &mut handle),
            false => self.files.uncached.opened(stat.ino, flags, &mut handle),
        }
        Ok((stat, handle))
    }

    pub(crate) async fn read(&self, file: FileHandle, offset: u64, size: u32) -> FuseResult<Bytes> {
        let file = self.files.get(file)?;
        Ok(file.read(offset, size as usize).await?)
    }

    pub(crate) async fn write(
        &self,
        file: FileHandle,
        offset: u64,
        data: Bytes,
        flags: OpenFlags,
        from: WriteFlags,
        by: Credentials,
    ) -> FuseResult<u32> {
        let uncached = self.files.uncached.duties(file, flags);
        let file = self.files.get(file)?;
        if from.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID)
            && uncached.is_none_or(|duties| duties.checks_set_ids)
        {
            let stat = self.volume.getattr(file.ino()).await?;
            self.drop_set_ids(stat, by.unprivileged()).await?;
        }
        let written = data.len() as u32;
        // Mapped pages are written back at their own offset, even if the file was opened for
        // appending.
        let appends = has(flags, OFlags::APPEND) && !from.contains(WriteFlags::FUSE_WRITE_CACHE);
        file.write((!appends).then_some(offset), data).await?;
        if uncached.is_some_and(|duties| duties.syncs) {
            // The kernel has no page of this write that a failure would make wrong.
            file.fsync().await?;
        }
        Ok(written)
    }

    /// Handles the close of a descriptor. This is the last request whose errors reach the program.
    pub(crate) async fn flush(&self, file: FileHandle) -> FuseResult<()> {
        self.flush_file(&*self.files.get(file)?).await
    }

    pub(crate) async fn flush_file(&self, file: &dyn VolumeFile) -> FuseResult<()> {
        let flushed = file.flush().await;
        self.show_stored(file.ino(), flushed).await
    }

    /// If storing a file failed, drops the kernel's cached content, so that readers see what the
    /// volume contains.
    async fn show_stored(&self, ino: Ino, stored: Result<(), Error>) -> FuseResult<()> {
        if let Err(error) = &stored {
            // Log the failure, because shells ignore the result of `close`.
            tracing::warn!(%error, inode = ino.0, "cannot store the data written to a file");
            self.news.invalidate_content(ino).await;
        }
        stored.map_err(|error| match RequestError::from(error) {
            // The data is lost, and there is no path that the kernel could resolve again.
            refusal if refusal.is_stale() => Errno::EIO.into(),
            refusal => refusal,
        })
    }

    /// Truncates or extends an open file. The size change and the other writes form one version.
    pub(crate) async fn resize(&self, file: FileHandle, size: u64) -> FuseResult<()> {
        Ok(self.files.get(file)?.truncate(size).await?)
    }

    pub(crate) async fn fsync(&self, file: FileHandle) -> FuseResult<()> {
        let file = self.files.get(file)?;
        self.show_stored(file.ino(), file.fsync().await).await
    }

    /// Releases a file after its last descriptor was closed.
    pub(crate) async fn release(&self, file: FileHandle) -> FuseResult<()> {
        self.files.programs.lock().remove(&file.0);
        self.files.uncached.closed(file);
        self.unlock_through(file).await;
        let file = self.files.open.lock().remove(&file.0);
        let Some(file) = file else {
            return Ok(());
        };
        let ino = file.ino();
        if self.never_changes(ino) {
            self.files.passthrough.closed(ino);
        }
        self.show_stored(ino, file.close().await).await
    }

    /// Closes the files that are still open at unmount, which the kernel will not release.
    pub(crate) async fn close_all(&self) {
        self.stale_retries.unpin_older_than(Duration::ZERO).await;
        let open = std::mem::take(&mut *self.files.open.lock());
        for file in open.into_values() {
            let ino = file.ino();
            if let Err(error) = file.close().await {
                tracing::error!(%ino, ?error, "cannot store the data written to a file that was open at unmount");
            }
        }
    }
}

/// Returns whether the flags open a file for modification.
pub(crate) fn writes(flags: OpenFlags) -> bool {
    flags.acc_mode() != OpenAccMode::O_RDONLY || has(flags, OFlags::TRUNC)
}

fn without(flags: OpenFlags, flag: OFlags) -> OpenFlags {
    OpenFlags(flags.0 & !flag.bits().cast_signed())
}

fn has(flags: OpenFlags, flag: OFlags) -> bool {
    OFlags::from_bits_retain(flags.0.cast_unsigned()).contains(flag)
}
