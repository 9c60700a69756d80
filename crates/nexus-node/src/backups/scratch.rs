//! Reading backups: in a temporary folder, without a change to any node's stores.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt};
use nexus_api::RestoreReport;
use nexus_archive::{Header, Reader};
use nexus_backup::{Contents, Manifest, ZoneBackup, input, of_stream};
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{ByteStream, Error, Kind, ObjectStore, Result};
use nexus_service_api::{Clock, Context, SystemClock};
use nexus_services::authorizer::KeyAuthorizer;
use tempfile::TempDir;

use super::Destination;
use crate::config::{Config, StoreUri};
use crate::drivers::{self, Drivers};
use crate::zone_places;

const PROBLEMS_MAX: usize = 100;
/// Each content is read once, so a larger cache of the bucket would not help.
const CACHE_BYTES_MAX: u64 = 64 << 20;

/// Removed when it is dropped.
pub(crate) struct Scratch {
    folder: TempDir,
    config: Config,
}

/// Temporary stores, or none where none are needed.
#[derive(Default)]
pub(crate) struct Temporary(Option<(Drivers, PathBuf)>);

impl Scratch {
    /// Below `parent`, or in the system's temporary folder.
    pub(crate) async fn new(node: &Config, parent: Option<&Path>) -> Result<Self> {
        zone_places::make_folder(parent.map(Path::to_owned)).await?;
        let folder = match parent {
            Some(parent) => TempDir::new_in(parent),
            None => TempDir::with_prefix("nexus-restore-"),
        };
        let folder = folder.map_err(|error| {
            Error::unavailable("no scratch folder could be made; check the disk, or set TMPDIR")
                .with("cause", error)
        })?;
        let mut config = zone_places::config_of(node, "", None)?;
        config.data = folder.path().to_owned();
        (config.stores.metastore, config.stores.objects) = (uri("redb:")?, uri("local:")?);
        config.record_store = Some(uri("none:")?);
        (config.read_only, config.object_cache.adopts) = (false, false);
        config.object_cache.bytes_max = CACHE_BYTES_MAX;
        Ok(Self { folder, config })
    }

    /// The archive of a zone with all its contents. The stores that it reads from are to be closed after it.
    pub(crate) async fn archive(
        &self,
        from: &Destination,
        backup: &ZoneBackup,
    ) -> Result<(ByteStream, Temporary)> {
        let source = self.contents(from, backup).await?;
        let contents = source.objects();
        let contents = contents.map_or(Contents::Stored, Contents::CopiedFrom);
        Ok((from.repository.archive(backup, contents)?.0, source))
    }

    /// Restores and verifies one zone after the other.
    pub(crate) async fn check(
        &self,
        from: &Destination,
        manifest: &Manifest,
    ) -> Result<Vec<RestoreReport>> {
        let mut reports = Vec::new();
        for backup in &manifest.zones {
            let source = self.contents(from, backup).await?;
            let contents = source.objects().map_or(Contents::Stored, Contents::LeftIn);
            let (archive, _) = from.repository.archive(backup, contents)?;
            let report = self.check_archive(&backup.zone.name, archive, source.objects());
            let report = Box::pin(report).await;
            source.close().await;
            reports.push(report?);
        }
        Ok(reports)
    }

    /// `contents` has the blobs that the archive leaves out. A damaged archive is reported as a problem.
    pub(super) async fn check_archive(
        &self,
        zone: &str,
        archive: ByteStream,
        contents: Option<Arc<dyn ObjectStore>>,
    ) -> Result<RestoreReport> {
        let (drivers, folder) = self.open(&self.config, "restored").await?;
        let stores = Stores {
            metastore: Arc::clone(&drivers.stores.metastore),
            objects: contents.unwrap_or_else(|| Arc::clone(&drivers.stores.objects)),
        };
        let report = Box::pin(restore_and_verify(stores, zone, archive)).await;
        Temporary(Some((drivers, folder))).close().await;
        match report {
            Err(error) if error.kind() == Kind::Corrupt => Ok(RestoreReport {
                zone: zone.to_owned(),
                problems: vec![error.to_string()],
                ..RestoreReport::default()
            }),
            report => report,
        }
    }

