//! Replaces the `database` module in a build without the feature `driver-postgres`.

use std::time::Duration;

use nexus_kernel::Result;

use super::{Database, Joined};
use crate::config::Config;

fn absent<T>(config: &Config) -> Result<T> {
    Err(config
        .drivers
        .0
        .metastores
        .missing(&config.stores.metastore))
}

pub(crate) async fn join(config: &Config, _: &str) -> Result<Option<Joined>> {
    absent(config)
}

pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    absent(config)
}

pub(crate) async fn probe(config: &Config) -> Result<Duration> {
    absent(config)
}
