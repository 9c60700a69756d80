//! Stands in for `salvage.rs` in a build without the drivers of a data folder.

use std::path::Path;

use nexus_kernel::{Error, Result};
use nexus_repair::DamagedZone;
use nexus_services::zones::ListedZone;

use crate::config::Config;

pub(crate) fn open(
    _: &Config,
    _: Option<&ListedZone>,
    _: &Path,
    _: &Path,
) -> Result<Box<dyn DamagedZone>> {
    Err(Error::unsupported(
        "this build cannot repair a data folder; rebuild it with --features driver-redb,driver-local",
    ))
}
