//! Replaces the `database` module in a build without PostgreSQL.

use nexus_config::Config;
use nexus_kernel::Result;

use crate::access::{Database, Joined};

fn absent<T>(config: &Config) -> Result<T> {
    let uri = &config.stores.metastore;
    Err(config.drivers.0.metastores.missing(uri))
}

pub(crate) async fn join(config: &Config, _: &str) -> Result<Option<Joined>> {
    absent(config)
}

pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    absent(config)
}

pub(crate) async fn is_used(config: &Config) -> Result<bool> {
    absent(config)
}

pub async fn probe(config: &Config) -> Result<std::time::Duration> {
    absent(config)
}
