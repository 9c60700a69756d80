//! The implementation of `fuser::Filesystem`, with one method for each FUSE request.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use fuser::{
    BsdFileFlags, CopyFileRangeFlags, Errno, FileHandle, Filesystem, INodeNo, IoctlFlags,
    KernelConfig, LockOwner, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLock, ReplyLseek,
    ReplyOpen, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, RequestId, StatxMask,
    TimeOrNow, WriteFlags,
};
use nexus_types::Ino;
use tokio::sync::watch;

use crate::attributes::Changes;
use crate::bridge::Bridge;
use crate::callers::Callers;
use crate::credentials::Credentials;
use crate::files::writes;
use crate::locks::{answer_lock, fcntl, flock};
use crate::mounted::Core;
use crate::names::{Creator, key};
use crate::replies::{Plus, done, opened, sized};

mod locking;

/// The FUSE filesystem for one zone.
pub(crate) struct ZoneFilesystem {
    pub(crate) core: Arc<Core>,
    pub(crate) bridge: Arc<Bridge>,
    pub(crate) callers: Arc<Callers>,
    /// Becomes true when the FUSE connection ends.
    pub(crate) ended: watch::Sender<bool>,
}

impl ZoneFilesystem {
    pub(crate) fn core(&self) -> Arc<Core> {
        Arc::clone(&self.core)
    }

    /// Returns a `Core` that attributes changes to the program that sent the request.
    fn acting(&self, request: &Request) -> impl Future<Output = Arc<Core>> + Send + use<> {
        let (core, callers, pid) = (self.core(), Arc::clone(&self.callers), request.pid());
        async move { callers.acting(core, pid).await }
    }
}

fn creator(Owner { uid, gid }: Owner, mode: u32) -> Creator {
    Creator { uid, gid, mode }
}

