//! Opens a local folder as an attached store.

use std::path::Path;
use std::sync::Arc;

use nexus_config::StoreUri;
use nexus_driver_folder::{FolderConfig, FolderStore};
use nexus_kernel::Result;
use nexus_service_api::SystemEntropy;
use nexus_store_api::ExternalStore;

use crate::{Opener, Registry};

pub(super) fn register(drivers: &mut Registry) -> Result<()> {
    drivers.attached_store(Opener {
        scheme: "file",
        check: |_| Ok(()),
        open: |uri, _, _| Box::pin(open_folder(uri)),
    })
}

async fn open_folder(uri: StoreUri) -> Result<Arc<dyn ExternalStore>> {
    let config = FolderConfig::new(uri.path_or(Path::new("/")));
    let store = FolderStore::open(config, Arc::new(SystemEntropy)).await?;
    Ok(Arc::new(store))
}
