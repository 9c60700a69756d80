//! Opens a metastore in a local redb file.

use std::sync::Arc;

use nexus_config::registry::Location;
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::Result;

use super::StoreOpener;

pub fn open(Location { config, folder, .. }: Location<'_>) -> Result<Arc<RedbMetastore>> {
    let from = &StoreOpener { config, folder };
    open_with(from, &self::config(from))
}

pub(super) fn open_with(from: &StoreOpener<'_>, config: &RedbConfig) -> Result<Arc<RedbMetastore>> {
    let store = RedbMetastore::open(config)?;
    // On a site, the same runtime sends the Raft heartbeats of the shared zones.
    if from.config.member.sites_address.is_some() {
        store.flush_only_in_background();
    }
    Ok(store)
}

pub(super) fn config(from: &StoreOpener<'_>) -> RedbConfig {
    let uri = &from.config.stores.metastore;
    let mut config = RedbConfig::new(uri.path_or(&from.folder.join("metastore.redb")));
    let cache_bytes = usize::try_from(from.config.memory.metastore_bytes);
    config.cache_bytes = cache_bytes.unwrap_or(usize::MAX);
    config.free_bytes_min = from.config.disk_reserve_bytes;
    config
}
