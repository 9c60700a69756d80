//! Carries requests from the commands of a run in place, as files in a temporary folder. An agent's own sandbox
//! forbids sockets, but lets it write temporary files.
//!
//! A command writes `ID.request`, and a byte to a named pipe. The run writes `ID.reply`, and removes the request.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nexus_kernel::Result;
use rustix::fs::{CWD, Mode};
use serde::{Deserialize, Serialize};
use tempfile::{NamedTempFile, TempDir};

use crate::control;
use crate::failure::Context;
use crate::paths::resolved;

/// The variable that names the folder. A node refuses unknown variables that start with `NEXUS_`.
pub(crate) const VARIABLE: &str = "_NEXUS_RUN_MAILBOX";
const PIPE: &str = "pipe";

/// The run's end of the mailbox.
pub(crate) struct Mailbox {
    folder: TempDir,
    /// The open folder. A command could replace its path with a link.
    handle: File,
    pipe: File,
}

impl Mailbox {
    /// Creates a mailbox outside a project.
    pub(crate) fn create(project: &Path) -> io::Result<Self> {
        let usual = ["/tmp", "/var/tmp", "/dev/shm"].map(PathBuf::from);
        let places = [std::env::temp_dir()].into_iter().chain(usual);
        let mut builder = tempfile::Builder::new();
        builder
            .prefix("nexus-run-")
            .permissions(Permissions::from_mode(0o700));
        let folder = places
            .map(|place| resolved(&place))
            .filter(|place| place.is_absolute() && !place.starts_with(project))
            .find_map(|place| builder.tempdir_in(place).ok())
            .ok_or_else(|| io::Error::other("no temporary folder is writable; set TMPDIR"))?;
        let pipe = folder.path().join(PIPE);
        rustix::fs::mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR)?;
        Ok(Self {
            handle: File::open(folder.path())?,
            pipe: open(&pipe, true, true)?,
            folder,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a descriptor that is readable when a request has arrived.
    pub(crate) fn news(&self) -> BorrowedFd<'_> {
        self.pipe.as_fd()
    }

    /// Calls `answer` with each waiting request and the file for its reply. A client reports a missing reply.
    pub(crate) fn serve(&self, mut answer: impl FnMut(&File, &mut File) -> io::Result<()>) {
        let _ = rustix::io::read(&self.pipe, &mut [0_u8; 4096]);
        let folder = PathBuf::from(format!("/proc/self/fd/{}", self.handle.as_raw_fd()));
        let mut reply = |request: &Path| -> io::Result<()> {
            let mut draft = NamedTempFile::new_in(&folder)?;
            answer(&open(request, true, false)?, draft.as_file_mut())?;
            draft.persist(request.with_extension("reply"))?;
            Ok(())
        };
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.extension().is_some_and(|it| it == "request") {
                let _ = reply(&path);
                let _ = fs::remove_file(&path);
            }
        }
    }
}

fn open(path: &Path, read: bool, write: bool) -> io::Result<File> {
    File::options()
        .read(read)
        .write(write)
        .custom_flags(libc::O_NONBLOCK | libc::O_NOFOLLOW)
        .open(path)
}

/// Sends a request through the mailbox in a folder, and waits for the reply.
pub(crate) fn ask<R: for<'de> Deserialize<'de>>(
    folder: &Path,
    request: &impl Serialize,
) -> Result<R> {
    // Opening the pipe fails once the run has ended.
    let pipe = || open(&folder.join(PIPE), false, true);
    let exchange = || -> io::Result<File> {
        let mut draft = NamedTempFile::new_in(folder)?;
        draft.write_all(&serde_json::to_vec(request)?)?;
        let [sent, reply] = ["request", "reply"].map(|it| draft.path().with_extension(it));
        draft.persist(&sent)?;
        match pipe()?.write_all(b"\n") {
            // A full pipe wakes the run too.
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
        while sent.exists() {
            pipe()?;
            std::thread::park_timeout(Duration::from_millis(2));
        }
        let file = File::open(&reply)?;
        fs::remove_file(&reply).map(|()| file)
    };
    control::read_reply(exchange().could_not("reach the enclosing run", folder)?)
}
