//! Reads the damaged stores of a zone for a repair.

use std::path::{Path, PathBuf};

use nexus_config::Config;
use nexus_config::stores::{bucket_of, config_of};
use nexus_driver_redb::Salvage;
use nexus_kernel::{Entry, Error, KeyRange, Result, Revision};
use nexus_repair::{DamagedZone, FoundBlob};
use nexus_services::zones::ListedZone;

use super::{StoreOpener, redb};

const BUCKET_INDEX: &str = "bucket-index.redb";

struct Damaged {
    rows: Salvage,
    /// The folders of the local object stores, including the caches of buckets.
    objects: Vec<PathBuf>,
}

/// Opens the stores in `folder`, and prepares `new` for taking over their bucket.
pub fn open(
    root: &Config,
    zone: Option<&ListedZone>,
    folder: &Path,
    new: &Path,
) -> Result<Box<dyn DamagedZone>> {
    let config = &match zone {
        Some(zone) => config_of(root, &zone.id, zone.bucket.as_deref())?,
        None => root.clone(),
    };
    let stores = [&config.stores.objects]
        .into_iter()
        .chain(&config.objects_from);
    let local = stores.filter(|uri| uri.scheme() == "local");
    let mut objects = Vec::from_iter(local.map(|uri| uri.path_or(&folder.join("objects"))));
    if config.objects_from.is_none() && folder.join(BUCKET_INDEX).exists() {
        if bucket_of(config).is_some() {
            copy_index(folder, new)?;
        } else if !objects.iter().any(|folder| folder.exists()) {
            let message = "the contents of this folder are in a bucket; run the repair with the \
                 node's `object_store` setting";
            return Err(Error::invalid(message).with("folder", folder.display()));
        }
    }
    let caches = config.object_cache.folder.as_deref().unwrap_or(folder);
    objects
        .extend(["bucket-cache", "bucket-cache-before"].map(|it| caches.join(it).join("objects")));
    let rows = Salvage::open(&redb::config(&StoreOpener { config, folder }).path)?;
    Ok(Box::new(Damaged { rows, objects }))
}

/// Copies an intact index, which also finds the blobs of a pack whose table of contents is damaged.
/// Without one, the store builds a new index from those tables.
fn copy_index(folder: &Path, new: &Path) -> Result<()> {
    let index = Salvage::open(&folder.join(BUCKET_INDEX))?;
    let is_intact = index.lost_commits.is_none() && index.rows().all(|row| row.is_ok());
    // With a second index, the first may belong to a bucket that is no longer used.
    match is_intact && !folder.join("bucket-index-before.redb").exists() {
        true => index.copy_to(&new.join(BUCKET_INDEX)),
        false => Ok(()),
    }
}

impl DamagedZone for Damaged {
    fn revision(&self) -> Revision {
        self.rows.revision
    }

    fn lost_commits(&self) -> Option<(Revision, &'static str)> {
        self.rows.lost_commits
    }

    fn rows(&self) -> Box<dyn Iterator<Item = Result<Entry, KeyRange>> + '_> {
        Box::new(self.rows.rows())
    }

    fn stray_rows(&self) -> Box<dyn Iterator<Item = Entry> + '_> {
        Box::new(self.rows.stray_rows())
    }

    fn blobs(&self, found: &mut FoundBlob<'_>) -> Result<()> {
        self.objects
            .iter()
            .try_for_each(|root| nexus_driver_local::salvage(root, found))
    }
}
