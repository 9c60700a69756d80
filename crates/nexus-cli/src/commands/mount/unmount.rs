//! `nexus umount`: unmounts a zone.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use nexus_client::{Error, Kind, Result};
use nexus_fuse_engine::MountTable;
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use serde_json::json;

use super::Umount;
use crate::app::App;
use crate::io::io_error;

/// How long a busy mount is retried. After another client has renamed a directory, the mount itself looks up the
/// new path, and is busy for that moment.
const BUSY_MAX: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(20);

impl Umount {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let directory = MountTable::read()?
            .zone_at(&self.directory)
            .ok_or_else(|| {
                Error::not_found(
                    "no zone is mounted there; `findmnt --source nexus` lists the mounted zones",
                )
                .with("directory", self.directory.display())
            })?;
        let attempt = || match rustix::process::geteuid().is_root() {
            true => unmount(&directory, self.lazy),
            false => unmount_as_user(&directory, self.lazy),
        };
        let started = Instant::now();
        while let Err(error) = attempt() {
            if error.kind() != Kind::Conflict || started.elapsed() >= BUSY_MAX {
                return Err(error);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let directory = directory.display().to_string();
        app.out
            .show(|| json!({ "unmounted": directory }), |_| String::new())
    }
}

fn unmount(directory: &Path, lazy: bool) -> Result<()> {
    let flags = match lazy {
        true => UnmountFlags::DETACH,
        false => UnmountFlags::empty(),
    };
    rustix::mount::unmount(directory, flags).map_err(|errno| {
        let error = match errno {
            Errno::BUSY => Error::conflict(
                "programs are still using the mount (`fuser -vm` lists them); stop them, \
                 or unmount with --lazy",
            ),
            _ => io_error("could not unmount the zone", &errno.into()),
        };
        error.with("directory", directory.display())
    })
}

fn unmount_as_user(directory: &Path, lazy: bool) -> Result<()> {
    let mut command = Command::new("fusermount3");
    command.arg(if lazy { "-uz" } else { "-u" }).arg(directory);
    let output = command.output().map_err(|error| {
        io_error(
            "could not start fusermount3, which is needed to unmount without root; \
             install fuse3",
            &error,
        )
    })?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(
        Error::conflict("could not unmount the zone; if programs are still using it, try --lazy")
            .with("reason", said),
    )
}
