//! Starts a cluster member whose zones are in a database.

use std::net::SocketAddr;

use nexus_host::{Environment, OpenNode};
use nexus_kernel::Result;
use nexus_platform::data_folder::{DataFolder, check_kind, restoring};
use nexus_service_api::CreatedKey;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::Started;
use super::member::{add_node_services, spawn};
use crate::config::Config;
use crate::drivers::Joined;
use crate::environment::environment;

pub(crate) async fn start(
    joined: Joined,
    config: Config,
    listener: TcpListener,
    address: SocketAddr,
    stop: CancellationToken,
) -> Result<Started> {
    let (mut environment, folder) = (environment(&config)?, DataFolder::open(&config.data)?);
    check_kind(&config.data, true)?;
    restoring::check_finished(&config.data)?;
    add_node_services(&mut environment, &config, address).await?;
    environment.storage.shared = Some(joined.cluster.clone());
    let admin_key = match joined.is_first {
        true => first_key(environment.clone()).await?,
        false => None,
    };
    let close = async move {
        joined.leave.await;
        drop(folder);
        Ok(())
    };
    Ok(Started {
        admin_key,
        ..spawn(
            &config,
            environment,
            joined.cluster,
            listener,
            stop,
            Box::pin(close),
        )
    })
}

/// Creates the first admin key, if the root zone has none.
async fn first_key(environment: Environment) -> Result<Option<CreatedKey>> {
    let node = OpenNode::open(environment, None).await?;
    let key = node.keys().bootstrap().await;
    if let Err(error) = node.close().await {
        // The key is already durable, and its secret is shown only once.
        tracing::warn!(?error, "cannot close the root zone cleanly");
    }
    key
}
