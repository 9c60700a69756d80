//! What search stands on: its models and its parser.

use std::path::Path;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_knowledge::Means;
use nexus_platform::process::find_program;
use nexus_service_api::Entropy;

use crate::config::Config;

const PARSER: &str = "nexus-node";

/// Reads the keys of the models, and asks none of them yet.
pub(crate) fn means(config: &Config, entropy: Arc<dyn Entropy>) -> Result<Means> {
    let search = &config.search;
    // This very program, even after an upgrade has replaced its file.
    let is_parser = std::env::current_exe().is_ok_and(|own| own.ends_with(PARSER));
    let own = Some(Path::new("/proc/self/exe")).filter(|own| is_parser && own.exists());
    let parser = own.map(Path::to_owned).or_else(|| find_program(PARSER));
    let mut means = Means::new(
        parser.unwrap_or_else(|| PARSER.into()),
        search.memory_bytes,
        entropy,
    );
    means.skipped.clone_from(&search.skipped);
    super::models::add_to(&mut means, search)?;
    Ok(means)
}
