//! All zones in a database of PostgreSQL. The data folder has only what can be made anew, and the trail of refusals.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_driver_sql::ZoneDatabase;
use nexus_fs::Stores;
use nexus_kernel::{Error, Result};
use nexus_server::Gate;
use tokio::time::Instant;

use super::{Database, Drivers, Opening, Replicated};
use crate::config::Config;
use crate::zone_places;

#[derive(Clone)]
struct Taken {
    database: ZoneDatabase,
    /// That of the zones' folders.
    folder: PathBuf,
}

/// None while another node has it.
pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    let uri = &config.stores.metastore;
    let taken = ZoneDatabase::take(&uri.unmasked()).await;
    Ok(taken
        .map_err(|why| why.with("store", uri))?
        .map(|database| Database {
            lost: database.lost(),
            zones: Arc::new(Taken {
                database,
                folder: config.data.join(zone_places::FOLDER),
            }),
        }))
}

pub(crate) async fn probe(config: &Config) -> Result<Duration> {
    ZoneDatabase::probe(&config.stores.metastore.unmasked()).await
}

#[async_trait]
impl Replicated for Taken {
    async fn found(&self, id: &str) -> Result<()> {
        self.database.zone(id).await.map(drop)
    }

    async fn open(
        &self,
        id: &str,
        _: &str,
        from: &Opening<'_>,
    ) -> Result<(Drivers, Arc<dyn Gate>)> {
        if !id.is_empty() && !self.database.has_zone(id).await? {
            let message = "this zone is listed, and is not in the database; import its archive with --zone, or destroy it";
            return Err(Error::unavailable(message).with("id", id));
        }
        zone_places::make_folder(Some(from.folder.to_owned()).filter(|folder| !folder.exists()))
            .await?;
        let (metastore, objects) = self.database.zone(id).await?;
        Ok((
            from.beside(Stores { metastore, objects }).await?,
            Arc::new(self.clone()),
        ))
    }

    async fn erase(&self, id: &str) -> Result<()> {
        self.database.erase(id).await?;
        zone_places::remove_folder(self.folder.join(id)).await
    }
}

#[async_trait]
impl Gate for Taken {
    async fn pass(&self) -> Result<()> {
        self.pass_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        self.database.confirm_since(then).await
    }

    async fn pass_for_now(&self) -> Result<()> {
        Ok(())
    }
}
