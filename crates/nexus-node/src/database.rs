//! Acquires exclusive use of a PostgreSQL database that holds the zones. One node serves them while
//! the others stand by.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};

use crate::config::Config;
use crate::drivers::{self, Database};

const ASK_EVERY: Duration = Duration::from_millis(500);

/// Acquires the database without waiting. Returns `None` if the zones are not stored in a database.
pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    if !drivers::is_database(&config.stores.metastore) {
        return Ok(None);
    }
    drivers::check(config)?;
    let taken = drivers::take_database(config).await?;
    taken.map(Some).ok_or_else(|| {
        Error::unavailable(
            "another node is serving the zones in this database; stop that node and any \
             standby nodes first",
        )
        .with("store", &config.stores.metastore)
    })
}

/// Waits until this node has acquired the database.
pub(crate) async fn wait_for(config: &Config) -> Result<Database> {
    let mut told = String::new();
    loop {
        let why = match drivers::take_database(config).await {
            Ok(Some(database)) => return Ok(database),
            Ok(None) => "another node serves the zones".to_owned(),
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
