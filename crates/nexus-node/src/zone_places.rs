//! Where the zones beside the root zone are stored: each in a folder `zones/ID` of the data folder, and with a
//! bucket in one of the same name there.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use crate::config::{Config, StoreUri};
use crate::drivers;

/// The caches of such a zone may take this part of what those of the root zone may.
const CACHE_SHARE: u64 = 4;

pub(crate) const FOLDER: &str = "zones";

pub(crate) fn missing(id: &str) -> Error {
    Error::unavailable("the folder of this zone is missing from `zones` in the data folder; put it back, or destroy the zone").with("folder", id)
}

/// The bucket that a node keeps its contents in, if it is one.
pub(crate) fn bucket_of(config: &Config) -> Option<&StoreUri> {
    let store = &config.stores.objects;
    (!["local", "memory"].contains(&store.scheme()) && !drivers::is_database(store))
        .then_some(store)
}

/// Where in a node's bucket the contents of another zone are.
pub(crate) fn prefix_of(bucket: &str, id: &str) -> Result<StoreUri> {
    let (place, options) = bucket.split_at(bucket.find('?').unwrap_or(bucket.len()));
    let prefix = format!("{}/{FOLDER}/{id}{options}", place.trim_end_matches('/'));
    prefix.parse().map_err(Error::corrupt)
}

/// The settings of a zone, from those of the root zone.
pub(crate) fn config_of(root: &Config, id: &str, bucket: Option<&str>) -> Result<Config> {
    let uri = |text: &str| text.parse::<StoreUri>().map_err(Error::corrupt);
    let mut config = root.clone();
    config.is_one_of_many = true;
    let stores = &mut config.stores;
    stores.metastore = uri(&format!("{}:", stores.metastore.scheme()))?;
    stores.objects = match bucket {
        Some(bucket) => prefix_of(bucket, id)?,
        None if stores.objects.scheme() == "memory" => uri("memory:")?,
        None => uri("local:")?,
    };
    // A database holds the tables of one zone.
    config
        .record_store
        .take_if(|store| store.scheme() != "none");
    (config.objects_from, config.object_cache.folder) = (None, None);
    // Rates are counted in that of the root zone.
    config.cache_store = uri("none:")?;
    config.object_cache.bytes_max /= CACHE_SHARE;
    config.memory.metastore_bytes /= CACHE_SHARE;
    config.memory.metadata_bytes /= CACHE_SHARE;
    config.memory.content_bytes /= CACHE_SHARE;
    Ok(config)
}

/// Durably, and the folder above it.
pub(crate) async fn make_folder(folder: Option<PathBuf>) -> Result<()> {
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

pub(crate) async fn remove_folder(folder: PathBuf) -> Result<()> {
    on_disk(Some(folder).filter(|folder| folder.exists()), |folder| {
        fs::remove_dir_all(folder)
    })
    .await
}

async fn on_disk(folder: Option<PathBuf>, work: fn(&Path) -> io::Result<()>) -> Result<()> {
    let done = tokio::task::spawn_blocking(move || folder.as_deref().map_or(Ok(()), work)).await;
    done.unwrap_or_else(|stopped| Err(stopped.into()))
        .map_err(|why| {
            Error::unavailable(
                "the folder of a zone cannot be made or removed; check the disk of the data folder",
            )
            .with("cause", why)
        })
}
