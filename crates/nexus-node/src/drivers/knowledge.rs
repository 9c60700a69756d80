//! Builds the dependencies of search: its models and the program that parses documents.

use std::path::Path;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_knowledge::Dependencies;
use nexus_platform::process::find_program;
use nexus_service_api::Entropy;

use crate::config::Config;

const PARSER: &str = "nexus-node";

/// Builds the dependencies. This reads the models' API keys but does not contact the models.
pub(crate) fn means(config: &Config, entropy: Arc<dyn Entropy>) -> Result<Dependencies> {
    let search = &config.search;
    // `/proc/self/exe` refers to the running program even after an upgrade has replaced its file.
    let is_parser = std::env::current_exe().is_ok_and(|own| own.ends_with(PARSER));
    let own = Some(Path::new("/proc/self/exe")).filter(|own| is_parser && own.exists());
    let parser = own.map(Path::to_owned).or_else(|| find_program(PARSER));
    let mut means = Dependencies::new(
        parser.unwrap_or_else(|| PARSER.into()),
        search.memory_bytes,
        entropy,
    );
    means.skipped.clone_from(&search.skipped);
    super::models::add_to(&mut means, search)?;
    Ok(means)
}
