//! Bringing the archive of a zone into the data of a node that does not run.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_fs::{Imported, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, SystemClock};
use nexus_services::zones::{ListedZone, SERVICE};
use tokio::fs::File;
use tokio::io::BufReader;

use crate::config::Config;
use crate::data_folder::DataFolder;
use crate::drivers::{self, Drivers, Opening};
use crate::node::Node;
use crate::{database, zones};

/// How much of the archive is read at once.
const BUFFER_BYTES: usize = 1 << 20;

/// What is to be imported.
#[derive(Clone, Debug)]
pub struct ImportConfig {
    /// The archive.
    pub archive: PathBuf,
    /// Throw away what an import has left behind that was not ended.
    pub anew: bool,
}

impl Node {
    /// Brings the archive of a zone into a data folder that no node has used yet, or goes on with
    /// that where it stopped. `watch` is told how many bytes of the archive are done.
    ///
    /// # Errors
    ///
    /// As [`Zone::import`]; `Unavailable` while a node runs on the data, `InvalidArgument` for
    /// stores that forget what they hold.
    pub async fn import_zone(
        config: &Config,
        import: &ImportConfig,
        watch: impl FnMut(u64),
    ) -> Result<Imported> {
        Self::import_zone_as(config, import, ROOT_ZONE, watch).await
    }

    /// The same as the zone of this name, which the root zone lists and has nothing of, as after an import of its own.
    ///
    /// # Errors
    ///
    /// As [`import_zone`](Self::import_zone); `NotFound` for a zone that is not listed.
    pub async fn import_zone_as(
        config: &Config,
        import: &ImportConfig,
        zone: &str,
        mut watch: impl FnMut(u64),
    ) -> Result<Imported> {
        drivers::check(config)?;
        if !drivers::needs_data_folder(config) {
            return Err(Error::invalid(
                "these stores forget what they hold when the import ends; name others",
            ));
        }
        let archive = open(&import.archive).await?;
        let folder = DataFolder::open(&config.data)?;
        let drivers = Box::pin(stores_of(config, folder.path(), zone)).await?;
        let stores = &drivers.stores;
        let imported = async {
            if import.anew && stores.metastore.restoring().await?.is_some() {
                Zone::abandon_import(stores).await?;
            }
            Zone::import(stores, archive, |_, progress| watch(progress.bytes)).await
        };
        let imported = imported.await;
        let closed = drivers.close().await;
        imported.and_then(|imported| closed.map(|()| imported))
    }
}

async fn stores_of(config: &Config, folder: &Path, name: &str) -> Result<Drivers> {
    let (database, clock) = (
        database::take(config).await?,
        &(Arc::new(SystemClock) as Arc<dyn Clock>),
    );
    let among = database.as_ref().map(|database| &*database.zones);
    let (root, _) = database::open_stores(
        among,
        "",
        ROOT_ZONE,
        &Opening {
            config,
            folder,
            clock,
        },
    )
    .await?;
    if name == ROOT_ZONE {
        return Ok(root);
    }
    let listed = nexus_fs::stored_service_rows(&*root.stores.metastore, SERVICE).await;
    root.close().await?;
    let listed = listed?
        .iter()
        .map(ListedZone::read)
        .collect::<Result<Vec<_>>>()?;
    let zone = listed.iter().find(|zone| zone.name == name && !zone.destroyed).ok_or_else(|| {
        Error::not_found("the root zone lists no such zone; import its archive first, one that was exported with --secrets").with("zone", name.escape_debug())
    })?;
    if zone.bucket.is_some() {
        let message = "this zone is listed with a bucket, which another node may still use; import it as the root zone of a node of its own";
        return Err(Error::unsupported(message).with("zone", name));
    }
    let (config, folder) = (
        &zones::config_of(config, &zone.id, None)?,
        &folder.join(zones::FOLDER).join(&zone.id),
    );
    zones::make_folder(Some(folder.clone())).await?;
    Ok(database::open_stores(
        among,
        &zone.id,
        name,
        &Opening {
            config,
            folder,
            clock,
        },
    )
    .await?
    .0)
}

async fn open(path: &Path) -> Result<BufReader<File>> {
    let file = File::open(path).await.map_err(|error| {
        Error::not_found("the archive cannot be read; check its name")
            .with("file", path.display())
            .with("cause", &error)
            .because(error)
    })?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, file))
}
