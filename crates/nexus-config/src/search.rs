//! Parses the settings for search, and for the embedding, reranking and language models.

use std::path::PathBuf;

use nexus_kernel::{Error, Result};

use super::settings::{self as set, Setting};
use super::{KeySource, RawConfig, values};

/// The settings for search and its models.
#[derive(Clone, Debug)]
pub struct SearchConfig {
    /// The memory limit for search indexes. A value of 0 disables search.
    pub memory_bytes: u64,
    pub skipped: Vec<String>,
    pub at_start: bool,
    pub embedder: Option<EmbedderConfig>,
    pub reranker: Option<PathBuf>,
    pub language_model: Option<EndpointConfig>,
}

#[derive(Clone, Debug)]
pub enum EmbedderConfig {
    Folder(PathBuf),
    Endpoint(EndpointConfig),
}

#[derive(Clone, Debug)]
pub struct EndpointConfig {
    pub url: String,
    pub model: String,
    pub key: Option<KeySource>,
}

impl SearchConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        let embedder = match raw.text(&set::SEARCH_EMBEDDER).0.contains("://") {
            true => endpoint(
                raw,
                [&set::SEARCH_EMBEDDER, &set::SEARCH_MODEL, &set::SEARCH_KEY],
            )?
            .map(EmbedderConfig::Endpoint),
            false => raw
                .read(&set::SEARCH_EMBEDDER, values::maybe_path)?
                .map(EmbedderConfig::Folder),
        };
        Ok(Self {
            memory_bytes: raw.read(&set::SEARCH_MEMORY, values::bytes)?,
            skipped: raw.read(&set::SEARCH_SKIP, values::words)?,
            at_start: raw.read(&set::SEARCH_AT_START, values::boolean)?,
            embedder,
            reranker: raw.read(&set::SEARCH_RERANKER, |text| match text.contains("://") {
                true => Err("expected the name or folder of a local model, not a URL"),
                false => values::maybe_path(text),
            })?,
            language_model: endpoint(raw, [&set::MODEL_URL, &set::MODEL_NAME, &set::MODEL_KEY])?,
        })
    }

    /// Returns the sources of the models' API keys.
    pub fn keys(&self) -> impl Iterator<Item = &KeySource> {
        let of_embedder = self.embedder.iter().filter_map(|embedder| match embedder {
            EmbedderConfig::Endpoint(endpoint) => Some(endpoint),
            EmbedderConfig::Folder(_) => None,
        });
        of_embedder
            .chain(&self.language_model)
            .flat_map(|endpoint| &endpoint.key)
    }
}

fn endpoint(raw: &RawConfig, [url, model, key]: [&Setting; 3]) -> Result<Option<EndpointConfig>> {
    match (raw.text(url).0, raw.text(model).0) {
        ("", "") => Ok(None),
        ("", _) | (_, "") => Err(Error::invalid(format!(
            "a model endpoint needs both of the settings {} and {}",
            url.name, model.name
        ))),
        (url, model) => Ok(Some(EndpointConfig {
            url: url.to_owned(),
            model: model.to_owned(),
            key: raw.key_source(key)?,
        })),
    }
}
