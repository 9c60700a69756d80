//! The implementation of `fuser::Filesystem` for the view, with one method for each FUSE request.
//!
//! The other requests return `ENOSYS`, after which the kernel stops sending them: it creates files
//! with `mknod`, manages locks itself, and sends nothing when a file is closed.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, InitFlags, IoctlFlags, KernelConfig, LockOwner, Notifier, OpenFlags, Owner,
    RenameFlags, ReplyAttr, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl,
    ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow, WriteFlags,
};
use nexus_fuse_engine::RequestPoller;
use parking_lot::Mutex;

use super::changing::{Attributes, New};
use super::{Cached, Done, Question, RequiredAccess, Stop, UNCACHED, View, watcher};
use crate::clock;
use crate::file_state::Body;
use crate::journal::Record;
use crate::rules::{self, Access, Rule};
use crate::sandbox::Handle;
use crate::terminal::Terminal;
use crate::tunnel::Tunnel;

/// A view shared by the threads that serve FUSE requests.
pub(crate) struct ViewFilesystem {
    /// `None` after the command has ended.
    pub(crate) view: Arc<Mutex<Option<View>>>,
    /// The terminal for permission prompts. The mutex allows one prompt at a time.
    pub(crate) terminal: Mutex<Option<Arc<Terminal>>>,
    /// Whether a rule may deny access to a file that its mount allows. Reads and writes are always
    /// checked, but programs expect the error from `open`.
    pub(crate) checks_opens: bool,
    pub(crate) sandbox: Handle,
    pub(crate) tunnel: Tunnel,
    pub(crate) kernel: Arc<OnceLock<Notifier>>,
    pub(crate) poller: RequestPoller,
}

impl ViewFilesystem {
    fn locked<T>(&self, request: &Request, work: impl FnOnce(&mut View) -> Done<T>) -> Done<T> {
        let mut view = self.view.lock();
        let view = view.as_mut().ok_or(Errno::EIO)?;
        view.callers.thread = request.pid();
        let done = work(view);
        for ino in view.resized.drain(..) {
            // A negative offset leaves the pages alone, so the kernel waits for no request.
            self.kernel
                .get()
                .map(|kernel| kernel.inval_inode(ino, -1, 0));
        }
        done
    }

    /// Serves a request, prompting the user if a rule requires it. Other requests continue while
    /// the prompt waits.
    fn serve<T>(
        &self,
        request: &Request,
        mut work: impl FnMut(&mut View) -> Done<T>,
    ) -> Result<T, Errno> {
        loop {
            match self.locked(request, &mut work) {
                Ok(done) => return Ok(done),
                Err(Stop::Failed(errno)) => return Err(errno),
                Err(Stop::Ask(question)) => {
                    if let Err(Stop::Failed(errno)) = self.ask(request, question) {
                        return Err(errno);
                    }
                }
            }
        }
    }

    fn ask(
        &self,
        request: &Request,
        Question {
            path,
            subtree,
            need,
        }: Question,
    ) -> Done<()> {
        let terminal = self.terminal.lock();
        let question = self.locked(request, |view| {
            let verb = if need == RequiredAccess::Read {
                "read"
            } else {
                "change"
            };
            let (who, what, all) = (
                view.callers.process().name,
                view.run.shown(&path),
                view.run.shown(&subtree),
            );
            let question = format!(
                "{} wants to {verb} {}. Allow reading and changing {}?",
                who.escape_debug(),
                what.escape_debug(),
                all.escape_debug()
            );
            // The answer to an earlier prompt may already cover this path.
            Ok(Some(question).filter(|_| view.verdict(&path).access == Access::Ask))
        })?;
        let Some(question) = question else {
            return Ok(());
        };
        let answer = terminal
            .as_ref()
            .and_then(|terminal| Some((terminal, terminal.ask(&question)?)));
        self.locked(request, |view| {
            let Some((terminal, answer)) = answer else {
                // The user did not answer, so the denial is not recorded and the next command
                // prompts again.
                view.rules.set(subtree, Access::Deny);
                return Ok(());
            };
            let rule = Rule {
                access: answer.access,
                path: subtree,
            };
            view.rules.set(rule.path.clone(), rule.access);
            if answer.is_for_good
                && let Err(error) =
                    rules::remember(&view.run.places, &view.run.state.project, &rule)
            {
                terminal.say(&error.to_string());
            }
            Ok(view.run.append(Record::Ruled { rule, asked: true })?)
        })
    }

    fn make(
        &self,
        request: &Request,
        at: (INodeNo, &OsStr),
        new: &New,
        mode_and_umask: [u32; 2],
        by: Owner,
        reply: ReplyEntry,
    ) {
        let _serving = self.poller.serving();
        entry(
            reply,
            self.serve(request, |view| {
                view.make(at.0, at.1, new, mode_and_umask, by)
            }),
        );
    }