impl Filesystem for ZoneFilesystem {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        self.core.negotiate(config);
        Ok(())
    }

    /// Closes the files that are still open, because the kernel will not release them.
    fn destroy(&self) {
        self.core.locks.interrupt_all();
        let deadline = self.core.options.unmount_deadline;
        self.bridge.finish(deadline, self.core.close_all());
        self.ended.send_replace(true);
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (core, name, thread) = (self.core(), name.to_owned(), request.pid());
        let found = self.found(key(parent, &name));
        let work = async move {
            let lookup = core.lookup_for(thread, parent, &name);
            core.after_walk(thread, parent, lookup).await
        };
        self.bridge.serve("lookup", reply, work, found);
    }

    fn forget(&self, _: &Request, ino: INodeNo, times: u64) {
        self.core.states.forgotten(Ino(ino.0), times);
    }

    fn getattr(&self, request: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let (core, thread) = (self.core(), request.pid());
        let work = async move { core.after_walk(thread, ino, core.getattr(ino)).await };
        self.bridge.serve("getattr", reply, work, self.attr());
    }

    /// Not implemented; the kernel falls back to `getattr`.
    fn statx(
        &self,
        _: &Request,
        _: INodeNo,
        _: Option<FileHandle>,
        _: u32,
        _: StatxMask,
        reply: ReplyStatx,
    ) {
        reply.error(Errno::ENOSYS);
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        accessed: Option<TimeOrNow>,
        modified: Option<TimeOrNow>,
        _: Option<SystemTime>,
        file: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        kills_set_ids: bool,
        reply: ReplyAttr,
    ) {
        let (core, thread) = (self.acting(request), request.pid());
        let changes = Changes {
            kills_set_ids,
            by: Credentials::of(request),
            mode,
            uid,
            gid,
            size,
            file,
            accessed,
            modified,
        };
        let work = async move {
            let core = core.await;
            core.after_walk(thread, ino, core.setattr(ino, changes))
                .await
        };
        self.bridge.serve("setattr", reply, work, self.attr());
    }

    fn readlink(&self, request: &Request, ino: INodeNo, reply: ReplyData) {
        let (core, thread) = (self.core(), request.pid());
        let work = async move { core.after_walk(thread, ino, core.readlink(ino)).await };
        self.bridge.serve("readlink", reply, work, |reply, target| {
            reply.data(target.as_bytes());
        });
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let (core, name, by) = (self.acting(request), name.to_owned(), creator(owner, mode));
        let entry = self.entry(parent, &name);
        let work = async move { core.await.mknod(parent, &name, by).await };
        self.bridge.serve("mknod", reply, work, entry);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let (core, name, by) = (self.acting(request), name.to_owned(), creator(owner, mode));
        let (thread, entry) = (request.pid(), self.entry(parent, &name));
        let work = async move {
            let core = core.await;
            let mkdir = core.mkdir(parent, &name, by);
            core.adding(thread, parent, mkdir).await
        };
        self.bridge.serve("mkdir", reply, work, entry);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let (core, name, target) = (self.acting(request), name.to_owned(), target.to_owned());
        let by = creator(owner, 0o777);
        let (thread, entry) = (request.pid(), self.entry(parent, &name));
        let work = async move {
            let core = core.await;
            let symlink = core.symlink(parent, &name, &target, by);
            core.adding(thread, parent, symlink).await
        };
        self.bridge.serve("symlink", reply, work, entry);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (core, name) = (self.acting(request), name.to_owned());
        let work = async move { core.await.unlink(parent, &name).await };
        self.bridge.serve("unlink", reply, work, done);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (core, name) = (self.acting(request), name.to_owned());
        let work = async move { core.await.rmdir(parent, &name).await };
        self.bridge.serve("rmdir", reply, work, done);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        to: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let (core, name, new_name) = (self.acting(request), name.to_owned(), new_name.to_owned());
        let work = async move {
            core.await
                .rename((parent, &name), (to, &new_name), flags)
                .await
        };
        self.bridge.serve("rename", reply, work, done);
    }

    fn link(&self, request: &Request, ino: INodeNo, to: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (core, name) = (self.acting(request), name.to_owned());
        let (thread, entry) = (request.pid(), self.entry(to, &name));
        let work = async move {
            let core = core.await;
            core.adding(thread, to, core.link(ino, to, &name)).await
        };
        self.bridge.serve("link", reply, work, entry);
    }

    fn open(
        &self,
        request: &Request,
        ino: INodeNo,
        flags: OpenFlags,
        kills_set_ids: bool,
        reply: ReplyOpen,
    ) {
        let (core, acting) = (self.core(), self.acting(request));
        let thread = request.pid();
        let kills_set_ids = kills_set_ids.then_some(Credentials::of(request).unprivileged());
        let work = async move {
            let core = if writes(flags) { acting.await } else { core };
            core.ending_walk(thread, ino, core.open(thread, ino, flags, kills_set_ids))
                .await
        };
        let files = Arc::clone(&self.core.files);
        self.bridge
            .serve("open", reply, work, move |reply, opened| {
                opened.answer(reply, &files);
            });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        kills_set_ids: bool,
        owner: Owner,
        reply: ReplyCreate,
    ) {
        let (core, name, by) = (self.acting(request), name.to_owned(), creator(owner, mode));
        let (thread, created) = (request.pid(), self.created(key(parent, &name)));
        let kills_set_ids = kills_set_ids.then_some(Credentials::of(request).unprivileged());
        let work = async move {
            let core = core.await;
            let create = core.create(parent, &name, OpenFlags(flags), kills_set_ids, by);
            core.adding(thread, parent, create).await
        };
        self.bridge.serve("create", reply, work, created);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        file: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let core = self.core();
        let work = async move { core.read(file, offset, size).await };
        self.bridge
            .serve("read", reply, work, |reply, bytes| reply.data(&bytes));
    }

    fn write(
        &self,
        request: &Request,
        _: INodeNo,
        file: FileHandle,
        offset: u64,
        data: &[u8],
        from: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (core, data) = (self.core(), nexus_buffers::copy(data));
        let by = Credentials::of(request);
        let work = async move { core.write(file, offset, data, flags, from, by).await };
        self.bridge.serve("write", reply, work, |reply, written| {
            reply.written(written);
        });
    }

    fn flush(
        &self,
        _: &Request,
        _: INodeNo,
        file: FileHandle,
        owner: LockOwner,
        reply: ReplyEmpty,
    ) {
        let core = self.core();
        let work = async move { core.closing(file, owner).await };
        self.bridge.serve("flush", reply, work, done);
    }

    fn fsync(&self, _: &Request, _: INodeNo, file: FileHandle, _: bool, reply: ReplyEmpty) {
        let core = self.core();
        let work = async move { core.fsync(file).await };
        self.bridge.serve("fsync", reply, work, done);
    }

    /// Queries the locks that the kernel forwards to the mount.
    fn getlk(
        &self,
        _: &Request,
        _: INodeNo,
        file: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        process: u32,
        reply: ReplyLock,
    ) {
        let (core, lock) = (self.core(), fcntl(owner, (start, end), kind, process));
        let work = async move { core.lock_in_the_way(file, lock).await };
        self.bridge.serve("getlk", reply, work, answer_lock);
    }

    fn setlk(
        &self,
        request: &Request,
        _: INodeNo,
        file: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        process: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let lock = fcntl(owner, (start, end), kind, process);
        self.set_lock(request, file, lock, kind, waits, reply);
    }

    fn flock(
        &self,
        request: &Request,
        _: INodeNo,
        file: FileHandle,
        _: LockOwner,
        kind: i32,
        process: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let lock = flock(file, kind, process);
        self.set_lock(request, file, lock, kind, waits, reply);
    }

    /// Interrupts a request that waits for a lock. All other requests have a deadline.
    fn interrupt(&self, _: &Request, request: RequestId) -> Result<(), Errno> {
        self.core.locks.interrupt(request);
        Ok(())
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        file: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let core = self.core();
        let work = async move { core.release(file).await };
        self.bridge.serve("release", reply, work, done);
    }

    fn opendir(&self, request: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let (core, thread) = (self.core(), request.pid());
        let work = async move {
            let opening = core.opendir(thread, ino);
            core.ending_walk(thread, ino, opening).await
        };
        self.bridge.serve("opendir", reply, work, opened);
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        directory: FileHandle,
        offset: u64,
        reply: ReplyDirectory,
    ) {
        let (core, mut reply) = (self.core(), reply);
        self.bridge.fill("readdir", async move {
            let listed = core.list(ino, directory, offset, false, &mut reply);
            let listed = listed.await;
            (reply, listed)
        });
    }

    fn readdirplus(
        &self,
        _: &Request,
        ino: INodeNo,
        directory: FileHandle,
        offset: u64,
        reply: ReplyDirectoryPlus,
    ) {
        let core = self.core();
        let mut reply = Plus {
            reply,
            directory: Ino(ino.0),
            naming: self.naming(),
        };
        self.bridge.fill("readdirplus", async move {
            let listed = core.list(ino, directory, offset, true, &mut reply);
            let listed = listed.await;
            (reply, listed)
        });
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        directory: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.core.releasedir(directory);
        reply.ok();
    }

    /// Makes earlier commits durable. Directory entries are already committed when they change.
    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let core = self.core();
        let work = async move { Ok(core.volume.sync().await?) };
        self.bridge.serve("fsyncdir", reply, work, done);
    }

    fn statfs(&self, _: &Request, ino: INodeNo, reply: ReplyStatfs) {
        let core = self.core();
        let work = async move { core.space(ino).await };
        self.bridge.serve("statfs", reply, work, |reply, space| {
            reply.statfs(
                space.blocks,
                space.free,
                space.available,
                space.files,
                space.files_free,
                space.block_bytes,
                space.name_bytes_max,
                space.block_bytes,
            );
        });
    }

    fn setxattr(
        &self,
        request: &Request,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        let (core, name) = (self.acting(request), name.to_owned());
        let value = Bytes::copy_from_slice(value);
        let work = async move { core.await.setxattr(ino, &name, value, flags).await };
        self.bridge.serve("setxattr", reply, work, done);
    }

    fn getxattr(&self, _: &Request, ino: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let (core, name) = (self.core(), name.to_owned());
        let work = async move { core.getxattr(ino, &name).await };
        self.bridge
            .serve("getxattr", reply, work, move |reply, value| {
                sized(reply, &value, size);
            });
    }

    fn listxattr(&self, _: &Request, ino: INodeNo, size: u32, reply: ReplyXattr) {
        let core = self.core();
        let work = async move { core.listxattr(ino).await };
        self.bridge
            .serve("listxattr", reply, work, move |reply, names| {
                sized(reply, &names, size);
            });
    }

    fn removexattr(&self, request: &Request, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (core, name) = (self.acting(request), name.to_owned());
        let work = async move { core.await.removexattr(ino, &name).await };
        self.bridge.serve("removexattr", reply, work, done);
    }

    fn fallocate(
        &self,
        request: &Request,
        ino: INodeNo,
        file: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let (core, by) = (self.core(), Credentials::of(request));
        let work = async move { core.allocate(ino, file, offset, length, mode, by).await };
        self.bridge.serve("fallocate", reply, work, done);
    }

    /// Not implemented; the kernel then treats every file as having no holes.
    fn lseek(&self, _: &Request, _: INodeNo, _: FileHandle, _: i64, _: i32, reply: ReplyLseek) {
        reply.error(Errno::ENOSYS);
    }

    /// Not implemented; the kernel then copies by reading and writing.
    fn copy_file_range(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: u64,
        _: CopyFileRangeFlags,
        reply: ReplyWrite,
    ) {
        reply.error(Errno::ENOSYS);
    }

    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        _: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(Errno::ENOTTY);
    }
}
