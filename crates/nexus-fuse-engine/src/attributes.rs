//! Reads and changes inode attributes, and reports filesystem space for `statfs`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{FileAttr, FileHandle, FileType, INodeNo, TimeOrNow};
use nexus_kernel::Timestamp;
use nexus_types::{FileKind, Ino, QuotaKind, QuotaUse, SetAttributes, SpecialFile, Stat};

use crate::bridge::FuseResult;
use crate::credentials::Credentials;
use crate::mounted::Core;

const BLOCK_BYTES: u32 = 4096;
/// The unit of `st_blocks`, which does not depend on the block size.
const STAT_BLOCK_BYTES: u64 = 512;
/// The block count that `df` shows when there is no disk to query, as for contents in memory.
const BLOCKS_UNKNOWN: u64 = 1 << 28;
/// How long `statfs` waits for the quotas, so that `df` does not hang on an unreachable node.
const QUOTAS_WITHIN: Duration = Duration::from_secs(6);

/// The changes in a `setattr` request.
pub(crate) struct Changes {
    /// Whether the kernel wants the set-id bits cleared along with the size change.
    pub kills_set_ids: bool,
    pub by: Credentials,
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    /// The open file through which the size is changed, if any.
    pub file: Option<FileHandle>,
    pub accessed: Option<TimeOrNow>,
    pub modified: Option<TimeOrNow>,
}

/// The result of `statfs`, in blocks of [`BLOCK_BYTES`].
#[derive(Default)]
pub(crate) struct Space {
    pub blocks: u64,
    pub free: u64,
    pub available: u64,
    /// The maximum number of files, or 0 if there is none.
    pub files: u64,
    pub files_free: u64,
    pub block_bytes: u32,
    pub name_bytes_max: u32,
}

impl Core {
    pub(crate) async fn getattr(&self, ino: INodeNo) -> FuseResult<Stat> {
        let ino = Ino(ino.0);
        let found = self.volume.getattr(ino).await;
        Ok(found.or_else(|error| self.stale_retries.kept(ino).ok_or(error))?)
    }

    pub(crate) async fn setattr(&self, ino: INodeNo, changes: Changes) -> FuseResult<Stat> {
        self.check_writable()?;
        let mut size = changes.size;
        if let (Some(file), Some(to)) = (changes.file, size) {
            self.resize(file, to).await?;
            size = None;
        }
        let ino = Ino(ino.0);
        if let Some(by) = changes.takes_set_ids() {
            let stat = self.volume.getattr(ino).await?;
            self.drop_set_ids(stat, by).await?;
        }
        let time = |time: TimeOrNow| match time {
            TimeOrNow::SpecificTime(time) => timestamp(time),
            TimeOrNow::Now => self.volume.now(),
        };
        let set = SetAttributes {
            mode: changes.mode.map(|mode| mode & 0o7777),
            uid: changes.uid,
            gid: changes.gid,
            accessed: changes.accessed.map(time),
            modified: changes.modified.map(time),
            size,
        };
        // This is `chown(-1, -1)`, or precedes a change of content. See `set_ids`.
        let is_empty = changes.size.is_none() && set == SetAttributes::default();
        let stat = self.volume.setattr(ino, set).await?;
        if is_empty && changes.by.may_change_mode(&stat) {
            return self.drop_set_ids(stat, changes.by).await;
        }
        Ok(stat)
    }

    /// Returns the size of the quota that leaves the least room at an inode, or else of the disk.
    pub(crate) async fn space(&self, ino: INodeNo) -> FuseResult<Space> {
        let quotas = tokio::time::timeout(QUOTAS_WITHIN, self.volume.quotas(Ino(ino.0)));
        let mut quotas = match quotas.await {
            Ok(Ok(quotas)) => quotas,
            failure => {
                tracing::debug!(?failure, "`statfs` cannot show the quotas");
                Vec::new()
            }
        };
        quotas.sort_by_key(QuotaUse::available);
        let mut space = self.disk_space()?;
        if let Some(files) = quotas.iter().find(|it| it.kind == QuotaKind::Files) {
            (space.files, space.files_free) = (files.limit, files.available());
        }
        if let Some(bytes) = quotas.iter().find(|it| it.kind != QuotaKind::Files) {
            space.blocks = bytes.limit.div_ceil(BLOCK_BYTES.into());
            space.free = bytes.available() / u64::from(BLOCK_BYTES);
            space.available = match self.options.space_of {
                Some(_) => space.free.min(space.available),
                None => space.free,
            };
        }
        Ok(space)
    }