    fn flush_inode(&self, request: &Request, ino: INodeNo, reply: ReplyEmpty) {
        let files = self.serve(request, |view| view.to_flush(ino));
        empty(
            reply,
            files.and_then(|files| Ok(files.iter().try_for_each(std::fs::File::sync_data)?)),
        );
    }
}

fn entry(reply: ReplyEntry, found: Result<Cached<FileAttr>, Errno>) {
    match found {
        Ok((attributes, lasts)) => reply.entry(&lasts, &attributes, Generation(0)),
        Err(errno) => reply.error(errno),
    }
}

fn attributes(reply: ReplyAttr, found: Result<Cached<FileAttr>, Errno>) {
    match found {
        Ok((attributes, lasts)) => reply.attr(&lasts, &attributes),
        Err(errno) => reply.error(errno),
    }
}

fn empty(reply: ReplyEmpty, done: Result<(), Errno>) {
    match done {
        Ok(()) => reply.ok(),
        Err(errno) => reply.error(errno),
    }
}

/// An entry with inode 0 means that the name does not exist, and lets the kernel cache that.
const NOTHING: FileAttr = FileAttr {
    ino: INodeNo(0),
    size: 0,
    blocks: 0,
    atime: SystemTime::UNIX_EPOCH,
    mtime: SystemTime::UNIX_EPOCH,
    ctime: SystemTime::UNIX_EPOCH,
    crtime: SystemTime::UNIX_EPOCH,
    kind: FileType::RegularFile,
    perm: 0,
    nlink: 0,
    uid: 0,
    gid: 0,
    rdev: 0,
    blksize: 0,
    flags: 0,
};

