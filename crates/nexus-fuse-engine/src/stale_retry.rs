//! Lets a program open a file that is being replaced repeatedly, without getting `ESTALE`.
//!
//! The kernel looks up a name and then requests the inode by number. If the file was replaced in
//! between, the inode may be gone and the reply is `ESTALE`. The kernel then resolves the path
//! again, bypassing its cache, but only once (`do_filp_open` in `fs/namei.c`, `retry_estale` in
//! `include/linux/namei.h`). The mount therefore pins the inode that a thread finds on its retry
//! for a short time, so that the second attempt succeeds. [`paths`] causes such a retry when the
//! kernel has followed a name that has changed.

use std::ffi::OsStr;

use fuser::INodeNo;
use nexus_kernel::Kind;
use nexus_types::{FileKind, Ino, OpenMode, Stat};

use crate::bridge::{FuseResult, RequestError};
use crate::mounted::Core;

mod paths;
pub(crate) mod pinned;
mod system_call;

impl Core {
    /// Runs a request on an inode that a thread found by path. If the result is `ESTALE`, records
    /// that the thread will retry.
    pub(crate) async fn after_walk<T>(
        &self,
        thread: u32,
        ino: INodeNo,
        work: impl Future<Output = FuseResult<T>>,
    ) -> FuseResult<T> {
        let answer = work.await;
        if answer.as_ref().is_err_and(RequestError::is_stale) {
            self.stale_retries.mark_retrying(thread, Ino(ino.0));
        }
        answer
    }

    /// Like [`after_walk`](Self::after_walk), for the last request of a system call.
    pub(crate) async fn ending_walk<T>(
        &self,
        thread: u32,
        ino: INodeNo,
        work: impl Future<Output = FuseResult<T>>,
    ) -> FuseResult<T> {
        let answer = work.await;
        match answer.as_ref().is_err_and(RequestError::is_stale) {
            true => self.stale_retries.mark_retrying(thread, Ino(ino.0)),
            false => self.stale_retries.end_retry(thread),
        }
        answer
    }

    /// Runs a request that adds a name to a directory, if the path to that directory is current.
    pub(crate) async fn adding<T>(
        &self,
        thread: u32,
        parent: INodeNo,
        work: impl Future<Output = FuseResult<T>>,
    ) -> FuseResult<T> {
        let check = self.check_path(thread, parent);
        self.after_walk(thread, parent, check).await?;
        self.ending_walk(thread, parent, work).await
    }

    /// Like [`lookup`](Self::lookup), but pins the result if the thread is retrying.
    pub(crate) async fn lookup_for(
        &self,
        thread: u32,
        parent: INodeNo,
        name: &OsStr,
    ) -> FuseResult<Option<Stat>> {
        let (retries, directory) = (&self.stale_retries, Ino(parent.0));
        let is_retrying = retries.begin_lookup(thread, directory);
        let parent_gone = loop {
            let stat = match self.lookup(parent, name).await {
                Ok(Some(stat)) => stat,
                Ok(None) => break None,
                Err(RequestError::Error(error)) if error.kind() == Kind::NotFound => {
                    break Some(error);
                }
                Err(error) => return Err(error),
            };
            if !is_retrying {
                return Ok(Some(stat));
            }
            if self.keep(&stat).await {
                retries.note_found(thread, directory, stat.ino);
                return Ok(Some(stat));
            }
            // The file was replaced again, so look up its replacement.
        };
        let is_checked = self.check_missing(thread, parent, name).await?;
        match parent_gone {
            Some(error) if !is_checked => Err(error.into()),
            _ => Ok(None),
        }
    }

    /// Pins an inode for a short time, and returns whether it still exists.
    async fn keep(&self, stat: &Stat) -> bool {
        let file = match stat.kind {
            FileKind::Directory => return true,
            FileKind::Symlink => None,
            FileKind::File => match self.volume.open(stat.ino, OpenMode::Read, false).await {
                Ok(file) => Some(file),
                // A permission error is reported later, when the caller opens the file.
                Err(error) => return error.kind() != Kind::NotFound,
            },
        };
        self.stale_retries.keep(stat, file);
        true
    }
}
