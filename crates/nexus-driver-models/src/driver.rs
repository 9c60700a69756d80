//! Opens whichever model this build can run.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::{Embedder, LanguageModel};

use crate::config::EndpointConfig;
use crate::files::Files;

/// An embedder that is being opened.
pub type Opening = Pin<Box<dyn Future<Output = Result<Arc<dyn Embedder>>> + Send>>;

/// The model in a folder. Blocks while it is read.
///
/// # Errors
///
/// `InvalidArgument` for a file that is missing or is no such model, `Unsupported` for one that this build cannot run.
pub fn in_folder(folder: &Path) -> Result<Arc<dyn Embedder>> {
    let open = || -> Result<Arc<dyn Embedder>> {
        if !folder.join("model.onnx").exists() {
            return Ok(Arc::new(crate::table::Table::new(Files::read(
                folder,
                "model.safetensors",
            )?)?));
        }
        #[cfg(feature = "onnx")]
        return Ok(Arc::new(crate::transformer::Transformer::new(
            Files::read(folder, "model.onnx")?,
        )?));
        #[cfg(not(feature = "onnx"))]
        Err(nexus_kernel::Error::unsupported(
            "this build runs no model.onnx; rebuild it with --features driver-onnx, or name a static model",
        ))
    };
    open().map_err(|error| error.with("folder", folder.display()))
}

/// What opens the embedder at an address, by asking it for one vector.
///
/// # Errors
///
/// `InvalidArgument` for an address that is none, `Unsupported` without the feature `endpoint`.
pub fn at_endpoint(config: &EndpointConfig) -> Result<Box<dyn Fn() -> Opening + Send + Sync>> {
    #[cfg(feature = "endpoint")]
    {
        let endpoint = crate::endpoint::Endpoint::new(config)?;
        Ok(Box::new(move || Box::pin(endpoint.clone().into_embedder())))
    }
    #[cfg(not(feature = "endpoint"))]
    Err(no_endpoints(config))
}

/// The language model at an address. It is not asked yet.
///
/// # Errors
///
/// As [`at_endpoint`].
pub fn language_model(config: &EndpointConfig) -> Result<Arc<dyn LanguageModel>> {
    #[cfg(feature = "endpoint")]
    return Ok(Arc::new(crate::endpoint::Endpoint::new(config)?));
    #[cfg(not(feature = "endpoint"))]
    Err(no_endpoints(config))
}

#[cfg(not(feature = "endpoint"))]
fn no_endpoints(config: &EndpointConfig) -> nexus_kernel::Error {
    nexus_kernel::Error::unsupported(
        "this build asks no models at addresses; rebuild it with --features driver-endpoint",
    )
    .with("model", &config.model)
}
