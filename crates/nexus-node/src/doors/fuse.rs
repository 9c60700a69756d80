//! The zone mounted as a directory.

use std::path::Path;
use std::sync::Arc;

use nexus_fs::Session;
use nexus_fuse::{LocalVolume, Locks, Options};
use nexus_kernel::Result;

use crate::config::MountConfig;

pub(crate) use nexus_fuse::Mount;

/// `data` is where the contents are, so that `df` can report the free space; none in memory.
pub(crate) async fn mount(
    session: Session,
    config: &MountConfig,
    shares_locks: bool,
    data: Option<&Path>,
) -> Result<Mount> {
    let volume = Arc::new(LocalVolume::new(session));
    let mut options = Options::default();
    options.read_only = config.read_only;
    options.write_cache = config.write_cache;
    if !shares_locks {
        options.locks = Locks::Mount;
    }
    options.space_of = data.map(Path::to_owned);
    Mount::start(volume, &config.directory, options).await
}
