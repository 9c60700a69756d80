//! Imports a zone's archive, either from a stream or from a file into the data folder of a stopped
//! node.

use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use nexus_api::{ROOT_ZONE, RestoreReport};
use nexus_archive::Reader;
use nexus_backup::{input, of_stream};
use nexus_fs::{Imported, Stores, Zone};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Clock, SystemClock};
use nexus_services::zones::{ListedZone, SERVICE, ZoneList};
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::mpsc::UnboundedSender;

use crate::storage::{OfflineRoot, Storage};

/// How much of the archive is read at once.
const BUFFER_BYTES: usize = 1 << 20;

/// Imports the archive of `zone` into new stores.
pub(crate) async fn import_stream(
    stores: &Stores,
    zone: &str,
    archive: ByteStream,
) -> Result<RestoreReport> {
    let mut archive = archive.fuse().boxed();
    let beginning = beginning(&mut archive).await?;
    check_zone(&beginning, zone).await?;
    let whole = tokio::io::AsyncReadExt::chain(&beginning[..], input(archive));
    let imported = Zone::import_skipping_ahead(stores, whole, SystemClock.now(), |_, _| {});
    let imported = of_stream(Box::pin(imported).await)?;
    let missing = imported.missing_blobs;
    let problem = (missing > 0).then(|| nexus_backup::Lost::problem_of(missing));
    Ok(RestoreReport {
        zone: zone.to_owned(),
        revision: imported.header.revision(),
        secrets: imported.header.secrets,
        site: imported.header.site,
        problems: problem.into_iter().collect(),
    })
}

async fn check_zone(beginning: &[u8], name: &str) -> Result<()> {
    match &Reader::begin(beginning).await?.header().zone {
        own if own == name => Ok(()),
        own => Err(Error::invalid(
            "the archive belongs to a different zone; specify that zone's name",
        )
        .with("zone", own.escape_debug())),
    }
}

/// Reads enough of an archive to include its header.
async fn beginning(archive: &mut ByteStream) -> Result<Vec<u8>> {
    const ENOUGH: usize = 4 << 10;
    let mut bytes = Vec::new();
    while bytes.len() < ENOUGH {
        match archive.try_next().await? {
            Some(piece) => bytes.extend_from_slice(&piece),
            None => break,
        }
    }
    Ok(bytes)
}

/// An archive file that is open for import into the data folder of a stopped node.
pub struct ArchiveFile {
    file: BufReader<File>,
    zone: String,
}

#[compile_once]
impl ArchiveFile {
    /// Opens an archive that will be imported as `zone`.
    pub async fn open(path: &Path, zone: &str) -> Result<Self> {
        let file = File::open(path).await.map_err(|error| {
            Error::not_found("the archive cannot be opened; check its path")
                .with("file", path.display())
                .with("cause", &error)
                .because(error)
        })?;
        let (mut file, zone) = (
            BufReader::with_capacity(BUFFER_BYTES, file),
            zone.to_owned(),
        );
        if zone != ROOT_ZONE {
            // Check before the zone's stores are created, because a node would treat them as an
            // empty zone.
            let beginning = file.fill_buf().await.map_err(|error| {
                Error::invalid("the archive cannot be read; specify a regular file")
                    .with("cause", error)
            })?;
            check_zone(beginning, &zone).await?;
        }
        Ok(Self { file, zone })
    }

    /// Imports the archive, and sends the number of bytes processed to `done`. An unfinished import
    /// is resumed, or discarded first if `anew` is set.
    pub async fn import(
        self,
        storage: &Storage,
        anew: bool,
        done: UnboundedSender<u64>,
    ) -> Result<Imported> {
        let open = match self.zone.as_str() {
            ROOT_ZONE => storage.open(None).await?,
            name => {
                storage
                    .backend
                    .stage(&*list_entry_of(storage, name).await?)
                    .await?
            }
        };
        let stores = &open.stores;
        let imported = async {
            if anew && stores.metastore.restoring().await?.is_some() {
                Zone::abandon_import(stores).await?;
            }
            Zone::import_skipping_ahead(stores, self.file, SystemClock.now(), |_, progress| {
                // The import continues even if the receiver was dropped.
                let _ = done.send(progress.bytes);
            })
            .await
        };
        let imported = imported.await;
        open.close_after(imported).await
    }
}

/// Marks a zone as restored in the root zone's list. If the zone has no local stores yet, its entry
/// is changed to this node's bucket, or to none, because the listed bucket may still belong to
/// another node.
async fn list_entry_of(storage: &Storage, name: &str) -> Result<Arc<ListedZone>> {
    let root = storage.open(None).await?;
    let rows = nexus_fs::stored_service_rows(&*root.stores.metastore, SERVICE).await;
    let rows = root.close_after(rows).await?;
    let listed = rows
        .iter()
        .map(ListedZone::read)
        .collect::<Result<Vec<_>>>()?;
    let listed = listed
        .into_iter()
        .find(|zone| zone.name == name && !zone.destroyed);
    let listed = listed.ok_or_else(|| {
        Error::not_found(
            "the root zone does not list this zone; first import a root zone archive that \
             was exported with --secrets, or start the node and use `nexus zones restore`",
        )
        .with("zone", name.escape_debug())
    })?;
    let (bucket, folder) = (storage.bucket_url(), storage.folder_of(Some(&listed)));
    let keeps_bucket = listed.bucket == bucket || folder.is_some_and(|folder| folder.exists());
    if keeps_bucket && listed.is_shared() {
        return Ok(Arc::new(listed));
    }
    let bucket = if keeps_bucket { listed.bucket } else { bucket };
    let root = OfflineRoot::open(storage).await?;
    let relisted = async {
        let list = ZoneList::open(root.parts()).await?;
        list.find(name)
            .map_or(Ok(()), |zone| zone.check_not_shared())?;
        list.relist(name, |zone| {
            (zone.bucket, zone.restored) = (bucket, Some(SystemClock.now().0));
        })
        .await
    };
    let relisted = relisted.await;
    root.close_after(relisted).await
}
