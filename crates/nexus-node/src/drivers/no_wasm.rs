//! In place of `wasm`, in a build without it.

use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::PluginEngine;

pub(super) fn engine() -> Result<Option<Arc<dyn PluginEngine>>> {
    Ok(None)
}
