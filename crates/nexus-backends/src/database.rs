//! Stores all zones in one PostgreSQL database. The data folder then contains only data that can be
//! rebuilt, the audit log of denied requests, the database's last known position, and the replicas of
//! zones that span sites.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use nexus_app::ConsistencyCheck;
use nexus_config::{Config, StoreUri};
use nexus_driver_sql::{RecordDatabase, ZoneDatabase};
use nexus_host::{Backend, OpenStores, SharedRecords};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_platform::data_folder::DataFolder;
use nexus_platform::folders::{make_folder, remove_folder, zone_folder};
use nexus_services::zones::ListedZone;
use nexus_store_api::RecordStore;
use tokio::time::Instant;

use crate::access::Database;
use crate::bucket::with_recoverable_bucket;

mod admin;
mod folders;
mod member;

pub(crate) use member::join;

/// The file in the data folder with which the node detects a database that has lost commits.
const POSITION_FILE: &str = "database-position";

#[derive(Clone)]
struct AcquiredDatabase {
    database: ZoneDatabase,
    data: PathBuf,
}

fn position_file(config: &Config) -> Result<PathBuf> {
    let position = config.data.join(POSITION_FILE);
    // A folder can become a data folder only while it is empty. One that is locked already is one.
    if !position.exists()
        && let Err(error) = DataFolder::open(&config.data)
        && error.kind() != Kind::Unavailable
    {
        return Err(error);
    }
    Ok(position)
}

fn not_in_database(id: &str) -> Error {
    let message = "the zone is listed but its data is not in the database; import its archive with \
         --zone, or destroy the zone";
    Error::unavailable(message).with("id", id)
}

/// Acquires exclusive use of the database. Returns `None` if another node has it.
pub(crate) async fn take(config: &Config) -> Result<Option<Database>> {
    let uri = &config.stores.metastore;
    let position = position_file(config)?;
    let taken = ZoneDatabase::take_checked(&uri.unmasked(), &position).await;
    let (taken, data) = (
        taken.map_err(|why| why.with("store", uri))?,
        config.data.clone(),
    );
    let Some(database) = taken else {
        return Ok(None);
    };
    let asked = database.clone();
    let has_zone = move |id: String| {
        let database = asked.clone();
        async move { database.has_zone(&id).await }.boxed()
    };
    Ok(Some(Database {
        lost: database.lost(),
        backend: with_recoverable_bucket(
            config,
            Arc::new(AcquiredDatabase { database, data }),
            Box::new(has_zone),
        ),
    }))
}

pub(crate) async fn is_used(config: &Config) -> Result<bool> {
    ZoneDatabase::is_used(&config.stores.metastore.unmasked()).await
}

pub async fn probe(config: &Config) -> Result<Duration> {
    ZoneDatabase::probe(&config.stores.metastore.unmasked()).await
}

#[async_trait]
impl Backend for AcquiredDatabase {
    async fn create(&self, zone: &ListedZone) -> Result<()> {
        self.database.zone(&zone.id).await.map(drop)
    }

    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let id = zone.map_or("", |zone| &zone.id);
        if !id.is_empty() && !self.database.has_zone(id).await? {
            return Err(not_in_database(id));
        }
        let folder = zone_folder(&self.data, id);
        if !id.is_empty() && !folder.exists() {
            make_folder(&folder).await?;
        }
        let (metastore, objects) = self.database.zone(id).await?;
        let barrier = Arc::new(self.clone());
        Ok(OpenStores::new(metastore, objects, Some(barrier)))
    }

    async fn erase(&self, zone: &ListedZone, _: bool) -> Result<()> {
        self.database.erase(&zone.id).await?;
        remove_folder(&zone_folder(&self.data, &zone.id)).await
    }
}

#[async_trait]
impl ConsistencyCheck for AcquiredDatabase {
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

struct Records(RecordDatabase);

/// Returns the database at `uri` as the record store of all zones.
pub fn records(uri: &StoreUri) -> Result<Arc<dyn SharedRecords>> {
    let database = RecordDatabase::new(&uri.unmasked()).map_err(|why| why.with("store", uri))?;
    Ok(Arc::new(Records(database)))
}

#[nexus_macros::forward(self.0)]
#[async_trait]
impl SharedRecords for Records {
    fn identify(&self, root: Timestamp);
    fn zone(&self, id: &str) -> Arc<dyn RecordStore>;
    async fn erase(&self, id: &str) -> Result<()>;
}
