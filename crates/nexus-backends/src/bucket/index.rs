//! Opens a bucket's index file, which maps blobs to packs and identifies this data folder's owner
//! record in the bucket.
//!
//! The index is in the data folder rather than the cache. A copy of the folder therefore has the
//! index that matches its metadata, and the cache can safely be lost.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Error, Result};

use super::cache_folder;
use crate::runtime::open_in_place;
use crate::{StoreOpener, redb};

/// The size of the index's page cache.
const CACHE_BYTES: usize = 16 << 20;

/// Returns whether an index exists for the cache named `cache`.
pub(super) fn exists(from: &StoreOpener<'_>, cache: &str) -> bool {
    in_data_folder(from, cache).exists() || in_cache(from, cache).exists()
}

/// Opens the index for the cache named `cache`. Also returns an identity that distinguishes the
/// file from copies of it.
pub(super) async fn open(
    from: &StoreOpener<'_>,
    cache: &str,
) -> Result<(Arc<RedbMetastore>, String)> {
    let open = |path: &Path| {
        let mut config = RedbConfig::new(path);
        config.cache_bytes = CACHE_BYTES;
        config.free_bytes_min = from.config.disk_reserve_bytes;
        open_in_place(|| redb::open_with(from, &config))
    };
    let (path, cached) = (in_data_folder(from, cache), in_cache(from, cache));
    if from.config.read_only {
        return Ok((open(&cached)?, String::new()));
    }
    if !path.exists() && cached.exists() {
        // Opening the file recovers it after a crash, and fails if another node is using it.
        open(&cached)?.close().await?;
        move_file(&cached, &path).map_err(|error| unusable(&path, error))?;
    }
    let rows = open(&path)?;
    let identity = identity(&path).map_err(|error| unusable(&path, error))?;
    Ok((rows, identity))
}

/// Durably removes the closed index for the cache named `cache`.
pub(super) fn remove(from: &StoreOpener<'_>, cache: &str) -> Result<()> {
    let path = in_data_folder(from, cache);
    open_in_place(|| {
        RedbMetastore::remove(&RedbConfig::new(path.as_path()))?;
        let synced = File::open(from.folder).and_then(|folder| folder.sync_all());
        synced.map_err(|error| unusable(&path, error))
    })
}

fn in_data_folder(from: &StoreOpener<'_>, cache: &str) -> PathBuf {
    let name = cache.replace("cache", "index");
    from.folder.join(format!("{name}.redb"))
}

/// Returns the path where earlier versions kept the index, and where a read-only node builds its
/// own.
fn in_cache(from: &StoreOpener<'_>, cache: &str) -> PathBuf {
    cache_folder(from, cache).join("packs.redb")
}

/// Moves a file durably, even to another filesystem.
fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    let draft = to.with_extension("new");
    fs::copy(from, &draft)?;
    File::open(&draft)?.sync_all()?;
    fs::rename(&draft, to)?;
    if let Some(folder) = to.parent() {
        File::open(folder)?.sync_all()?;
    }
    fs::remove_file(from)
}

/// Identifies a file by its inode number and, because inode numbers are reused, its creation time.
/// The device number is omitted because it can change on reboot.
fn identity(path: &Path) -> io::Result<String> {
    let file = fs::metadata(path)?;
    let created = file.created().unwrap_or(UNIX_EPOCH);
    let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(format!("{}-{}", file.ino(), created.as_nanos()))
}

fn unusable(path: &Path, error: io::Error) -> Error {
    Error::unavailable(
        "cannot access the bucket's index file; check the disk that holds the data folder",
    )
    .with("file", path.display())
    .with("cause", error)
}
