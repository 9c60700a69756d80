//! Closes the connection of an idle zone, because each connection has a thread and its own caches.

use std::ffi::c_int;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nexus_store_api::Claim;
use parking_lot::Mutex;
use rusqlite::ffi;
use sqlx::SqlitePool;

/// Remembers the state of the tables while their connection is closed.
pub(crate) struct Resting {
    pool: SqlitePool,
    file: PathBuf,
    known: Mutex<Option<(Stamp, Tables)>>,
}

/// The facts that callers poll even while the zone is idle.
#[derive(Clone, Copy)]
pub(crate) struct Tables {
    pub(crate) claim: Claim,
    pub(crate) bytes: u64,
}

/// The inode, length and modification time of the file and of its log, unless they are empty.
type Stamp = [Option<(u64, u64, SystemTime)>; 2];

impl Resting {
    pub(super) fn new(pool: SqlitePool, file: PathBuf) -> Self {
        Self {
            pool,
            file,
            known: Mutex::default(),
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.pool.size() > 0
    }

    /// Closes the connection. `tables` is `None` unless this store has their lease.
    #[expect(unsafe_code, reason = "sqlx exposes the connection only as a pointer")]
    pub(crate) async fn begin(&self, tables: Option<Tables>) -> sqlx::Result<()> {
        let mut connection = self.pool.acquire().await?;
        let mut locked = connection.lock_handle().await?;
        // SAFETY: the connection is open, and its thread is locked out.
        unsafe { keep_log_files(locked.as_raw_handle().as_ptr()) };
        drop(locked);
        connection.close().await?;
        *self.known.lock() = tables.map(|tables| (stamp(&self.file), tables));
        Ok(())
    }

    /// Returns the state of the tables if nothing has touched them since [`begin`](Self::begin).
    pub(crate) fn tables(&self) -> Option<Tables> {
        let mut known = self.known.lock();
        known.take_if(|(then, _)| {
            self.is_connected() || then[0].is_none() || *then != stamp(&self.file)
        });
        known.map(|(_, tables)| tables)
    }
}

fn stamp(file: &Path) -> Stamp {
    [file, &super::log_of(file)].map(|file| {
        let file = file.metadata().ok().filter(|file| file.len() > 0)?;
        Some((file.ino(), file.len(), file.modified().ok()?))
    })
}

/// Makes a connection leave its `-wal` and `-shm` files in place when it closes. A reader that may
/// not write to the folder needs them: <https://sqlite.org/wal.html#read_only_databases>.
///
/// # Safety
///
/// `db` must be an open connection that no other thread is using.
#[expect(unsafe_code, reason = "no dependency wraps this file control")]
pub(crate) unsafe fn keep_log_files(db: *mut ffi::sqlite3) {
    let mut keeps: c_int = 1;
    // SAFETY: this file control takes a pointer to an integer, which it uses only during the call.
    unsafe {
        ffi::sqlite3_file_control(
            db,
            c"main".as_ptr(),
            ffi::SQLITE_FCNTL_PERSIST_WAL,
            (&raw mut keeps).cast(),
        );
    }
}
