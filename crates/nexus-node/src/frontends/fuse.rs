//! Mounts the zone as a local directory through FUSE.

use std::path::Path;
use std::sync::Arc;

use nexus_fuse::{LocalVolume, Locks, Options};
use nexus_host::OpenNode;
use nexus_kernel::Result;
use nexus_service_api::Context;

use crate::config::MountConfig;

pub(crate) use nexus_fuse::Mount;

/// Mounts the zone. `data` is the folder whose free space `df` reports, or `None` if the zone is in
/// memory.
pub(crate) async fn mount(
    zones: &OpenNode,
    context: Context,
    config: &MountConfig,
    shares_locks: bool,
    data: Option<&Path>,
) -> Result<Mount> {
    let volume = Arc::new(LocalVolume::new(zones.zone().session(context.clone())));
    let system = Arc::new(zones.system_files().beside(zones.zone().clone(), context));
    let mut options = Options::default();
    options.read_only = config.read_only;
    options.write_cache = config.write_cache;
    if !shares_locks {
        options.locks = Locks::Mount;
    }
    options.space_of = data.map(Path::to_owned);
    Mount::start_with_system_files(volume, Some(system), &config.directory, options).await
}
