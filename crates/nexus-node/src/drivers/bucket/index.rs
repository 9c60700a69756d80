//! The file that says which blob is in which pack, and which owner record is this data folder's.
//!
//! It lies in the data folder and not in the cache, so that a copy of the folder has the index that goes
//! with its metadata, and so that the cache can be lost.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Error, Result};

use super::cache_folder;
use crate::drivers::Opening;

/// Memory for the pages of the index.
const CACHE_BYTES: usize = 16 << 20;

/// Whether there is an index for the cache of this name.
pub(super) fn exists(from: &Opening<'_>, cache: &str) -> bool {
    in_data_folder(from, cache).exists() || in_cache(from, cache).exists()
}

/// Opens the index for the cache of this name. Also returns what tells its file from a copy.
pub(super) async fn open(from: &Opening<'_>, cache: &str) -> Result<(Arc<RedbMetastore>, String)> {
    let open = |path: &Path| {
        let mut config = RedbConfig::new(path);
        config.cache_bytes = CACHE_BYTES;
        config.free_bytes_min = from.config.disk_reserve_bytes;
        RedbMetastore::open(&config)
    };
    let (path, cached) = (in_data_folder(from, cache), in_cache(from, cache));
    if from.config.read_only {
        return Ok((open(&cached)?, String::new()));
    }
    if !path.exists() && cached.exists() {
        // Opening recovers the file from a crash, and fails while another node uses it.
        open(&cached)?.close().await?;
        move_file(&cached, &path).map_err(|error| unusable(&path, error))?;
    }
    let rows = open(&path)?;
    let identity = identity(&path).map_err(|error| unusable(&path, error))?;
    Ok((rows, identity))
}

fn in_data_folder(from: &Opening<'_>, cache: &str) -> PathBuf {
    let name = cache.replace("cache", "index");
    from.folder.join(format!("{name}.redb"))
}

/// Where earlier versions kept the index, and where a read-only node builds its own.
fn in_cache(from: &Opening<'_>, cache: &str) -> PathBuf {
    cache_folder(from, cache).join("packs.redb")
}

/// Durably, and also to another disk.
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

/// The inode number and, since those are reused, the time of creation. Device numbers change with a reboot.
fn identity(path: &Path) -> io::Result<String> {
    let file = fs::metadata(path)?;
    let created = file.created().unwrap_or(UNIX_EPOCH);
    let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(format!("{}-{}", file.ino(), created.as_nanos()))
}

fn unusable(path: &Path, error: io::Error) -> Error {
    Error::unavailable("the index of the bucket cannot be used; check the disk of the data folder")
        .with("file", path.display())
        .with("cause", error)
}
