//! Creates, reads and removes the file of the write-ahead log.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::StorageBackend;
use redb::backends::FileBackend;

use crate::open::{remove_if_there, with_suffix};
use crate::page_cache;

/// Where a store keeps its log.
pub(crate) enum WalPlace {
    /// Beside the database file, whose real path this is.
    Beside(PathBuf),
    /// On a backend that the caller supplied.
    Backend(Arc<dyn StorageBackend>),
}

impl WalPlace {
    /// Creates an empty log durably, in place of any earlier one.
    pub(super) fn create(&self) -> io::Result<Arc<dyn StorageBackend>> {
        self.remove()?;
        let database = match self {
            Self::Backend(backend) => return Ok(Arc::clone(backend)),
            Self::Beside(database) => database,
        };
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(path(database))?;
        file.set_permissions(fs::metadata(database)?.permissions())?;
        file.sync_all()?;
        File::open(database.with_file_name("."))?.sync_all()?;
        Ok(Arc::new(FileBackend::new(file).map_err(io::Error::other)?))
    }

    /// Returns up to `bytes_max` bytes of the log as they are on the disk.
    pub(super) fn read(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let file = match self {
            Self::Backend(backend) => Arc::clone(backend),
            Self::Beside(database) => {
                let path = path(database);
                let file = File::options().read(true).write(true).open(&path)?;
                page_cache::drop_pages(&file, &path)?;
                Arc::new(FileBackend::new(file).map_err(io::Error::other)?)
            }
        };
        let mut bytes = vec![0; super::index(file.len()?.min(bytes_max))];
        file.read(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Removes a log that the database no longer needs.
    pub(crate) fn remove(&self) -> io::Result<()> {
        match self {
            Self::Backend(backend) => backend.set_len(0),
            Self::Beside(database) => remove_if_there(&path(database)),
        }
    }
}

fn path(database: &Path) -> PathBuf {
    with_suffix(database, ".wal")
}
