//! Sets up the embedding, reranking and language models, from a local folder or an API endpoint.

use std::path::{Path, PathBuf};

use nexus_config::{EmbedderConfig, EndpointConfig, KeySource, SearchConfig};
use nexus_driver_models::{at_endpoint, in_folder, language_model, reranker_in_folder};
use nexus_kernel::{Error, Result};
use nexus_knowledge::{Dependencies, LazyEmbedder, LazyReranker};
use nexus_platform::process::variable;

pub(super) fn add_to(means: &mut Dependencies, config: &SearchConfig) -> Result<()> {
    if let Some(given) = &config.language_model {
        means.model = Some(language_model(&endpoint(given)?)?);
    }
    if let Some(model) = config.reranker.clone() {
        let reranker = LazyReranker::new(move || Box::pin(load(model.clone(), reranker_in_folder)));
        means.reranker = Some(reranker.into());
    }
    let meanings = match config.embedder.clone() {
        None => return Ok(()),
        Some(EmbedderConfig::Endpoint(given)) => {
            LazyEmbedder::new(at_endpoint(&endpoint(&given)?)?)
        }
        Some(EmbedderConfig::Folder(model)) => {
            LazyEmbedder::new(move || Box::pin(load(model.clone(), in_folder)))
        }
    };
    means.meanings = Some(meanings.into());
    Ok(())
}

async fn load<T: Send + 'static>(model: PathBuf, open: fn(&Path) -> Result<T>) -> Result<T> {
    let opened = tokio::task::spawn_blocking(move || open(&folder_of(model)?)).await;
    opened.map_err(|why| Error::invalid("cannot load the model; download it again").because(why))?
}

/// Finds a model's folder. A value without a slash names an installed model, unless the working
/// directory contains a model of that name.
fn folder_of(model: PathBuf) -> Result<PathBuf> {
    if model.to_string_lossy().contains('/') || model.join("tokenizer.json").exists() {
        return Ok(model);
    }
    let missing = Error::not_found(
        "the model is not installed; run `nexus models install` as the node's user, or give the \
         path of the model's folder",
    )
    .with("model", model.display());
    match nexus_text::models_folder(variable) {
        Some(all) if all.join(&model).exists() => Ok(all.join(model)),
        Some(all) => Err(missing.with("folder", all.display())),
        None => Err(missing),
    }
}

fn endpoint(given: &EndpointConfig) -> Result<nexus_driver_models::EndpointConfig> {
    let mut config = nexus_driver_models::EndpointConfig::new(&given.url, &given.model);
    config.key = given.key.as_ref().map(KeySource::read).transpose()?;
    Ok(config)
}
