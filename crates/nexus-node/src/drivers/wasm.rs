//! Plugins as WebAssembly components.

use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::PluginEngine;

pub(super) fn engine() -> Result<Option<Arc<dyn PluginEngine>>> {
    Ok(Some(Arc::new(nexus_driver_wasm::Engine::new()?)))
}