    /// Opens the bucket prefix of a zone whose backup has only metadata, without taking it from its owner.
    async fn contents(&self, from: &Destination, backup: &ZoneBackup) -> Result<Temporary> {
        let (Some(id), Some((bucket, _))) = (&backup.zone.id_in_bucket, &from.bucket) else {
            return Ok(Temporary::default());
        };
        let mut config = self.config.clone();
        config.read_only = true;
        config.stores.objects = match id.as_str() {
            "" => bucket.clone(),
            id => zone_places::prefix_of(&bucket.unmasked(), id)?,
        };
        Ok(Temporary(Some(self.open(&config, "contents").await?)))
    }

    async fn open(&self, config: &Config, name: &str) -> Result<(Drivers, PathBuf)> {
        let folder = self.folder.path().join(name);
        zone_places::remove_folder(folder.clone()).await?;
        zone_places::make_folder(Some(folder.clone())).await?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let drivers = drivers::open(config, &folder, &clock).boxed().await?;
        Ok((drivers, folder))
    }
}

impl Temporary {
    fn objects(&self) -> Option<Arc<dyn ObjectStore>> {
        let (drivers, _) = self.0.as_ref()?;
        Some(Arc::clone(&drivers.stores.objects))
    }

    pub(crate) async fn close(self) {
        if let Some((drivers, folder)) = self.0
            && let Err(error) = drivers
                .close()
                .await
                .and(zone_places::remove_folder(folder).await)
        {
            tracing::warn!(%error, "the scratch stores of a restore did not close well");
        }
    }
}

/// Imports the archive of `zone` into new stores.
pub(crate) async fn import(
    stores: &Stores,
    zone: &str,
    archive: ByteStream,
) -> Result<RestoreReport> {
    let mut archive = archive.fuse().boxed();
    let beginning = beginning(&mut archive).await?;
    check_zone(Reader::begin(&beginning[..]).await?.header(), zone)?;
    let whole = tokio::io::AsyncReadExt::chain(&beginning[..], input(archive));
    let imported = Zone::import_skipping_ahead(stores, whole, SystemClock.now(), |_, _| {});
    let imported = of_stream(Box::pin(imported).await)?;
    let missing = imported.missing_blobs;
    let problem = (missing > 0).then(|| nexus_backup::Lost::problem_of(missing));
    Ok(RestoreReport {
        zone: zone.to_owned(),
        revision: imported.header.revision(),
        secrets: imported.header.secrets,
        problems: problem.into_iter().collect(),
    })
}

pub(crate) fn check_zone(header: &Header, name: &str) -> Result<()> {
    match &header.zone {
        own if own == name => Ok(()),
        own => Err(
            Error::invalid("this is the archive of another zone; name that one")
                .with("zone", own.escape_debug()),
        ),
    }
}

/// Enough of an archive to hold its header.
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

async fn restore_and_verify(
    stores: Stores,
    name: &str,
    archive: ByteStream,
) -> Result<RestoreReport> {
    let mut report = import(&stores, name, archive).await?;
    // Verifying finds the missing contents too, and names their files.
    report.problems.clear();
    let authorizer = Arc::new(KeyAuthorizer::new(name));
    let zone = Box::pin(Zone::open(stores, authorizer, ZoneConfig::default())).await?;
    let mut findings = zone.session(Context::system()).verify();
    while report.problems.len() < PROBLEMS_MAX {
        match findings.try_next().await? {
            Some(finding) => report.problems.extend(finding.problem),
            None => break,
        }
    }
    Ok(report)
}

fn uri(text: &str) -> Result<StoreUri> {
    text.parse().map_err(Error::invalid)
}
