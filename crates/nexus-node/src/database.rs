//! Nodes that take turns at serving the zones in a database.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_server::Gate;

use crate::config::Config;
use crate::drivers::{self, Database, Drivers, Opening, Replicated};

const ASK_EVERY: Duration = Duration::from_millis(500);

/// None where the zones are in no database.
pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    if !drivers::is_database(&config.stores.metastore) {
        return Ok(None);
    }
    drivers::check(config)?;
    let taken = drivers::take_database(config).await?;
    taken.map(Some).ok_or_else(|| {
        Error::unavailable(
            "another node serves the zones in this database; stop it, and those that stand by",
        )
        .with("store", &config.stores.metastore)
    })
}

/// A data folder stays with the kind of stores that it began with. With the other, its node would start empty.
pub(crate) fn check_folder(config: &Config, folder: &Path) -> Result<()> {
    let (mark, is_database) = (
        folder.join("zones-are-in-a-database"),
        drivers::is_database(&config.stores.metastore),
    );
    let refusal = match is_database {
        true if folder.join("metastore.redb").exists() => Error::invalid(
            "this data folder has zones of its own; name a new one with --data, and move them by archives",
        ),
        true => match std::fs::write(mark, "") {
            Ok(()) => return Ok(()),
            Err(error) => {
                Error::unavailable("the data folder cannot be written to; check its disk")
                    .with("cause", error)
            }
        },
        false if mark.exists() => Error::invalid(
            "this data folder's node has its zones in PostgreSQL; set `metastore` as before, or name a new folder with --data",
        ),
        false => return Ok(()),
    };
    Err(refusal.with("folder", folder.display()))
}

/// Until this node has it.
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

/// Of a zone: among those that several nodes keep, or this node's own.
pub(crate) async fn open_stores(
    among: Option<&dyn Replicated>,
    id: &str,
    name: &str,
    from: &Opening<'_>,
) -> Result<(Drivers, Option<Arc<dyn Gate>>)> {
    match among {
        Some(zones) => zones
            .open(id, name, from)
            .await
            .map(|(drivers, gate)| (drivers, Some(gate))),
        None => Ok((
            drivers::open(from.config, from.folder, from.clock).await?,
            None,
        )),
    }
}
