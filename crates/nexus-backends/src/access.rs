//! Gets access to a PostgreSQL database that holds the zones. A node with `cluster.address` works
//! beside other such nodes. Any other needs the database to itself, and stands by until it has it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_config::Config;
use nexus_config::stores::is_database;
use nexus_host::{Backend, Cluster};
use nexus_kernel::{Error, Kind, Result};
use nexus_platform::data_folder::restoring::stores_of_copy;
use tokio_util::sync::CancellationToken;

use crate::database;

const ASK_EVERY: Duration = Duration::from_millis(500);

pub enum Access {
    /// The node serves all zones, from the database if it has one.
    Alone(Option<Database>),
    Joined(Joined),
}

/// A database that holds all zones, and of which this node has acquired exclusive use.
pub struct Database {
    pub backend: Arc<dyn Backend>,
    /// Cancelled when the node loses exclusive use of the database.
    pub lost: CancellationToken,
}

/// A cluster in which this node works beside others.
pub struct Joined {
    pub cluster: Arc<dyn Cluster>,
    pub backend: Arc<dyn Backend>,
    /// Whether this node has the root zone already, because no other was running.
    pub is_first: bool,
    pub leave: BoxFuture<'static, Result<()>>,
}

/// Acquires exclusive use of the database without waiting. Returns `None` if the zones are not stored
/// in a database.
pub async fn take(config: &Config) -> Result<Option<Database>> {
    if !is_database(&config.stores.metastore) {
        return Ok(None);
    }
    database::take(config)
        .await?
        .map(Some)
        .ok_or_else(|| in_use(config))
}

/// Refuses to restore a copy into a database that may be the original's. Even acquiring it would change it.
pub async fn check_free_for_copy(config: &Config) -> Result<()> {
    let (uri, is_resumed) = (
        &config.stores.metastore,
        stores_of_copy(&config.data)?.is_some(),
    );
    if is_resumed || !is_database(uri) || !database::is_used(config).await? {
        return Ok(());
    }
    Err(Error::conflict(
        "a copy needs an empty database, because one in use may be the original node's; set \
         `metastore` to a new database",
    )
    .with("store", uri))
}

/// Gets the access with which the node serves, without waiting.
pub async fn access(config: &Config) -> Result<Access> {
    attempt(config).await?.ok_or_else(|| in_use(config))
}

async fn attempt(config: &Config) -> Result<Option<Access>> {
    Ok(match &config.member.address {
        Some(address) => database::join(config, address).await?.map(Access::Joined),
        None if is_database(&config.stores.metastore) => database::take(config)
            .await?
            .map(|it| Access::Alone(Some(it))),
        None => Some(Access::Alone(None)),
    })
}

fn in_use(config: &Config) -> Error {
    Error::unavailable(
        "another node is serving the zones in this database; stop that node and any standby nodes first",
    )
    .with("store", &config.stores.metastore)
}

/// Waits until this node has access to the database.
pub async fn wait_for(config: &Config) -> Result<Access> {
    let mut told = String::new();
    loop {
        let why = match attempt(config).await {
            Ok(Some(access)) => return Ok(access),
            Ok(None) => "another node serves the zones; nodes work together only if all set `cluster.address`".to_owned(),
            Err(error) if error.kind() == Kind::Unavailable => error.to_string(),
            Err(error) => return Err(error),
        };
        if why != told {
            tracing::info!(why, "standing by");
            told = why;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}
