//! Reads and verifies backups in a temporary folder, without changing any node's stores.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::TryStreamExt;
use nexus_api::RestoreReport;
use nexus_backup::{Contents, Manifest, ZoneBackup};
use nexus_fs::Stores;
use nexus_kernel::{ByteStream, Error, Kind, ObjectStore, Result};
use nexus_platform::folders::{make_folder, remove_folder};
use nexus_service_api::Context;
use nexus_store_api::store_uri::{StoreUri, prefix_of};
use tempfile::TempDir;

use super::Destination;
use crate::backend::OpenStores;
use crate::import::import_stream;
use crate::storage::{Drivers, Storage, open_bare};

const PROBLEMS_MAX: usize = 100;

/// A temporary folder, which is removed when this is dropped.
pub(crate) struct Scratch {
    folder: TempDir,
    drivers: Arc<dyn Drivers>,
}

/// Temporary stores with their folder, or nothing if no stores are needed.
#[derive(Default)]
pub(crate) struct Temporary(Option<(OpenStores, PathBuf)>);

impl Scratch {
    /// Creates a scratch folder in `parent`, or in the system's temporary folder.
    pub(crate) async fn new(storage: &Storage, parent: Option<&Path>) -> Result<Self> {
        let folder = match parent {
            Some(parent) => {
                make_folder(parent).await?;
                TempDir::new_in(parent)
            }
            None => TempDir::with_prefix("nexus-restore-"),
        };
        let folder = folder.map_err(|error| {
            Error::unavailable("cannot create a scratch folder; check the disk, or set TMPDIR")
                .with("cause", error)
        })?;
        let drivers = Arc::clone(&storage.drivers);
        Ok(Self { folder, drivers })
    }

    /// Returns the archive of a zone with all its contents, and the stores that it reads from.
    /// Close the stores after the archive has been read.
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

    /// Restores and verifies each zone of a backup in turn.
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

    /// Restores and verifies one archive. `contents` holds the blobs that the archive omits. A
    /// damaged archive is reported as a problem, not as an error.
    pub(super) async fn check_archive(
        &self,
        zone: &str,
        archive: ByteStream,
        contents: Option<Arc<dyn ObjectStore>>,
    ) -> Result<RestoreReport> {
        let (open, folder) = self.open("restored", None).await?;
        let stores = Stores {
            metastore: Arc::clone(&open.stores.metastore),
            objects: contents.unwrap_or_else(|| Arc::clone(&open.stores.objects)),
        };
        let report = Box::pin(restore_and_verify(stores, zone, archive)).await;
        Temporary(Some((open, folder))).close().await;
        match report {
            Err(error) if error.kind() == Kind::Corrupt => Ok(RestoreReport {
                zone: zone.to_owned(),
                problems: vec![with_backup_advice(error.to_string())],
                ..RestoreReport::default()
            }),
            report => report,
        }
    }

    /// Opens the bucket prefix of a zone whose backup has only metadata, without taking ownership
    /// of the prefix.
    async fn contents(&self, from: &Destination, backup: &ZoneBackup) -> Result<Temporary> {
        let (Some(id), Some((bucket, _))) = (&backup.zone.id_in_bucket, &from.bucket) else {
            return Ok(Temporary::default());
        };
        let prefix = match id.as_str() {
            "" => bucket.clone(),
            id => prefix_of(&bucket.unmasked(), id)?,
        };
        Ok(Temporary(Some(self.open("contents", Some(prefix)).await?)))
    }

    async fn open(&self, name: &str, bucket: Option<StoreUri>) -> Result<(OpenStores, PathBuf)> {
        let folder = self.folder.path().join(name);
        remove_folder(&folder).await?;
        make_folder(&folder).await?;
        Ok((self.drivers.open_scratch(&folder, bucket).await?, folder))
    }
}

impl Temporary {
    fn objects(&self) -> Option<Arc<dyn ObjectStore>> {
        let (open, _) = self.0.as_ref()?;
        Some(Arc::clone(&open.stores.objects))
    }

    pub(crate) async fn close(self) {
        if let Some((open, folder)) = self.0
            && let Err(error) = open
                .close_after(Ok(()))
                .await
                .and(remove_folder(&folder).await)
        {
            tracing::warn!(%error, "the scratch stores of a restore did not close cleanly");
        }
    }
}

/// Replaces any advice to restore something, which is meant for damage in a live zone. Verification
/// reports problems as text, in the form of every error: `damage; advice (facts)`.
fn with_backup_advice(problem: String) -> String {
    for (start, separator) in problem.match_indices("; ") {
        let (damage, rest) = (&problem[..start], &problem[start + separator.len()..]);
        let (advice, facts) = rest.split_at(rest.find(" (").unwrap_or(rest.len()));
        if advice.contains("restore ") && !advice.contains(separator) {
            return format!(
                "{damage}; this backup is damaged, so use another one, or run `nexus verify` and \
                 back up to a new destination{facts}"
            );
        }
    }
    problem
}

async fn restore_and_verify(
    stores: Stores,
    name: &str,
    archive: ByteStream,
) -> Result<RestoreReport> {
    let mut report = import_stream(&stores, name, archive).await?;
    // Verification also finds the missing contents, and it names their files.
    report.problems.clear();
    let zone = open_bare(&stores, name).await?;
    let mut findings = zone.session(Context::system()).verify();
    while report.problems.len() < PROBLEMS_MAX {
        match findings.try_next().await? {
            Some(finding) => report
                .problems
                .extend(finding.problem.map(with_backup_advice)),
            None => break,
        }
    }
    Ok(report)
}
