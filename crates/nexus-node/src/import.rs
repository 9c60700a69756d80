//! Bringing the archive of a zone into the data of a node that does not run.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_archive::Reader;
use nexus_fs::{Imported, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, SystemClock};
use nexus_services::zones::{ListedZone, SERVICE};
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt, BufReader};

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
        let mut archive = open(&import.archive).await?;
        if zone != ROOT_ZONE {
            check_zone(&mut archive, zone).await?;
        }
        let folder = DataFolder::open(&config.data)?;
        database::check_folder(config, folder.path())?;
        let (database, clock) = (
            database::take(config).await?,
            Arc::new(SystemClock) as Arc<dyn Clock>,
        );
        let among = database.as_ref().map(|database| &*database.zones);
        let from = Opening {
            config,
            folder: folder.path(),
            clock: &clock,
        };
        let (mut drivers, _) = database::open_stores(among, "", ROOT_ZONE, &from).await?;
        if zone != ROOT_ZONE {
            let id = listed_id(drivers, zone).await?;
            let (config, folder) = (
                &zones::config_of(config, &id, None)?,
                from.folder.join(zones::FOLDER).join(&id),
            );
            zones::make_folder(Some(folder.clone())).await?;
            if let Some(among) = among {
                among.found(&id).await?;
            }
            drivers = database::open_stores(
                among,
                &id,
                zone,
                &Opening {
                    config,
                    folder: &folder,
                    ..from
                },
            )
            .await?
            .0;
        }
        let stores = &drivers.stores;
        let imported = async {
            if import.anew && stores.metastore.restoring().await?.is_some() {
                Zone::abandon_import(stores).await?;
            }
            Zone::import_skipping_ahead(stores, archive, clock.now(), |_, progress| {
                watch(progress.bytes);
            })
            .await
        };
        let imported = imported.await;
        let closed = drivers.close().await;
        imported.and_then(|imported| closed.map(|()| imported))
    }
}

/// By its header, which stays to be read. Before a place is made, which a node would take for an empty zone.
async fn check_zone(archive: &mut BufReader<File>, name: &str) -> Result<()> {
    let beginning = archive.fill_buf().await.map_err(|error| {
        Error::invalid("the archive cannot be read; name a file").with("cause", error)
    })?;
    match &Reader::begin(beginning).await?.header().zone {
        own if own == name => Ok(()),
        own => Err(
            Error::invalid("this is the archive of another zone; name that one")
                .with("zone", own.escape_debug()),
        ),
    }
}

/// Closes the root zone's stores.
async fn listed_id(root: Drivers, name: &str) -> Result<String> {
    let rows = nexus_fs::stored_service_rows(&*root.stores.metastore, SERVICE).await;
    root.close().await?;
    let listed = rows?
        .iter()
        .map(ListedZone::read)
        .collect::<Result<Vec<_>>>()?;
    let error = match listed
        .into_iter()
        .find(|zone| zone.name == name && !zone.destroyed)
    {
        Some(ListedZone {
            id, bucket: None, ..
        }) => return Ok(id),
        Some(_) => Error::unsupported(
            "this zone is listed with a bucket, which another node may still use; import it as the root zone of a node of its own",
        ),
        None => Error::not_found(
            "the root zone lists no such zone; import its archive first, one that was exported with --secrets",
        ),
    };
    Err(error.with("zone", name.escape_debug()))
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
