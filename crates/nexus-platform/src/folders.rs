//! Creates and removes the files and folders inside a data folder. Each zone other than the root
//! zone has a folder `zones/ID` there, and a prefix of the same name in a bucket.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
pub use nexus_store_api::store_uri::ZONES;

/// Returns the folder of the zone with this id.
pub fn zone_folder(data: &Path, id: &str) -> PathBuf {
    data.join(ZONES).join(id)
}

/// Returns the error for a listed zone whose folder does not exist.
pub fn missing(id: &str) -> Error {
    Error::unavailable(
        "the zone's folder is missing from `zones` in the data folder; restore the folder, \
         destroy the zone, or run `nexus-node repair`",
    )
    .with("folder", id)
}

/// Durably creates a folder and its parent.
pub async fn make_folder(folder: &Path) -> Result<()> {
    on_disk(folder, |folder| {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)?;
        // The last ancestor of a relative path is empty, and cannot be opened.
        let folder = std::path::absolute(folder)?;
        let mut above = folder.ancestors().skip(1).take(2);
        above.try_for_each(|above| File::open(above)?.sync_all())
    })
    .await
}

/// Removes a folder with all its contents, if it exists.
pub async fn remove_folder(folder: &Path) -> Result<()> {
    on_disk(folder, |folder| match folder.exists() {
        true => fs::remove_dir_all(folder),
        false => Ok(()),
    })
    .await
}

async fn on_disk(folder: &Path, work: fn(&Path) -> io::Result<()>) -> Result<()> {
    let folder = folder.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&folder)).await;
    done.unwrap_or_else(|stopped| Err(stopped.into()))
        .map_err(|why| {
            Error::unavailable(
                "cannot create or remove a zone's folder; check the disk that holds the \
                 data folder",
            )
            .with("cause", why)
        })
}

/// Writes a private file atomically and durably, through a temporary file called `NAME.new`.
pub(crate) fn write_durably(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let draft = folder.join(format!("{name}.new"));
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, folder.join(name))?;
    File::open(folder)?.sync_all()
}

/// Returns the free and the total bytes of the disk that holds a folder, if it can be queried.
#[must_use]
pub fn disk_space(folder: &Path) -> Option<(u64, u64)> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    Some(
        [disk.f_bavail, disk.f_blocks]
            .map(|blocks| blocks.saturating_mul(disk.f_frsize))
            .into(),
    )
}
