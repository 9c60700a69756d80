//! File metadata from `stat`, and the etag that is derived from it.

use std::os::fd::AsFd;
use std::time::Duration;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_store_api::{Condition, ExternalObject};
use rustix::fs::{FileType, Mode, Stat};
use rustix::time::{Timespec, clock_gettime};

use crate::error::failed;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The longest clock tick of a Linux kernel, which occurs with `CONFIG_HZ=100`.
const TICK_NANOS_MAX: i64 = 10_000_000;

/// The metadata that distinguishes one content of a file from another.
///
/// A write updates `modified`, and no program can set `changed` back. The device number is not
/// included, because it may differ after a reboot.
///
/// The kernel takes both times from a clock that advances once per tick of 1 to 10 ms
/// (`current_time` in Linux's fs/inode.c; since 6.13 some filesystems are more precise). Two writes
/// within one tick are therefore indistinguishable if they leave the same size. git has the same
/// problem: it calls such a file "racy" and compares its content again (see its
/// Documentation/technical/racy-git). This driver pairs content with an etag only after the tick of
/// the last write has ended ([`FileStat::settled`]), so every later write has a later time. Writes
/// through a shared memory map are detected when the kernel writes them back, or at `msync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileStat {
    inode: u64,
    pub(crate) size: u64,
    /// The modification time. Both it and `changed` are in nanoseconds.
    modified: i64,
    changed: i64,
    /// The file's permissions.
    pub(crate) mode: Mode,
}

/// The kind of entry that a name refers to.
pub(crate) enum EntryKind {
    Nothing,
    Folder,
    File(FileStat),
}

impl EntryKind {
    /// Classifies a `stat` result. Fails for anything other than a regular file or a folder.
    pub(crate) fn of(stat: &Stat) -> Result<Self> {
        Ok(match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => Self::File(FileStat::of(stat)),
            FileType::Directory => Self::Folder,
            FileType::Symlink => return Err(failed(rustix::io::Errno::LOOP)),
            _ => {
                let message = "this name is a device, pipe or socket, and only regular files are \
                     supported; choose another name";
                return Err(Error::invalid(message));
            }
        })
    }

    pub(crate) fn file(self) -> Option<FileStat> {
        match self {
            Self::File(facts) => Some(facts),
            Self::Nothing | Self::Folder => None,
        }
    }
}

impl FileStat {
    fn of(stat: &Stat) -> Self {
        Self {
            inode: stat.st_ino,
            size: u64::try_from(stat.st_size).unwrap_or(0),
            modified: nanos(stat.st_mtime, stat.st_mtime_nsec),
            changed: nanos(stat.st_ctime, stat.st_ctime_nsec),
            mode: Mode::from_raw_mode(stat.st_mode),
        }
    }

    /// Returns the metadata of an open file.
    pub(crate) fn of_open(file: impl AsFd) -> Result<Self> {
        let stat = rustix::fs::fstat(file).map_err(failed)?;
        EntryKind::of(&stat)?
            .file()
            .ok_or_else(crate::error::missing)
    }

    pub(crate) fn object(&self, key: &str) -> ExternalObject {
        ExternalObject {
            key: key.to_owned(),
            size: self.size,
            modified: Timestamp(self.modified),
            etag: self.etag(),
        }
    }

    pub(crate) fn etag(&self) -> String {
        let Self {
            inode,
            size,
            modified,
            changed,
            mode: _,
        } = self;
        format!("{inode:x}-{size:x}-{modified:x}-{changed:x}")
    }

    pub(crate) fn is_same_file(&self, other: &Self) -> bool {
        self.inode == other.inode
    }

    /// Returns whether the content is unchanged since `earlier`. The file's names, owner and mode
    /// may have changed.
    pub(crate) fn has_content_of(&self, earlier: &Self) -> bool {
        (self.size, self.modified) == (earlier.size, earlier.modified)
    }

    /// Returns whether the clock tick of the last write has ended.
    pub(crate) fn is_settled(&self) -> bool {
        // A time further in the future was set explicitly, so waiting would not help.
        !(-TICK_NANOS_MAX..=0).contains(&self.age_nanos())
    }

    /// Returns the time since the last write, measured by the clock that sets file times.
    pub(crate) fn age_nanos(&self) -> i64 {
        let Timespec { tv_sec, tv_nsec } = clock_gettime(crate::os::FILE_CLOCK);
        nanos(tv_sec, tv_nsec).saturating_sub(self.modified)
    }

    /// Waits until the clock tick of the last write has ended.
    pub(crate) async fn settled(&self) {
        while !self.is_settled() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Returns whether `condition` fails for the current file, or for its absence.
pub(crate) fn refuses(condition: &Condition, there: Option<&FileStat>) -> bool {
    !condition.holds(there.map(FileStat::etag).as_deref())
}

fn nanos(seconds: i64, nanos: impl TryInto<i64>) -> i64 {
    let nanos = nanos.try_into().unwrap_or(0);
    seconds
        .saturating_mul(NANOS_PER_SECOND)
        .saturating_add(nanos)
}
