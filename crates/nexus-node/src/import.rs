//! Bringing the archive of a zone into the data of a node that does not run.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_archive::Reader;
use nexus_fs::{Imported, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, SystemClock};
use nexus_services::zones::{ListedZone, SERVICE, ZoneList};
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::backups::check_zone;
use crate::config::Config;
use crate::node::Node;
use crate::offline::Offline;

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
        Offline::check(config)?;
        let mut archive = open(&import.archive).await?;
        if zone != ROOT_ZONE {
            // Before a place is made, which a node would take for an empty zone.
            let beginning = archive.fill_buf().await.map_err(|error| {
                Error::invalid("the archive cannot be read; name a file").with("cause", error)
            })?;
            check_zone(Reader::begin(beginning).await?.header(), zone)?;
        }
        let offline = Offline::open(config.clone()).await?;
        let drivers = match zone {
            ROOT_ZONE => offline.root().await?,
            _ => {
                let listed = Box::pin(place_of(&offline, zone)).await?;
                offline.zone(&listed).await?
            }
        };
        let stores = &drivers.stores;
        let imported = async {
            if import.anew && stores.metastore.restoring().await?.is_some() {
                Zone::abandon_import(stores).await?;
            }
            Zone::import_skipping_ahead(stores, archive, SystemClock.now(), |_, progress| {
                watch(progress.bytes);
            })
            .await
        };
        let imported = imported.await;
        let closed = drivers.close().await;
        imported.and_then(|imported| closed.map(|()| imported))
    }
}

/// The entry of a zone in the root zone's list. A zone that has no stores here yet gets this node's bucket, or none,
/// since the listed one may still be another node's.
async fn place_of(offline: &Offline, name: &str) -> Result<Arc<ListedZone>> {
    let root = offline.root().await?;
    let rows = nexus_fs::stored_service_rows(&*root.stores.metastore, SERVICE).await;
    root.close().await?;
    let listed = rows?
        .iter()
        .map(ListedZone::read)
        .collect::<Result<Vec<_>>>()?;
    let listed = listed
        .into_iter()
        .find(|zone| zone.name == name && !zone.destroyed);
    let listed = listed.ok_or_else(|| {
        Error::not_found(
            "the root zone lists no such zone; import its archive first, one that was exported with --secrets, or start the node and use `nexus zone restore`",
        )
        .with("zone", name.escape_debug())
    })?;
    let bucket = offline.bucket();
    if listed.bucket == bucket || offline.has_folder_of(&listed) {
        return Ok(Arc::new(listed));
    }
    let relist = async |list: &ZoneList| list.relist(name, |zone| zone.bucket = bucket).await;
    offline.change_list(relist).await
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
