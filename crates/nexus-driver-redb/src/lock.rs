//! The lock file beside the database, which stops other nodes from opening it.
//!
//! The lock file also records how the store last shut down. A clean shutdown matters only while the
//! kernel still caches pages of the database, so that record need not survive a reboot and is never
//! flushed.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nexus_kernel::Result;

use crate::error;

/// How the store last shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastShutdown {
    /// Nothing was recorded, as after a crash.
    Stopped,
    /// The store closed cleanly, and its last flush succeeded.
    Closed,
    /// The store detected corruption.
    Damaged,
}

const CLOSED: &[u8] = b"closed\n";
const DAMAGED: &[u8] = b"damaged\n";

/// An exclusive lock, which is released when it is dropped.
pub(crate) struct Lock(File);

impl Lock {
    /// Acquires the lock, and returns how the previous holder shut down.
    pub(crate) fn take(path: &Path) -> Result<(Self, LastShutdown)> {
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = options.open(path).map_err(|error| error::io(&error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(error::in_use()),
            Err(TryLockError::Error(error)) => return Err(error::io(&error)),
        }
        let last = read(&file).map_err(|error| error::io(&error))?;
        Ok((Self(file), last))
    }

    /// Clears the record of the previous shutdown.
    pub(crate) fn begin(&self) -> io::Result<()> {
        self.0.set_len(0)
    }

    /// Records how this store is shutting down.
    pub(crate) fn end(&self, how: LastShutdown) {
        let noted = self.begin().and_then(|()| match how {
            LastShutdown::Stopped => Ok(()),
            LastShutdown::Closed => self.0.write_all_at(CLOSED, 0),
            LastShutdown::Damaged => self
                .0
                .write_all_at(DAMAGED, 0)
                .and_then(|()| self.0.sync_all()),
        });
        if let Err(cause) = noted {
            tracing::warn!(%cause, ?how, "could not record the metastore's shutdown state for the next start");
        }
    }
}

fn read(file: &File) -> io::Result<LastShutdown> {
    let mut note = [0; DAMAGED.len()];
    let length = file.read_at(&mut note, 0)?;
    Ok(match &note[..length] {
        CLOSED => LastShutdown::Closed,
        DAMAGED => LastShutdown::Damaged,
        _ => LastShutdown::Stopped,
    })
}
