//! Lets a program open a file that is being replaced repeatedly, without getting `ESTALE`.
//!
//! The kernel looks up a name and then requests the inode by number. If the file was replaced in
//! between, the inode may be gone and the reply is `ESTALE`. The kernel then resolves the path
//! again, bypassing its cache, but only once (`do_filp_open` in `fs/namei.c`, `retry_estale` in
//! `include/linux/namei.h`). The mount therefore pins the inode that a thread finds on its retry
//! for a short time, so that the second attempt succeeds.

use std::ffi::OsStr;

use fuser::INodeNo;
use nexus_kernel::Kind;
use nexus_types::{FileKind, OpenMode, Stat};

use crate::bridge::{FuseResult, RequestError};
use crate::mounted::Core;

pub(crate) mod pinned;

impl Core {
    /// Runs a request on an inode that a thread found by path. If the result is `ESTALE`, records
    /// that the thread will retry.
    pub(crate) async fn after_walk<T>(
        &self,
        thread: u32,
        work: impl Future<Output = FuseResult<T>>,
    ) -> FuseResult<T> {
        let answer = work.await;
        if answer.as_ref().is_err_and(RequestError::is_stale) {
            self.stale_retries.mark_retrying(thread);
        }
        answer
    }

    /// Like [`lookup`](Self::lookup), but pins the result if the thread is retrying.
    pub(crate) async fn lookup_for(
        &self,
        thread: u32,
        parent: INodeNo,
        name: &OsStr,
    ) -> FuseResult<Option<Stat>> {
        loop {
            let found = self.lookup(parent, name).await?;
            let is_kept = match &found {
                Some(stat) if self.stale_retries.is_retrying(thread) => self.keep(stat).await,
                _ => true,
            };
            if is_kept {
                return Ok(found);
            }
            // The file was replaced again, so look up its replacement.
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
