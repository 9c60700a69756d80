//! Opens folders of Google Drive as attached stores.

use std::sync::Arc;

use nexus_config::StoreUri;
use nexus_driver_gdrive::{DriveConfig, DriveStore};
use nexus_host::Access;
use nexus_kernel::{Error, Result};
use nexus_store_api::ExternalStore;
use nexus_store_api::address::Address;

use crate::{Opener, Registry};

pub(super) fn register(drivers: &mut Registry) -> Result<()> {
    drivers.attached_store(Opener {
        scheme: "gdrive",
        check: |uri| config(uri).map(drop),
        open: |uri, _, access| Box::pin(open(uri, access)),
    })
}

async fn open(uri: StoreUri, access: Access) -> Result<Arc<dyn ExternalStore>> {
    let (config, tokens) = (config(&uri)?, access.account()?);
    Ok(Arc::new(
        DriveStore::open(config, access.http, tokens).await?,
    ))
}

/// Parses `gdrive://ID/PATH`.
fn config(uri: &StoreUri) -> Result<DriveConfig> {
    let mut address = Address::new(uri)?;
    let mut config = DriveConfig::new(&address.bucket, &address.prefix)?;
    config.follows_all_shortcuts = match address.option::<String>("shortcuts")?.as_deref() {
        None | Some("inside") => false,
        Some("all") => true,
        Some(_) => {
            return Err(Error::invalid(
                "the option `shortcuts` must be inside or all",
            ));
        }
    };
    address.end()?;
    Ok(config)
}
