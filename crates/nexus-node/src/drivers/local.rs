//! Opens an object store in a local folder.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_kernel::Result;
use parking_lot::Mutex;

use super::StoreOpener;
use crate::config::StoreUri;
use crate::runtime::open_in_place;

const SMALLER: usize = 8;

/// The open stores of the zones that may become replicas, by folder. A store unlocks its folder only
/// when it is dropped, and a download or a watch may still hold it when its zone is converted.
pub(super) static OPEN: Mutex<BTreeMap<PathBuf, Weak<LocalObjectStore>>> =
    Mutex::new(BTreeMap::new());

pub(super) fn open(from: &StoreOpener<'_>, uri: &StoreUri) -> Result<Arc<LocalObjectStore>> {
    if !from.config.is_one_of_many || from.config.member.sites_address.is_none() {
        return open_new(from, uri);
    }
    let folder = uri.path_or(&from.folder.join("objects"));
    if let Some(store) = OPEN.lock().get(&folder).and_then(Weak::upgrade) {
        return Ok(store);
    }
    let (store, mut open) = (open_new(from, uri)?, OPEN.lock());
    open.retain(|_, other| other.strong_count() > 0);
    open.insert(folder, Arc::downgrade(&store));
    Ok(store)
}

fn open_new(from: &StoreOpener<'_>, uri: &StoreUri) -> Result<Arc<LocalObjectStore>> {
    let mut config = LocalConfig::new(uri.path_or(&from.folder.join("objects")));
    if from.config.is_one_of_many {
        // A busy store keeps several segments on disk, so zones other than the root zone use smaller ones.
        config.segment_bytes /= SMALLER as u64;
        config.segments_resting_max *= SMALLER;
        config.segments_behind_max *= SMALLER;
    }
    let reserve = from.config.disk_reserve_bytes;
    open_in_place(|| LocalObjectStore::open_with_reserve(config, super::clock(), reserve))
        .map(Arc::new)
}
