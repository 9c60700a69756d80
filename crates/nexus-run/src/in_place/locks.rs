//! Lets only one run at a time change a folder, or the folders above and below it.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};

/// Other programs, such as `systemd-tmpfiles`, also lock a directory for a moment.
const PATIENCE: Duration = Duration::from_millis(200);

/// Repeats an attempt to take a lock while another process holds it.
pub(super) fn lock_within(
    patience: Duration,
    attempt: impl Fn() -> Result<(), TryLockError>,
) -> Result<(), TryLockError> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(TryLockError::WouldBlock) if started.elapsed() < patience => {
                std::thread::park_timeout(Duration::from_millis(10));
            }
            result => return result,
        }
    }
}

/// Locks a folder exclusively, and shares the locks of the folders above it, until the files are closed.
pub(crate) fn lock_folder(project: &Path) -> Result<Vec<File>> {
    let mut locked = Vec::new();
    for path in project.ancestors() {
        // No run can work in a directory that is missing or unreadable.
        let Ok(directory) = File::open(path) else {
            continue;
        };
        let attempt = || match path == project {
            true => directory.try_lock(),
            false => directory.try_lock_shared(),
        };
        // NFS cannot lock a directory. The baseline's own lock still covers the folder itself.
        if matches!(
            lock_within(PATIENCE, attempt),
            Err(TryLockError::WouldBlock)
        ) {
            let message = "another run in place is working in this folder, or in one above or below it; \
                 wait for it, or find it with `nexus run list` and end it with `nexus run stop`";
            return Err(Error::conflict(message).with("folder", path.display()));
        }
        locked.push(directory);
    }
    Ok(locked)
}