    fn disk_space(&self) -> FuseResult<Space> {
        let name_bytes_max = nexus_types::NAME_BYTES_MAX as u32;
        let Some(folder) = &self.options.space_of else {
            return Ok(Space {
                blocks: BLOCKS_UNKNOWN,
                free: BLOCKS_UNKNOWN,
                available: BLOCKS_UNKNOWN,
                block_bytes: BLOCK_BYTES,
                name_bytes_max,
                ..Space::default()
            });
        };
        let disk = rustix::fs::statvfs(folder)
            .map_err(|error| fuser::Errno::from_i32(error.raw_os_error()))?;
        let scaled = |blocks: u64| blocks.saturating_mul(disk.f_frsize) / u64::from(BLOCK_BYTES);
        Ok(Space {
            blocks: scaled(disk.f_blocks),
            free: scaled(disk.f_bfree),
            available: scaled(disk.f_bavail),
            block_bytes: BLOCK_BYTES,
            name_bytes_max,
            ..Space::default()
        })
    }
}

impl Changes {
    /// Returns the caller's credentials if a new owner or size clears the set-id bits.
    fn takes_set_ids(&self) -> Option<Credentials> {
        if self.mode.is_some() {
            None
        } else if self.uid.is_some() || self.gid.is_some() {
            Some(self.by)
        } else {
            (self.kills_set_ids && self.size.is_some()).then_some(self.by.unprivileged())
        }
    }
}

/// Converts a `Stat` to the kernel's attribute structure.
pub(crate) fn attributes(stat: &Stat) -> FileAttr {
    FileAttr {
        ino: INodeNo(stat.ino.0),
        size: stat.size,
        blocks: stat.size.div_ceil(STAT_BLOCK_BYTES),
        atime: system_time(stat.accessed),
        mtime: system_time(stat.modified),
        ctime: system_time(stat.changed),
        crtime: system_time(stat.created),
        kind: file_type(stat.kind, stat.special),
        perm: (stat.mode & 0o7777) as u16,
        nlink: stat.links,
        uid: stat.uid,
        gid: stat.gid,
        rdev: 0,
        blksize: BLOCK_BYTES,
        flags: 0,
    }
}

pub(crate) fn file_type(kind: FileKind, special: Option<SpecialFile>) -> FileType {
    match kind {
        FileKind::File => match special {
            None => FileType::RegularFile,
            Some(SpecialFile::Pipe) => FileType::NamedPipe,
            Some(SpecialFile::Socket) => FileType::Socket,
        },
        FileKind::Directory => FileType::Directory,
        FileKind::Symlink => FileType::Symlink,
    }
}

fn system_time(time: Timestamp) -> SystemTime {
    let distance = Duration::from_nanos(time.0.unsigned_abs());
    if time.0 < 0 {
        UNIX_EPOCH - distance
    } else {
        UNIX_EPOCH + distance
    }
}

/// Converts a system time to a timestamp. A time that is out of range is clamped, as on other
/// filesystems.
fn timestamp(time: SystemTime) -> Timestamp {
    let nanoseconds = |distance: Duration| i64::try_from(distance.as_nanos()).unwrap_or(i64::MAX);
    match time.duration_since(UNIX_EPOCH) {
        Ok(after) => Timestamp(nanoseconds(after)),
        Err(before) => Timestamp(-nanoseconds(before.duration())),
    }
}

#[cfg(test)]
mod tests;
