//! Identifies the process behind a FUSE request, for the journal and for permission prompts.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use crate::journal::Process;

#[derive(Default)]
pub(super) struct Callers {
    /// The thread whose request is being served.
    pub(super) thread: u32,
    /// The most recent thread, its process id, and that process's open `comm` file.
    last: Option<(u32, u32, File)>,
}

impl Callers {
    /// Returns the calling process. Its name is read each time, because it may have executed
    /// another program. The command line is not read, because that needs a lock that the process
    /// may hold while it waits for this request.
    pub(super) fn process(&mut self) -> Process {
        if self.last.as_ref().is_none_or(|last| last.0 != self.thread) {
            self.last = look_up(self.thread);
        }
        let Some((_, pid, file)) = &self.last else {
            return Process {
                pid: self.thread,
                name: "kernel".to_owned(),
            };
        };
        let mut name = [0; 64];
        let length = file.read_at(&mut name, 0).unwrap_or(0);
        Process {
            pid: *pid,
            name: String::from_utf8_lossy(&name[..length])
                .trim_end()
                .to_owned(),
        }
    }
}

fn look_up(thread: u32) -> Option<(u32, u32, File)> {
    let status = fs::read(format!("/proc/{thread}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let pid = status
        .lines()
        .find_map(|line| line.strip_prefix("Tgid:"))?
        .trim()
        .parse()
        .ok()?;
    Some((thread, pid, File::open(format!("/proc/{pid}/comm")).ok()?))
}