impl Filesystem for ViewFilesystem {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let wanted = InitFlags::FUSE_DO_READDIRPLUS
            | InitFlags::FUSE_DONT_MASK
            | InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_CACHE_SYMLINKS
            | InitFlags::FUSE_AUTO_INVAL_DATA
            | InitFlags::FUSE_NO_OPEN_SUPPORT
            | InitFlags::FUSE_NO_OPENDIR_SUPPORT;
        config
            .add_capabilities(wanted)
            .map_err(|lacking| io::Error::other(format!("the kernel's FUSE lacks {lacking:?}")))
    }

    fn lookup(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let _serving = self.poller.serving();
        let mut to_list = None;
        let found = self.serve(request, |view| {
            let found = view.look_up(directory, name)?;
            to_list = found.0.and_then(|_| view.count_lookup(directory));
            Ok(found)
        });
        self.sandbox.prefetch(to_list);
        let found = found.map(|(found, lasts)| (found.unwrap_or(NOTHING), lasts));
        match (found, self.kernel.get()) {
            (Ok((FileAttr { ino, .. }, UNCACHED)), Some(kernel)) => {
                let kernel = kernel.clone();
                // Dropping the pages waits for reads, which need this thread. Without a thread, the reply is `EIO`.
                let _ = std::thread::Builder::new().spawn(move || {
                    watcher::tell(&kernel, vec![watcher::Outdated::Inode(ino)]);
                    entry(reply, found);
                });
            }
            _ => entry(reply, found),
        }
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        if let Some(view) = self.view.lock().as_mut() {
            view.forget(ino, lookups);
        }
    }

    fn getattr(&self, request: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let _serving = self.poller.serving();
        attributes(reply, self.serve(request, |view| view.get_attributes(ino)));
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
        _changed: Option<SystemTime>,
        _: Option<FileHandle>,
        _created: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let _serving = self.poller.serving();
        let nanos = |time| match time {
            TimeOrNow::SpecificTime(time) => clock::nanos(time),
            TimeOrNow::Now => clock::now(),
        };
        let set = Attributes {
            mode,
            uid,
            gid,
            size,
            modified: modified.map(nanos),
            accessed: accessed.map(nanos),
        };
        attributes(
            reply,
            self.serve(request, |view| {
                let changed = view.set_attributes(ino, &set)?;
                view.save_renewals()?;
                Ok(changed)
            }),
        );
    }

    fn readlink(&self, request: &Request, ino: INodeNo, reply: ReplyData) {
        match self.serve(request, |view| view.read_link(ino)) {
            Ok(target) => reply.data(target.as_os_str().as_bytes()),
            Err(errno) => reply.error(errno),
        }
    }

    fn mknod(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        _device: u32,
        by: Owner,
        reply: ReplyEntry,
    ) {
        let new = match mode & libc::S_IFMT {
            libc::S_IFREG => New::File,
            libc::S_IFIFO => New::Other(Body::Pipe),
            libc::S_IFSOCK => New::Other(Body::Socket),
            _ => return reply.error(Errno::EPERM),
        };
        // Git takes this lock before it looks at the working tree to change the index.
        if name == "index.lock" {
            let outdated = self.serve(request, |view| {
                view.hide_outside_commits()?;
                Ok(view.take_outdated())
            });
            match (outdated, self.kernel.get()) {
                (Err(errno), _) => return reply.error(errno),
                (Ok(outdated), Some(kernel)) => watcher::tell(kernel, outdated),
                (Ok(_), None) => {}
            }
        }
        self.make(request, (directory, name), &new, [mode, umask], by, reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        by: Owner,
        reply: ReplyEntry,
    ) {
        self.make(
            request,
            (directory, name),
            &New::Other(Body::Directory),
            [mode, umask],
            by,
            reply,
        );
    }

    fn symlink(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        target: &Path,
        by: Owner,
        reply: ReplyEntry,
    ) {
        let new = New::Other(Body::Link(target.to_owned()));
        self.make(request, (directory, name), &new, [0o777, 0], by, reply);
    }

    fn link(
        &self,
        request: &Request,
        ino: INodeNo,
        directory: INodeNo,
        name: &OsStr,
        reply: ReplyEntry,
    ) {
        entry(
            reply,
            self.serve(request, |view| view.link(ino, directory, name)),
        );
    }

    fn unlink(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let _serving = self.poller.serving();
        empty(
            reply,
            self.serve(request, |view| view.remove(directory, name)),
        );
    }

    fn rmdir(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, directory, name, reply);
    }

    fn rename(
        &self,
        request: &Request,
        from: INodeNo,
        name: &OsStr,
        to: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let _serving = self.poller.serving();
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return reply.error(Errno::EINVAL);
        }
        empty(
            reply,
            self.serve(request, |view| {
                view.rename((from, name), (to, new_name), flags.is_empty())
            }),
        );
    }

    fn open(&self, request: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let _serving = self.poller.serving();
        if !self.checks_opens {
            return reply.error(Errno::ENOSYS);
        }
        let need = if flags.0 & libc::O_ACCMODE == libc::O_RDONLY {
            RequiredAccess::Read
        } else {
            RequiredAccess::Change
        };
        match self.serve(request, |view| view.check_open(ino, need)) {
            Ok(()) => reply.opened(FileHandle(0), FopenFlags::FOPEN_KEEP_CACHE),
            Err(errno) => reply.error(errno),
        }
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.error(Errno::ENOSYS);
    }

    fn read(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let _serving = self.poller.serving();
        let read = |view: &mut View| {
            // Opening the other files could prompt the user, or be logged as refused.
            let counts = offset == 0 && !self.checks_opens;
            let (file, node) = (view.readable(ino)?, view.nodes.get(ino)?);
            if node.lasts == UNCACHED {
                view.note_reading(&node.path())?;
            }
            Ok((file, counts.then(|| view.count_read(ino)).flatten()))
        };
        let file = match self.serve(request, read) {
            Ok((file, prefetch)) => {
                self.sandbox.prefetch(prefetch);
                file
            }
            Err(errno) => return reply.error(errno),
        };
        let mut bytes = Vec::with_capacity(size as usize);
        // The kernel treats a short read as the end of the file.
        while bytes.len() < size as usize {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(&file, rustix::buffer::spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => return reply.error(io::Error::from(error).into()),
            }
        }
        bytes.truncate(size as usize);
        reply.data(&bytes);
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let _serving = self.poller.serving();
        // Write with the view locked, so that no point is created during the write.
        match self.serve(request, |view| view.write(ino, offset, data)) {
            Ok(()) => reply.written(data.len() as u32),
            Err(errno) => reply.error(errno),
        }
    }

    fn fsync(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.flush_inode(request, ino, reply);
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.flush_inode(request, ino, reply);
    }

    fn readdirplus(
        &self,
        request: &Request,
        directory: INodeNo,
        _: FileHandle,
        after: u64,
        mut reply: ReplyDirectoryPlus,
    ) {
        let _serving = self.poller.serving();
        let mut add = |place, name: &OsStr, attributes: &FileAttr, lasts: Duration| {
            reply.add(
                attributes.ino,
                place,
                name,
                &lasts,
                attributes,
                Generation(0),
            )
        };
        match self.serve(request, |view| view.list(directory, after, &mut add)) {
            Ok(()) => reply.ok(),
            Err(errno) => reply.error(errno),
        }
    }

    fn ioctl(
        &self,
        request: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        command: u32,
        data: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        self.tunnel.serve(request.pid(), command, data, reply);
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let disk = |view: &mut View| {
            Ok(rustix::fs::statvfs(view.run.contents.folder()).map_err(io::Error::from)?)
        };
        match self.serve(request, disk) {
            Ok(disk) => {
                let (block, fragment) = (disk.f_bsize as u32, disk.f_frsize as u32);
                reply.statfs(
                    disk.f_blocks,
                    disk.f_bfree,
                    disk.f_bavail,
                    disk.f_files,
                    disk.f_ffree,
                    block,
                    255,
                    fragment,
                );
            }
            Err(errno) => reply.error(errno),
        }
    }
}
