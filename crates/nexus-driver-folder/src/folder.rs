//! The open root folder, and path resolution that cannot escape from it.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use nexus_kernel::{Error, Result};
use nexus_store_api::check_key;
use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use rustix::io::Errno;

use crate::error::failed;
use crate::file_stat::{EntryKind, FileStat};
use crate::os::{self, LOOKUP, open_inside};

const DIR_FLAGS: OFlags = LOOKUP
    .union(OFlags::DIRECTORY)
    .union(OFlags::CLOEXEC)
    .union(OFlags::NOFOLLOW);
/// The maximum length of a file name on Linux (`NAME_MAX`).
const NAME_BYTES_MAX: usize = 255;
/// The name prefix of files that are still being written. Listings hide these files, and keys may
/// not use the prefix.
pub(crate) const DRAFT_PREFIX: &str = ".nexus-put-";

/// The method for resolving a path without leaving the folder or following a symbolic link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resolution {
    /// The kernel enforces the restrictions in one `openat2` call.
    AtOnce,
    /// Each directory is opened in turn. This is used where `openat2` is unavailable, such as on
    /// macOS, in gVisor and under older seccomp profiles.
    OneByOne,
}

#[derive(Debug)]
pub(crate) struct Folder {
    fd: OwnedFd,
    steps: Resolution,
    /// Held from checking a condition until the change is applied, so that conditional writes
    /// through this store are serialised.
    pub(crate) changing: Mutex<()>,
    /// Held while directories are created, so that no writer relies on a directory that is not yet
    /// durable.
    pub(crate) making: Mutex<()>,
}

/// A key split into its parent folder and its file name.
#[derive(Clone, Copy)]
pub(crate) struct SplitKey<'a> {
    /// The parent folder, without a trailing slash. It is empty for the root.
    pub(crate) folder: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> SplitKey<'a> {
    /// Splits a key. Fails if the key is not a valid file path.
    pub(crate) fn of(key: &'a str) -> Result<Self> {
        check_key(key)?;
        check_names(key)?;
        let (folder, name) = key.rsplit_once('/').unwrap_or(("", key));
        Ok(Self { folder, name })
    }
}

/// Checks that every component of a path is a valid file name.
pub(crate) fn check_names(path: &str) -> Result<()> {
    let wrong = path.split('/').find_map(|name| match name {
        "" => Some("the path has an empty component; remove the extra slash"),
        "." | ".." => Some("`.` and `..` are not allowed in a path; write the path without them"),
        name if name.len() > NAME_BYTES_MAX => {
            Some("a file name can have at most 255 bytes; choose a shorter name")
        }
        name if name.contains('\0') => {
            Some("a file name cannot contain a zero byte; choose another name")
        }
        name if name.starts_with(DRAFT_PREFIX) => Some(
            "names that begin with `.nexus-put-` are reserved for temporary files; choose \
                 another name",
        ),
        _ => None,
    });
    match wrong {
        Some(message) => Err(Error::invalid(message)),
        None => Ok(()),
    }
}

impl Folder {
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let flags = LOOKUP | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = rustix::fs::openat(CWD, path, flags, Mode::empty());
        let fd = opened.map_err(|errno| match errno {
            Errno::NOENT => {
                Error::not_found("the folder does not exist; create it or correct the path")
            }
            Errno::NOTDIR => {
                Error::invalid("the path is not a folder; give the folder that contains the file")
            }
            errno => failed(errno),
        })?;
        reopen(&fd).map_err(failed)?;
        os::warn_of_aliases(path);
        let steps = match open_inside(&fd, ".", flags, Mode::empty()) {
            Err(Errno::NOSYS | Errno::PERM) => Resolution::OneByOne,
            _ => Resolution::AtOnce,
        };
        Ok(Self {
            fd,
            steps,
            changing: Mutex::default(),
            making: Mutex::default(),
        })
    }

    /// Makes the folder behave as it does on a kernel without `openat2`.
    #[cfg(test)]
    pub(crate) fn step_by_step(self) -> Self {
        let steps = Resolution::OneByOne;
        Self { steps, ..self }
    }

    /// Opens the directory at `path` for name lookups. The empty path is the root.
    pub(crate) fn directory(&self, path: &str) -> rustix::io::Result<OwnedFd> {
        if path.is_empty() {
            return rustix::fs::openat(&self.fd, ".", DIR_FLAGS, Mode::empty());
        }
        if self.steps == Resolution::AtOnce {
            // With `NOFOLLOW`, a symbolic link in the last component would be reported as a file.
            let flags = DIR_FLAGS.difference(OFlags::NOFOLLOW);
            return open_inside(&self.fd, path, flags, Mode::empty());
        }
        let mut names = path.split('/');
        let first = names.next().unwrap_or_default();
        names.try_fold(enter(&self.fd, first)?, enter)
    }

    /// Returns the kind of entry at `place`.
    pub(crate) fn entry_kind(&self, place: SplitKey<'_>) -> Result<EntryKind> {
        match self.directory(place.folder) {
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(EntryKind::Nothing),
            directory => entry_kind(directory.map_err(failed)?, place.name),
        }
    }

    /// Opens the file at `place` for reading, or returns `None` if there is no file.
    pub(crate) fn read(&self, place: SplitKey<'_>) -> Result<Option<(File, FileStat)>> {
        let directory = match self.directory(place.folder) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            directory => directory.map_err(failed)?,
        };
        // Opening a pipe or a device has side effects, so check the type first.
        if entry_kind(&directory, place.name)?.file().is_none() {
            return Ok(None);
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        match rustix::fs::openat(
            directory,
            place.name,
            flags | OFlags::CLOEXEC,
            Mode::empty(),
        ) {
            Err(Errno::NOENT) => Ok(None),
            opened => {
                let file = File::from(opened.map_err(failed)?);
                let facts = FileStat::of_open(&file)?;
                Ok(Some((file, facts)))
            }
        }
    }
}

/// Returns the kind of entry that has this name in a directory.
pub(crate) fn entry_kind(directory: impl AsFd, name: &str) -> Result<EntryKind> {
    match rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(EntryKind::Nothing),
        stat => EntryKind::of(&stat.map_err(failed)?),
    }
}

/// Reopens a directory that was opened only for lookups, so that it can be read or flushed.
pub(crate) fn reopen(directory: impl AsFd) -> rustix::io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::openat(directory, ".", flags, Mode::empty())
}

/// Makes the changes to a directory durable.
pub(crate) fn flush(directory: impl AsFd) -> rustix::io::Result<()> {
    os::fsync(reopen(directory)?)
}

/// Opens a subdirectory. The caller has checked that the name is not `..`.
pub(crate) fn enter(at: impl AsFd, name: &str) -> rustix::io::Result<OwnedFd> {
    match rustix::fs::openat(&at, name, DIR_FLAGS, Mode::empty()) {
        // A symbolic link in place of a directory also produces `ENOTDIR`.
        Err(Errno::NOTDIR) if is_link(at.as_fd(), name) => Err(Errno::LOOP),
        opened => opened,
    }
}

fn is_link(at: BorrowedFd<'_>, name: &str) -> bool {
    let found = rustix::fs::statat(at, name, AtFlags::SYMLINK_NOFOLLOW);
    found.is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Symlink)
}
