//! Opens an object store in a local folder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use nexus_config::Config;
use nexus_config::registry::Location;
use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_kernel::Result;
use nexus_service_api::SystemClock;
use parking_lot::Mutex;

use crate::runtime::open_in_place;

const SMALLER: usize = 8;
/// How long a store may take to write its last changes and unlock its folder.
const CLOSES_WITHIN: Duration = Duration::from_secs(30);

/// The open stores of the zones that may become replicas, by folder. A store unlocks its folder only
/// when it is dropped, and a download or a watch may still hold it when its zone is converted.
pub(super) static OPEN: Mutex<BTreeMap<PathBuf, Weak<LocalObjectStore>>> =
    Mutex::new(BTreeMap::new());

pub fn open(at: Location<'_>) -> Result<Arc<LocalObjectStore>> {
    let (config, folder) = (at.config, at.path_or("objects"));
    open_once(config, folder, || open_new(at))
}

/// Returns the store in `folder` if it is still [open](OPEN), and otherwise calls `open_new`.
pub(crate) fn open_once(
    config: &Config,
    folder: PathBuf,
    open_new: impl FnOnce() -> Result<Arc<LocalObjectStore>>,
) -> Result<Arc<LocalObjectStore>> {
    if !config.is_one_of_many || config.member.sites_address.is_none() {
        return open_new();
    }
    if let Some(store) = open_in_place(|| still_open(&folder)) {
        return Ok(store);
    }
    let (store, mut open) = (open_new()?, OPEN.lock());
    open.retain(|_, other| other.strong_count() > 0);
    open.insert(folder, Arc::downgrade(&store));
    Ok(store)
}

/// Returns the store in `folder` if it is open. If another task is closing it, waits for that to end.
#[expect(clippy::disallowed_methods, reason = "a file lock has no timed wait")]
fn still_open(folder: &Path) -> Option<Arc<LocalObjectStore>> {
    let deadline = Instant::now() + CLOSES_WITHIN;
    loop {
        let store = OPEN.lock().get(folder).and_then(Weak::upgrade);
        if store.is_some() || !LocalObjectStore::is_locked(folder) || Instant::now() > deadline {
            return store;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn open_new(at: Location<'_>) -> Result<Arc<LocalObjectStore>> {
    let mut config = LocalConfig::new(at.path_or("objects"));
    if at.config.is_one_of_many {
        // A busy store keeps several segments on disk, so zones other than the root zone use smaller ones.
        config.segment_bytes /= SMALLER as u64;
        config.segments_resting_max *= SMALLER;
        config.segments_behind_max *= SMALLER;
    }
    let reserve = at.config.disk_reserve_bytes;
    open_in_place(|| LocalObjectStore::open_with_reserve(config, Arc::new(SystemClock), reserve))
        .map(Arc::new)
}
