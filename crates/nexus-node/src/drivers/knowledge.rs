//! Builds the dependencies of search: its models and the program that parses documents.

use std::sync::Arc;

use nexus_config::Config;
use nexus_kernel::Result;
use nexus_knowledge::Dependencies;
use nexus_service_api::Entropy;

/// Builds the dependencies. This reads the models' API keys but does not contact the models.
pub(crate) fn means(config: &Config, entropy: Arc<dyn Entropy>) -> Result<Dependencies> {
    let search = &config.search;
    let mut means = Dependencies::new(crate::parser::program(), search.memory_bytes, entropy);
    means.skipped.clone_from(&search.skipped);
    super::models::add_to(&mut means, search)?;
    Ok(means)
}
