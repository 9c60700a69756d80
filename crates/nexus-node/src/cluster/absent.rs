//! What a build without clusters answers.

use nexus_kernel::{Error, Result};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::ClusterCommand;
use crate::config::Config;

fn absent() -> Error {
    Error::unsupported(
        "this build was made without clusters; rebuild it with --features driver-raft",
    )
}

pub(crate) async fn run(_: &Config, _: ClusterCommand) -> Result<String> {
    Err(absent())
}

pub(crate) async fn start(
    _: Config,
    _: TcpListener,
    _: CancellationToken,
) -> Result<(JoinHandle<()>, Option<String>)> {
    Err(absent())
}
