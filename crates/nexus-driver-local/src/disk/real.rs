//! The implementation of the disk traits on the real filesystem.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_resources::disk::Ledger;
use rustix::fs::{
    AtFlags, CWD, Dir, FallocateFlags, FileType, Mode, OFlags, Stat, Timespec, Timestamps,
    UTIME_OMIT,
};
use rustix::io::Errno;
use rustix::process::Resource;

use super::{Access, Disk, DiskFile, FileStat, FilesystemSync, Item, parent};
use crate::error::Failure;
use crate::os::{self, LOOKUP};

mod losses;
mod root;

use losses::{RealFilesystemSync, in_parallel};
use root::Root;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
const LOCK_FILE: &str = "LOCK";
const FILE_MODE: Mode = Mode::RUSR.union(Mode::WUSR);
const DIR_MODE: Mode = Mode::RWXU;

#[derive(Debug)]
pub(crate) struct RealDisk {
    root: Root,
    ledger: Ledger,
    /// The lock file, which is held while the store is open.
    _lock: File,
}

impl RealDisk {
    /// Opens the folder, creating it if necessary, and locks it against other processes.
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let opened = Self::create_root(root).and_then(|()| open_dir(CWD, root));
        let fd = opened
            .map_err(|cause| Error::from(Failure::from(cause)).with("root", root.display()))?;
        let lock = lock(&fd).map_err(|error| error.with("root", root.display()))?;
        Ok(Self {
            root: Root::new(fd),
            ledger: Ledger::of(root),
            _lock: lock,
        })
    }

    pub(crate) fn is_locked(root: &Path) -> bool {
        File::open(root.join(LOCK_FILE)).is_ok_and(|file| {
            let tried = file.try_lock_shared();
            // Closing would not release the lock while a child that is being started has a copy of the file.
            drop(file.unlock());
            matches!(tried, Err(std::fs::TryLockError::WouldBlock))
        })
    }

    /// Makes the disk behave as it does on a kernel without `openat2`.
    #[cfg(test)]
    pub(crate) fn step_by_step(self) -> Self {
        let root = self.root.step_by_step();
        Self { root, ..self }
    }

    fn create_root(root: &Path) -> io::Result<()> {
        let missing = root.ancestors().take_while(|dir| is_missing(dir));
        let missing: Vec<&Path> = missing.collect();
        std::fs::create_dir_all(root)?;
        for made in missing {
            let holder = made.parent().filter(|dir| !dir.as_os_str().is_empty());
            os::fsync(open_dir(CWD, holder.unwrap_or(Path::new(".")))?)?;
        }
        Ok(())
    }

    /// Opens the parent directory of `path`, and returns it with the file name.
    fn at<'a>(&self, path: &'a str) -> io::Result<(OwnedFd, &'a str)> {
        let dir = parent(path);
        let fd = self.root.open(dir, LOOKUP | OFlags::DIRECTORY)?;
        Ok((fd, path[dir.len()..].trim_start_matches('/')))
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL;
        Ok(Arc::new(RealFile(self.root.open(path, flags)?.into())))
    }

    fn open(&self, path: &str, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let flags = match access {
            Access::Read => OFlags::RDONLY | OFlags::NONBLOCK,
            Access::ReadWrite => OFlags::RDWR | OFlags::NONBLOCK,
        };
        Ok(Arc::new(RealFile(self.root.open(path, flags)?.into())))
    }

    fn facts(&self, path: &str) -> io::Result<FileStat> {
        let fd = self.root.open(path, LOOKUP)?;
        facts_of(&rustix::fs::fstat(&fd)?)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let (dir, name) = self.at(path)?;
        match rustix::fs::mkdirat(dir, name, DIR_MODE) {
            Err(Errno::EXIST) => Ok(()),
            made => Ok(made?),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from_dir, from_name) = self.at(from)?;
        let (to_dir, to_name) = self.at(to)?;
        Ok(rustix::fs::renameat(from_dir, from_name, to_dir, to_name)?)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let (dir, name) = self.at(path)?;
        Ok(rustix::fs::unlinkat(dir, name, AtFlags::empty())?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<Item>> {
        let fd = self.root.open(dir, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut items = Vec::new();
        for entry in Dir::read_from(&fd)? {
            let entry = entry?;
            // The store never creates names that are not UTF-8.
            let Ok(name) = entry.file_name().to_str() else {
                continue;
            };
            if name == "." || name == ".." {
                continue;
            }
            let is_dir = match entry.file_type() {
                FileType::Unknown => is_dir(&fd, name)?,
                known => known == FileType::Directory,
            };
            items.push(Item {
                name: name.to_owned(),
                is_dir,
            });
        }
        Ok(items)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let fd = self.root.open(dir, OFlags::RDONLY | OFlags::DIRECTORY)?;
        Ok(os::fsync(fd)?)
    }

    fn sync_each(&self, files: &[Arc<dyn DiskFile>], dirs: &[&str]) -> Vec<io::Result<()>> {
        in_parallel(files.len() + dirs.len(), |at| match files.get(at) {
            Some(file) => file.sync(),
            None => self.sync_dir(dirs[at - files.len()]),
        })
    }

    fn filesystem_sync(&self) -> io::Result<Box<dyn FilesystemSync>> {
        let root = self.root.open("", OFlags::RDONLY | OFlags::DIRECTORY)?;
        Ok(Box::new(RealFilesystemSync::new(root)))
    }

    fn free(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.root)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn ledger(&self) -> Ledger {
        self.ledger.clone()
    }

    fn files_open_max(&self) -> usize {
        let limit = rustix::process::getrlimit(Resource::Nofile).current;
        limit.map_or(usize::MAX, |limit| {
            usize::try_from(limit / 4).unwrap_or(usize::MAX)
        })
    }
}

#[derive(Debug)]
struct RealFile(File);

impl DiskFile for RealFile {
    fn write_at(&self, mut pieces: &mut [IoSlice<'_>], mut at: u64) -> io::Result<()> {
        // The maximum number of buffers in one call (`IOV_MAX` on Linux).
        const PIECES_MAX: usize = 1024;
        while !pieces.is_empty() {
            let few = &pieces[..pieces.len().min(PIECES_MAX)];
            match rustix::io::pwritev(&self.0, few, at) {
                Ok(0) if few.iter().all(|piece| piece.is_empty()) => break,
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    at += written as u64;
                    IoSlice::advance_slices(&mut pieces, written);
                }
                Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    fn read_at(&self, at: u64, length: usize) -> io::Result<Bytes> {
        let mut buffer = nexus_buffers::allocate(length);
        while buffer.room() > 0 {
            let from = at + (length - buffer.room()) as u64;
            match buffer.extend_from_file(&self.0, from) {
                Ok(0) => break,
                Ok(_) => {}
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                Err(cause) => return Err(cause),
            }
        }
        Ok(buffer.freeze())
    }

    fn read_at_once(&self, at: u64, length: usize) -> Option<Bytes> {
        // This read needs a cleared buffer. Clearing a larger one costs more than a thread switch.
        const BYTES_MAX: usize = 256 << 10;
        if length > BYTES_MAX {
            return None;
        }
        let mut buffer = nexus_buffers::allocate(length);
        let read = os::read_cached(&self.0, buffer.unfilled(), at)?;
        buffer.advance(read);
        (read == length).then(|| buffer.freeze())
    }

    fn shrink(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.0, FallocateFlags::empty(), 0, length) {
            Err(Errno::OPNOTSUPP) => self.0.set_len(length),
            reserved => Ok(reserved?),
        }
    }

    fn begin_write_back(&self) {
        os::begin_write_back(&self.0);
    }

    fn evict(&self) {
        os::evict(&self.0);
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn facts(&self) -> io::Result<FileStat> {
        facts_of(&rustix::fs::fstat(&self.0)?)
    }

    fn local(&self) -> io::Result<Option<File>> {
        self.0.try_clone().map(Some)
    }

    fn date(&self, modified: Timestamp) -> io::Result<()> {
        let omit = Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_OMIT,
        };
        let modified = Timespec {
            tv_sec: modified.0.div_euclid(NANOS_PER_SECOND),
            tv_nsec: modified.0.rem_euclid(NANOS_PER_SECOND),
        };
        let times = Timestamps {
            last_access: omit,
            last_modification: modified,
        };
        Ok(rustix::fs::futimens(&self.0, &times)?)
    }
}

fn open_dir(at: BorrowedFd<'_>, path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(at, path, flags, Mode::empty())?)
}

fn is_missing(dir: &Path) -> bool {
    !dir.as_os_str().is_empty() && !dir.exists()
}

fn lock(root: &OwnedFd) -> Result<File> {
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let opened = rustix::fs::openat(root, LOCK_FILE, flags, FILE_MODE);
    let file = File::from(opened.map_err(|errno| Failure::from(io::Error::from(errno)))?);
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(Error::unavailable(
            "the object store is in use by another process; stop that process or choose \
             another folder",
        )),
        Err(std::fs::TryLockError::Error(cause)) => Err(Failure::from(cause).into()),
    }
}

fn is_dir(dir: &OwnedFd, name: &str) -> io::Result<bool> {
    let stat = rustix::fs::statat(dir.as_fd(), name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory)
}

fn facts_of(stat: &Stat) -> io::Result<FileStat> {
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => {}
        FileType::Symlink => return Err(Errno::LOOP.into()),
        _ => return Err(Errno::NOENT.into()),
    }
    let nanos = stat.st_mtime.saturating_mul(NANOS_PER_SECOND);
    let nanos = nanos.saturating_add(i64::try_from(stat.st_mtime_nsec).unwrap_or(0));
    Ok(FileStat {
        size: u64::try_from(stat.st_size).unwrap_or(0),
        modified: Timestamp(nanos),
    })
}
