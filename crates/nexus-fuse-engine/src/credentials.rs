//! The credentials of the thread behind a request, and which set-id bits its changes clear.

use fuser::Request;
use nexus_types::Stat;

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

/// Returns whether a thread has a supplementary group. A thread that `/proc` does not show has none.
fn has_supplementary_group(thread: u32, gid: u32) -> bool {
    let status = std::fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let groups = status.lines().find_map(|line| line.strip_prefix("Groups:"));
    let mut groups = groups.unwrap_or_default().split_whitespace();
    groups.any(|group| group.parse::<u32>() == Ok(gid))
}
