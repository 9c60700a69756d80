//! Dispatches lock and unlock requests. A blocking lock request may wait for other programs without
//! a deadline.

use fuser::{FileHandle, ReplyEmpty, Request};
use nexus_types::FileLock;

use super::ZoneFilesystem;
use crate::locks::UNLOCK;
use crate::replies::done;

impl ZoneFilesystem {
    pub(super) fn set_lock(
        &self,
        request: &Request,
        file: FileHandle,
        lock: FileLock,
        kind: i32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let (core, thread) = (self.core(), request.pid());
        if kind == UNLOCK {
            let work = async move {
                core.collect_mapped(thread, file, &lock).await?;
                core.unlock(file, &lock).await
            };
            return self.bridge.serve("unlock", reply, work, done);
        }
        if !waits {
            let work = async move {
                core.collect_mapped(thread, file, &lock).await?;
                core.lock(file, &lock).await
            };
            return self.bridge.serve("lock", reply, work, done);
        }
        let interrupted = core.locks.interruptible(request.request_id());
        let work = async move {
            core.collect_mapped(thread, file, &lock).await?;
            core.wait_for_lock(file, &lock, interrupted).await
        };
        self.bridge
            .serve_without_deadline("wait for a lock", reply, work, done);
    }
}
