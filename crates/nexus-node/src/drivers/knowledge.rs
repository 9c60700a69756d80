//! What search stands on: its store, its models and its parser.

use std::path::Path;
use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_knowledge::{Meanings, Means};
use nexus_service_api::{Entropy, LanguageModel};
use nexus_store_api::DerivedStore;

use crate::config::{Config, EmbedderConfig, EndpointConfig};

const PARSER: &str = "nexus-node";

/// None if there is to be no search. Reads the keys of the models, and asks none of them yet.
pub(crate) fn means(config: &Config, entropy: Arc<dyn Entropy>) -> Result<Option<Means>> {
    let search = &config.search;
    // This very program, even after an upgrade has replaced its file.
    let is_parser = std::env::current_exe().is_ok_and(|own| own.ends_with(PARSER));
    let own = Some(Path::new("/proc/self/exe")).filter(|own| is_parser && own.exists());
    let parser = own
        .map(Path::to_owned)
        .or_else(|| crate::programs::find(PARSER));
    let mut means = Means::new(
        parser.unwrap_or_else(|| PARSER.into()),
        search.memory_bytes,
        entropy,
    );
    means.skipped.clone_from(&search.skipped);
    means.model = search
        .language_model
        .as_ref()
        .map(language_model)
        .transpose()?;
    means.meanings = match &search.embedder {
        Some(EmbedderConfig::Folder(folder)) => Some(in_folder(folder)?.into()),
        Some(EmbedderConfig::Endpoint(endpoint)) => Some(at_endpoint(endpoint)?.into()),
        None => None,
    };
    Ok((search.memory_bytes > 0).then_some(means))
}

/// Nothing of a zone in memory reaches the disk.
pub(crate) fn derived_store(config: &Config, folder: &Path) -> Option<Arc<dyn DerivedStore>> {
    #[cfg(feature = "driver-sqlite")]
    if config.stores.metastore.scheme() != "memory" {
        let mut file = nexus_driver_sql::SqliteConfig::new(folder.join("search.sqlite"));
        file.reserve_bytes = config.disk_reserve_bytes;
        return Some(Arc::new(nexus_driver_sql::SqliteDerivedStore::new(file)));
    }
    let _ = (config, folder);
    None
}

#[cfg(feature = "driver-models")]
fn in_folder(folder: &Path) -> Result<Meanings> {
    let folder = folder.to_owned();
    Ok(Meanings::new(move || {
        let folder = folder.clone();
        let opened = tokio::task::spawn_blocking(move || nexus_driver_models::in_folder(&folder));
        Box::pin(async {
            opened.await.map_err(|why| {
                Error::invalid("the model cannot be loaded; fetch it again").because(why)
            })?
        })
    }))
}

#[cfg(not(feature = "driver-models"))]
fn in_folder(_: &Path) -> Result<Meanings> {
    Err(Error::unsupported(
        "this build runs no models; rebuild it with --features driver-models",
    ))
}

#[cfg(feature = "driver-endpoint")]
fn endpoint(given: &EndpointConfig) -> Result<nexus_driver_models::Endpoint> {
    nexus_driver_models::Endpoint::new(
        &given.url,
        &given.model,
        given.key.as_ref().map(crate::KeySource::read).transpose()?,
    )
}

#[cfg(feature = "driver-endpoint")]
fn at_endpoint(given: &EndpointConfig) -> Result<Meanings> {
    let endpoint = endpoint(given)?;
    Ok(Meanings::new(move || {
        Box::pin(endpoint.clone().into_embedder())
    }))
}

#[cfg(feature = "driver-endpoint")]
fn language_model(given: &EndpointConfig) -> Result<Arc<dyn LanguageModel>> {
    Ok(Arc::new(endpoint(given)?))
}

#[cfg(not(feature = "driver-endpoint"))]
fn at_endpoint(given: &EndpointConfig) -> Result<Meanings> {
    Err(no_endpoints(given))
}

#[cfg(not(feature = "driver-endpoint"))]
fn language_model(given: &EndpointConfig) -> Result<Arc<dyn LanguageModel>> {
    Err(no_endpoints(given))
}

#[cfg(not(feature = "driver-endpoint"))]
fn no_endpoints(given: &EndpointConfig) -> Error {
    let _ = &given.url;
    Error::unsupported(
        "this build asks no models at addresses; rebuild it with --features driver-endpoint",
    )
    .with("model", &given.model)
}
