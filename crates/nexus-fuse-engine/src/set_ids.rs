//! Clears the set-user-ID and set-group-ID bits where Linux does so on a disk.
//!
//! `FUSE_HANDLE_KILLPRIV_V2` leaves this to the mount, so that the kernel need not query
//! `security.capability` before each write. The kernel marks the requests as follows:
//!
//! * A write, a truncation and an open with `O_TRUNC` have a flag if the caller lacks `CAP_FSETID`.
//!   The kernel turns `copy_file_range` into such writes.
//! * `fallocate` has no flag.
//! * `chown(-1, -1)` is a `setattr` without changes, because `fuse_setattr` in `fs/fuse/dir.c` removes
//!   the new mode. The kernel therefore does not check that the caller owns the file. It sends the same
//!   request before an unprivileged caller changes the content of a file that has such bits.

use fuser::{INodeNo, Request};
use nexus_types::{FileKind, SetAttributes, Stat};

use crate::bridge::FuseResult;
use crate::callers::has_supplementary_group;
use crate::mounted::Core;

const SET_USER_ID: u32 = 0o4000;
const SET_GROUP_ID: u32 = 0o2000;
const GROUP_EXECUTE: u32 = 0o010;

/// The credentials of the thread that sent a request.
#[derive(Clone, Copy)]
pub(crate) struct Credentials {
    uid: Option<u32>,
    gid: Option<u32>,
    thread: u32,
    /// Whether the thread has `CAP_FSETID`. Root is taken to have it unless the kernel says otherwise.
    pub(crate) is_privileged: bool,
}

impl Credentials {
    pub(crate) fn of(request: &Request) -> Self {
        Self {
            uid: request.uid(),
            gid: request.gid(),
            thread: request.pid(),
            is_privileged: request.uid() == Some(0),
        }
    }

    /// Returns the credentials for a request whose flag says that the thread lacks `CAP_FSETID`.
    pub(crate) fn unprivileged(self) -> Self {
        Self {
            is_privileged: false,
            ..self
        }
    }

    pub(crate) fn may_change_mode(self, stat: &Stat) -> bool {
        self.is_privileged || self.uid == Some(stat.uid)
    }

    /// Returns a file's mode without the bits that a change by this thread clears. The rule for the
    /// group's bit is that of `setattr_should_drop_sgid` in `fs/attr.c`.
    pub(crate) fn mode_after_change(self, stat: &Stat) -> u32 {
        let keeps_group = stat.mode & (SET_GROUP_ID | GROUP_EXECUTE) == SET_GROUP_ID
            && (self.is_privileged
                || self.gid == Some(stat.gid)
                || has_supplementary_group(self.thread, stat.gid));
        match keeps_group {
            true => stat.mode & !SET_USER_ID,
            false => stat.mode & !(SET_USER_ID | SET_GROUP_ID),
        }
    }
}

impl Core {
    /// Clears the set-id bits of the file that has these attributes, and returns its new attributes.
    pub(crate) async fn drop_set_ids(&self, stat: Stat, by: Credentials) -> FuseResult<Stat> {
        let mode = by.mode_after_change(&stat);
        if stat.kind != FileKind::File || mode == stat.mode {
            return Ok(stat);
        }
        let set = SetAttributes {
            mode: Some(mode),
            ..SetAttributes::default()
        };
        let changed = self.volume.setattr(stat.ino, set).await?;
        // After a change of content, the kernel asks again only for the size and the times.
        self.news.invalidate_attributes(INodeNo(stat.ino.0));
        Ok(changed)
    }
}
