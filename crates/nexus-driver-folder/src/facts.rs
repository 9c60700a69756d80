//! What is known of a file, and the etag made of it.

use std::os::fd::AsFd;
use std::time::Duration;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_store_api::{Condition, ExternalObject};
use rustix::fs::{FileType, Mode, Stat};
use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::error::failed;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// Longest tick of a Linux kernel: that of one built with `CONFIG_HZ=100`.
const TICK_NANOS_MAX: i64 = 10_000_000;

/// The facts of a file that tell one content of it from another.
///
/// A change moves `modified`, and nobody can set `changed` back. The number of the device is not among
/// them: it may be another after a restart.
///
/// The kernel takes both times from a clock that moves once in a tick, of 1 to 10 ms
/// (`current_time` in Linux's fs/inode.c; since 6.13 some filesystems do better). So two changes within one
/// tick look the same if they leave the same size. git, which has the same trouble, calls such a file "racy"
/// and compares its content again (its Documentation/technical/racy-git). Here content and etag are brought
/// together only once the tick is over in which the file was changed ([`Facts::settled`]): each later
/// change then has a later time. Writes through a shared memory map are seen when the kernel writes them
/// back, or at `msync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    inode: u64,
    pub(crate) size: u64,
    /// In nanoseconds, as is `changed`.
    modified: i64,
    changed: i64,
    /// Who may do what with it.
    pub(crate) mode: Mode,
}

/// What is at a name.
pub(crate) enum Seen {
    Nothing,
    Folder,
    File(Facts),
}

impl Seen {
    /// Refuses what is neither a file nor a folder.
    pub(crate) fn of(stat: &Stat) -> Result<Self> {
        Ok(match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => Self::File(Facts::of(stat)),
            FileType::Directory => Self::Folder,
            FileType::Symlink => return Err(failed(rustix::io::Errno::LOOP)),
            _ => {
                let message = "a device, a pipe or a socket has this name, and only files are served; \
                               choose another name";
                return Err(Error::invalid(message));
            }
        })
    }

    pub(crate) fn file(self) -> Option<Facts> {
        match self {
            Self::File(facts) => Some(facts),
            Self::Nothing | Self::Folder => None,
        }
    }
}

impl Facts {
    fn of(stat: &Stat) -> Self {
        Self {
            inode: stat.st_ino,
            size: u64::try_from(stat.st_size).unwrap_or(0),
            modified: nanos(stat.st_mtime, stat.st_mtime_nsec),
            changed: nanos(stat.st_ctime, stat.st_ctime_nsec),
            mode: Mode::from_raw_mode(stat.st_mode),
        }
    }

    /// Those of an open file.
    pub(crate) fn of_open(file: impl AsFd) -> Result<Self> {
        let stat = rustix::fs::fstat(file).map_err(failed)?;
        Seen::of(&stat)?.file().ok_or_else(crate::error::missing)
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

    /// Whether nobody has written to the file since. Names, owner and mode may have changed.
    pub(crate) fn has_content_of(&self, earlier: &Self) -> bool {
        (self.size, self.modified) == (earlier.size, earlier.modified)
    }

    /// Whether the tick is over in which the file was written.
    pub(crate) fn is_settled(&self) -> bool {
        // A time further ahead was set by somebody, and no wait would help.
        !(-TICK_NANOS_MAX..=0).contains(&self.age_nanos())
    }

    /// How long ago the file was written, by the clock that its times are from.
    pub(crate) fn age_nanos(&self) -> i64 {
        let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::RealtimeCoarse);
        nanos(tv_sec, tv_nsec).saturating_sub(self.modified)
    }

    /// Returns once the tick is over in which the file was written.
    pub(crate) async fn settled(&self) {
        while !self.is_settled() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Whether `condition` forbids a change of what is there.
pub(crate) fn refuses(condition: &Condition, there: Option<&Facts>) -> bool {
    !condition.holds(there.map(Facts::etag).as_deref())
}

fn nanos(seconds: i64, nanos: impl TryInto<i64>) -> i64 {
    let nanos = nanos.try_into().unwrap_or(0);
    seconds
        .saturating_mul(NANOS_PER_SECOND)
        .saturating_add(nanos)
}
