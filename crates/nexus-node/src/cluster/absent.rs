//! Replaces the cluster commands in a build without the feature `driver-raft`.

use nexus_backends::access::Joined;
use nexus_config::Config;
use nexus_kernel::{Error, Result};
use nexus_server::Services;
use tokio_util::sync::CancellationToken;

const ABSENT: &str = "this build has no cluster support; rebuild it with --features driver-raft";

pub(crate) async fn run(_: &Config, _: super::ClusterCommand) -> Result<String> {
    Err(Error::unsupported(ABSENT))
}

pub(super) async fn join(_: &Config, _: &Services, _: CancellationToken) -> Result<Joined> {
    Err(Error::unsupported(ABSENT))
}

pub(super) fn check(_: &Config) -> Result<()> {
    Err(Error::unsupported(ABSENT))
}
