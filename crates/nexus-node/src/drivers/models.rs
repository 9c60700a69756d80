//! Sets up the embedding model and the language model, from a local folder or an API endpoint.

use nexus_driver_models::{at_endpoint, in_folder, language_model};
use nexus_kernel::{Error, Result};
use nexus_knowledge::{Dependencies, LazyEmbedder};

use crate::config::{EmbedderConfig, EndpointConfig, KeySource, SearchConfig};

pub(super) fn add_to(means: &mut Dependencies, config: &SearchConfig) -> Result<()> {
    if let Some(given) = &config.language_model {
        means.model = Some(language_model(&endpoint(given)?)?);
    }
    let meanings = match config.embedder.clone() {
        None => return Ok(()),
        Some(EmbedderConfig::Endpoint(given)) => {
            LazyEmbedder::new(at_endpoint(&endpoint(&given)?)?)
        }
        Some(EmbedderConfig::Folder(folder)) => LazyEmbedder::new(move || {
            let folder = folder.clone();
            let opened = tokio::task::spawn_blocking(move || in_folder(&folder));
            Box::pin(async {
                opened.await.map_err(|why| {
                    Error::invalid("cannot load the model; download it again").because(why)
                })?
            })
        }),
    };
    means.meanings = Some(meanings.into());
    Ok(())
}

fn endpoint(given: &EndpointConfig) -> Result<nexus_driver_models::EndpointConfig> {
    let mut config = nexus_driver_models::EndpointConfig::new(&given.url, &given.model);
    config.key = given.key.as_ref().map(KeySource::read).transpose()?;
    Ok(config)
}
