//! Replaces the `models` module in a build without model support. Configuring a model is an error.

use nexus_config::{EmbedderConfig, EndpointConfig, SearchConfig};
use nexus_kernel::{Error, Result};
use nexus_knowledge::Dependencies;

pub(super) fn add_to(_: &mut Dependencies, config: &SearchConfig) -> Result<()> {
    let at_endpoint = |given: &EndpointConfig| {
        (
            "driver-endpoint",
            format!("{} at {}", given.model, given.url),
        )
    };
    let embedder = config.embedder.as_ref().map(|embedder| match embedder {
        EmbedderConfig::Folder(folder) => ("driver-models", folder.display().to_string()),
        EmbedderConfig::Endpoint(given) => at_endpoint(given),
    });
    let reranker = config.reranker.as_ref();
    let reranker = reranker.map(|folder| ("driver-onnx", folder.display().to_string()));
    match reranker
        .or(embedder)
        .or_else(|| config.language_model.as_ref().map(at_endpoint))
    {
        Some((feature, model)) => Err(Error::unsupported(format!(
            "this build has no support for models; rebuild it with --features {feature}"
        ))
        .with("model", model)),
        None => Ok(()),
    }
}
