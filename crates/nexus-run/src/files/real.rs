//! Access to the real files, which are the files as they are outside the run. Symbolic links are
//! never followed: a run may have a directory where the real filesystem has a link, and other rules
//! apply to the link's target.

use std::ffi::{OsStr, OsString};
use std::fs::{DirEntry, File, Metadata};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{CWD, Dir, FileType, Mode, OFlags, ResolveFlags, openat, openat2, readlinkat};
use rustix::io::Errno;

use super::access_lists::AccessLists;
use crate::file_state::{Body, FileState, Stamp, modified};

/// The `statfs(2)` magic numbers of filesystems that can change without this kernel noticing: NFS,
/// CIFS, SMB2, FUSE, 9P and Ceph.
const SHARED_FILESYSTEMS: [u32; 6] = [
    0x6969,
    0xFF53_4D42,
    0xFE53_4D42,
    0x6573_5546,
    0x0102_1997,
    0x00C3_6400,
];

/// Returns whether other machines may use a file, or that cannot be told.
pub(crate) fn is_shared(path: &Path) -> bool {
    !rustix::fs::statfs(path)
        .is_ok_and(|found| !SHARED_FILESYSTEMS.contains(&(found.f_type as u32)))
}

fn open_with(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
        Err(Errno::NOSYS) => open_name_by_name(path, flags),
        opened => Ok(opened?.into()),
    }
}

/// Stands in for `openat2`, which gVisor and old kernels lack. A run in place works there.
fn open_name_by_name(path: &Path, flags: OFlags) -> io::Result<File> {
    let open = |above: Option<&OwnedFd>, name: &OsStr, flags: OFlags| {
        openat(above.map_or(CWD, AsFd::as_fd), name, flags, Mode::empty())
    };
    let passing = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let (mut names, mut above) = (path.iter(), None::<OwnedFd>);
    let last = names.next_back().ok_or(Errno::NOENT)?;
    for name in names {
        above = Some(open(above.as_ref(), name, passing)?);
    }
    Ok(open(above.as_ref(), last, flags)?.into())
}

pub(crate) fn lacks_openat2() -> bool {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    matches!(
        openat2(CWD, "/", flags, Mode::empty(), ResolveFlags::empty()),
        Err(Errno::NOSYS)
    )
}

/// Opens a file for reading, without blocking if it has been replaced by a pipe.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    open_with(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)
}

/// Opens an `O_PATH` descriptor, for system calls that take a directory and a name.
pub(crate) fn handle(path: &Path) -> io::Result<File> {
    open_with(path, OFlags::PATH)
}

/// Converts the errors that mean that a path does not exist to `None`.
pub(crate) fn present<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        _ => found.map(Some),
    }
}

pub(crate) fn metadata(path: &Path) -> io::Result<Option<Metadata>> {
    present(handle(path))?
        .map(|file| file.metadata())
        .transpose()
}

pub(crate) fn is_directory(path: &Path) -> bool {
    matches!(metadata(path), Ok(Some(found)) if found.is_dir())
}

pub(crate) fn thing(path: &Path) -> io::Result<Option<FileState>> {
    metadata(path)?
        .map(|found| state_of(path, &found))
        .transpose()
}

pub(crate) fn state_of(path: &Path, found: &Metadata) -> io::Result<FileState> {
    let body = match FileType::from_raw_mode(found.mode()) {
        FileType::RegularFile => Body::Real {
            stamp: Stamp::of(found),
            copy: None,
        },
        FileType::Directory => Body::Directory,
        FileType::Symlink => {
            let target = readlinkat(handle(path)?, "", Vec::new())?;
            Body::Link(OsString::from_vec(target.into_bytes()).into())
        }
        FileType::Fifo => Body::Pipe,
        FileType::Socket => Body::Socket,
        _ => Body::Device,
    };
    Ok(FileState {
        body,
        mode: found.mode() & 0o7777,
        uid: found.uid(),
        gid: found.gid(),
        modified: modified(found),
        accessed: None,
        access_lists: (found.is_file() || found.is_dir())
            .then(|| AccessLists::of(path, found.is_dir()).into()),
    })
}

/// Returns the names in a directory, or an empty list if the directory does not exist.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    let Some(opened) = present(open_with(directory, OFlags::RDONLY | OFlags::DIRECTORY))? else {
        return Ok(Vec::new());
    };
    let mut names = Vec::new();
    for entry in Dir::new(opened)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

/// The same as [`names`], as entries that keep the directory open.
pub(crate) fn entries(directory: &Path) -> io::Result<Vec<DirEntry>> {
    match present(open_with(directory, OFlags::PATH | OFlags::DIRECTORY))? {
        Some(opened) => {
            std::fs::read_dir(format!("/proc/self/fd/{}", opened.as_raw_fd()))?.collect()
        }
        None => Ok(Vec::new()),
    }
}
