//! Replaces the cluster commands in a build without the feature `driver-raft`. Every function
//! returns an error.

use nexus_kernel::{Error, Result};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::ClusterCommand;
use crate::config::Config;

fn absent() -> Error {
    Error::unsupported("this build has no cluster support; rebuild it with --features driver-raft")
}

pub(crate) async fn run(_: &Config, _: ClusterCommand) -> Result<String> {
    Err(absent())
}

pub(crate) async fn start(
    _: Config,
    _: TcpListener,
    _: std::net::SocketAddr,
    _: CancellationToken,
) -> Result<super::Started> {
    Err(absent())
}
