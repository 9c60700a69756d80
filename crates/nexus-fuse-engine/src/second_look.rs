//! Finding a file that is being replaced.
//!
//! The kernel looks a name up, and then asks for the inode by its number. When another file has
//! taken the name in between, the first may be gone, and the answer is `ESTALE`: the kernel then
//! walks the path once more, past what it remembers, but only once (`do_filp_open` in
//! `fs/namei.c`, `retry_estale` in `include/linux/namei.h`). So what a thread finds on its second
//! walk is kept for a moment, and is there when it is asked for.

use std::ffi::OsStr;

use fuser::INodeNo;
use nexus_kernel::Kind;
use nexus_types::{FileKind, OpenMode, Stat};

use crate::bridge::{Answer, Refusal};
use crate::mounted::Core;

pub(crate) mod kept;

impl Core {
    /// Does what a thread asks of something that it has found by a path, and notes when it has to
    /// look for it once more.
    pub(crate) async fn after_walk<T>(
        &self,
        thread: u32,
        work: impl Future<Output = Answer<T>>,
    ) -> Answer<T> {
        let answer = work.await;
        if answer.as_ref().is_err_and(Refusal::is_stale) {
            self.second_looks.send_back(thread);
        }
        answer
    }

    /// As [`lookup`](Self::lookup), for a thread that may be on its second walk.
    pub(crate) async fn lookup_for(
        &self,
        thread: u32,
        parent: INodeNo,
        name: &OsStr,
    ) -> Answer<Option<Stat>> {
        loop {
            let found = self.lookup(parent, name).await?;
            let is_kept = match &found {
                Some(stat) if self.second_looks.is_sent_back(thread) => self.keep(stat).await,
                _ => true,
            };
            if is_kept {
                return Ok(found);
            }
            // Replaced again already: there is another one to be found.
        }
    }

    /// Keeps what a name led to for a moment; says whether it is there still.
    async fn keep(&self, stat: &Stat) -> bool {
        let file = match stat.kind {
            FileKind::Directory => return true,
            FileKind::Symlink => None,
            FileKind::File => match self.volume.open(stat.ino, OpenMode::Read, false).await {
                Ok(file) => Some(file),
                // Who may not read it is told so when it is asked for.
                Err(error) => return error.kind() != Kind::NotFound,
            },
        };
        self.second_looks.keep(stat, file);
        true
    }
}
