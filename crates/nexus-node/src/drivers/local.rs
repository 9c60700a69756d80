//! Opens an object store in a local folder.

use std::sync::Arc;

use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_kernel::Result;

use super::StoreOpener;
use crate::config::StoreUri;

const SMALLER: usize = 8;

pub(super) fn open(from: &StoreOpener<'_>, uri: &StoreUri) -> Result<Arc<LocalObjectStore>> {
    let mut config = LocalConfig::new(uri.path_or(&from.folder.join("objects")));
    if from.config.is_one_of_many {
        // A busy store keeps several segments on disk, so zones other than the root zone use smaller ones.
        config.segment_bytes /= SMALLER as u64;
        config.segments_resting_max *= SMALLER;
        config.segments_behind_max *= SMALLER;
    }
    let reserve = from.config.disk_reserve_bytes;
    LocalObjectStore::open_with_reserve(config, super::clock(), reserve).map(Arc::new)
}
