//! Functions that open a model from a folder or an HTTP endpoint, or report that this build lacks
//! the required feature.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::{Embedder, LanguageModel, Reranker};

use crate::config::EndpointConfig;
use crate::files::{CONFIG, Files, ONNX, SAFETENSORS, read_json};

/// A future that resolves to an embedder.
pub type Opening = Pin<Box<dyn Future<Output = Result<Arc<dyn Embedder>>> + Send>>;

/// Loads the embedding model in a folder. Blocks while the files are read.
///
/// # Errors
///
/// `InvalidArgument` if a file is missing or is not a valid model, and `Unsupported` if this build
/// cannot run the model.
pub fn in_folder(folder: &Path) -> Result<Arc<dyn Embedder>> {
    let open = || -> Result<Arc<dyn Embedder>> {
        if !folder.join(ONNX).exists()
            && read_json(folder, CONFIG)?["num_attention_heads"].is_null()
        {
            let files = Files::read(folder, SAFETENSORS)?;
            return Ok(Arc::new(crate::table::Table::new(files)?));
        }
        #[cfg(feature = "onnx")]
        return Ok(Arc::new(crate::transformer::Transformer::open(folder)?));
        #[cfg(not(feature = "onnx"))]
        Err(nexus_kernel::Error::unsupported(
            "this build cannot run transformer models; rebuild with --features driver-onnx, or \
             use a static embedding model such as wordllama",
        ))
    };
    open().map_err(|error| error.with("folder", folder.display()))
}

/// Loads the cross-encoder in a folder. Blocks while the files are read.
///
/// # Errors
///
/// The same as for [`in_folder`].
pub fn reranker_in_folder(folder: &Path) -> Result<Arc<dyn Reranker>> {
    #[cfg(feature = "onnx")]
    let opened = crate::cross_encoder::CrossEncoder::open(folder).map(|model| Arc::new(model) as _);
    #[cfg(not(feature = "onnx"))]
    let opened = Err(nexus_kernel::Error::unsupported(
        "this build cannot run reranking models; rebuild with --features driver-onnx",
    ));
    opened.map_err(|error| error.with("folder", folder.display()))
}

/// Returns a function that opens the embedder at an endpoint. Opening it sends one request for an
/// embedding.
///
/// # Errors
///
/// `InvalidArgument` if the URL is invalid, and `Unsupported` if the feature `endpoint` is
/// disabled.
pub fn at_endpoint(config: &EndpointConfig) -> Result<Box<dyn Fn() -> Opening + Send + Sync>> {
    #[cfg(feature = "endpoint")]
    {
        let endpoint = crate::endpoint::Endpoint::new(config)?;
        Ok(Box::new(move || Box::pin(endpoint.clone().into_embedder())))
    }
    #[cfg(not(feature = "endpoint"))]
    Err(no_endpoints(config))
}

/// Returns a client for the language model at an endpoint, without sending a request.
///
/// # Errors
///
/// The same as for [`at_endpoint`].
pub fn language_model(config: &EndpointConfig) -> Result<Arc<dyn LanguageModel>> {
    #[cfg(feature = "endpoint")]
    return Ok(Arc::new(crate::endpoint::Endpoint::new(config)?));
    #[cfg(not(feature = "endpoint"))]
    Err(no_endpoints(config))
}

#[cfg(not(feature = "endpoint"))]
fn no_endpoints(config: &EndpointConfig) -> nexus_kernel::Error {
    nexus_kernel::Error::unsupported(
        "this build cannot call models over HTTP; rebuild with --features driver-endpoint",
    )
    .with("model", &config.model)
}
