//! Salvages all zones of a damaged data folder into a new one.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use nexus_api::ROOT_ZONE;
use nexus_kernel::{Result, Timestamp};
use nexus_platform::data_folder::repairing::copy_files;
use nexus_platform::folders::{ZONES, make_folder, remove_folder, zone_folder};
use nexus_repair::{Backups, DamagedZone, Finding, FindingKind, Report, ZoneRepair};
use nexus_service_api::{Clock, SystemClock};
use nexus_services::register::check_label;
use nexus_services::zones::{ListedZone, SERVICE, ZoneList};
use nexus_store_api::opened::Monitor;
use nexus_store_api::store_uri::StoreUri;

use crate::backend::OpenStores;
use crate::backups::Destination;
use crate::storage::{OfflineRoot, Storage};

/// Opens the damaged stores of a zone, given its damaged folder and its new folder.
type Salvager<'a> = dyn Fn(Option<&ListedZone>, &Path, &Path) -> Result<Box<dyn DamagedZone>> + 'a;

/// The repair of a single node. The caller holds the locks of both folders.
pub struct Repair<'a> {
    /// The damaged data folder.
    pub damaged: &'a Path,
    /// Reads the damaged stores.
    pub salvager: &'a Salvager<'a>,
    /// The stores of the new folder.
    pub storage: &'a Storage,
    /// The bucket from which the root zone's contents were being moved.
    pub former_bucket: Option<StoreUri>,
    /// The backups to use.
    pub backups: Option<Backups>,
    /// Whether to keep access that may have been withdrawn, and only report it.
    pub keeps_access: bool,
    /// Receives the findings.
    pub report: &'a Report<'a>,
}

/// Finds the backups in `source`, by default those in the node's own bucket, up to number `newest`.
#[nexus_macros::compile_once]
pub async fn backups_for_repair(
    storage: &Storage,
    source: Option<&str>,
    newest: Option<u64>,
) -> Result<Option<Backups>> {
    let is_requested = source.is_some() || newest.is_some();
    if !is_requested && storage.own_bucket().is_none() {
        return Ok(None);
    }
    let repository = Destination::to_read(source, storage).await?.repository;
    let all = repository.list().await?;
    let mut numbers = Vec::from_iter(all.iter().rev().map(|backup| backup.id));
    numbers.retain(|number| newest.is_none_or(|newest| *number <= newest));
    if newest.is_some() || is_requested && numbers.is_empty() {
        repository.find(newest).await?;
    }
    Ok(Some(Backups {
        repository,
        numbers,
    }))
}

impl Repair<'_> {
    /// Repairs the root zone and then the others. Returns the number of zones.
    pub fn run(&self) -> LocalBoxFuture<'_, Result<usize>> {
        Box::pin(async move {
            let new = self.storage.folder_of(None).unwrap_or_default();
            self.copy(ROOT_ZONE, &self.damaged.join("tls"), &new.join("tls"), "")?;
            if let Some(bucket) = &self.former_bucket {
                let folder = new.join("former-bucket");
                make_folder(&folder).await?;
                let former = self
                    .storage
                    .drivers
                    .open_scratch(&folder, Some(bucket.clone()))
                    .await?;
                let repaired = self.zone(None, Some(&former)).await;
                former.close_after(repaired).await?;
                remove_folder(&folder).await?;
            } else {
                self.zone(None, None).await?;
            }
            let zones = self.zones().await?;
            for zone in zones.values() {
                let repaired = self.zone(Some(zone), None).await;
                repaired.map_err(|error| error.with("zone", &zone.name))?;
            }
            Ok(1 + zones.len())
        })
    }

    async fn zone(&self, zone: Option<&ListedZone>, former: Option<&OpenStores>) -> Result<()> {
        let name = zone.map_or(ROOT_ZONE, |zone| &zone.name);
        if zone.is_some_and(ListedZone::is_shared) {
            let detail =
                "the zone has replicas at other sites, and was not copied; leave it and join again";
            return self.report(name, FindingKind::Lost, detail);
        }
        tracing::info!(zone = name, "repairing");
        let old = zone.map_or_else(
            || self.damaged.into(),
            |zone| zone_folder(self.damaged, &zone.id),
        );
        let folder = self.storage.folder_of(zone).unwrap_or_default();
        if zone.is_some() {
            make_folder(&folder).await?;
        }
        if !old.exists() {
            self.report(name, FindingKind::Lost, "the zone's folder is missing")?;
        }
        self.copy(name, &old, &folder, "refusals")?;
        let damaged = (self.salvager)(zone, &old, &folder)?;
        let repair = ZoneRepair {
            name,
            created: zone.map(|zone| Timestamp(zone.created)),
            damaged: &*damaged,
            former_bucket: former.map(|open| Arc::clone(&open.stores.objects)),
            backups: self.backups.as_ref(),
            keeps_access: self.keeps_access,
            folder: &folder,
            time: SystemClock.now(),
            report: self.report,
        };
        let target = self.storage.open(zone).await?;
        let repaired = async {
            repair.run(&target.stores).await?;
            Monitor::of(&target.managed).upload_all().await
        };
        let repaired = repaired.await;
        target.close_after(repaired).await
    }

    /// Returns the zones of the repaired root zone's list, after adding those that it has lost.
    async fn zones(&self) -> Result<BTreeMap<String, ListedZone>> {
        let root = self.storage.open(None).await?;
        let rows = nexus_fs::stored_service_rows(&*root.stores.metastore, SERVICE).await;
        let mut zones = BTreeMap::new();
        for row in root.close_after(rows).await? {
            zones.insert(row.name.clone(), ListedZone::read(&row)?);
        }
        let folders = std::fs::read_dir(self.damaged.join(ZONES));
        for folder in folders.into_iter().flatten().flatten() {
            let id = folder.file_name().to_string_lossy().into_owned();
            if zones.values().any(|zone| zone.id == id) {
                continue;
            }
            let name = id.rsplit_once('-').map_or("", |(name, _)| name);
            let is_there = |zone: &ListedZone| zone_folder(self.damaged, &zone.id).exists();
            if check_label("zone", name).is_err() || zones.get(name).is_some_and(is_there) {
                let detail = format!("{ZONES}/{id} belongs to no zone, and was not copied");
                self.report(ROOT_ZONE, FindingKind::Uncertain, &detail)?;
                continue;
            }
            zones.insert(name.into(), Box::pin(self.relist(name, &id)).await?);
            let detail =
                "the zone was missing from the list of zones; set its quota and description again";
            self.report(name, FindingKind::Uncertain, detail)?;
        }
        zones.retain(|_, zone| !zone.destroyed && !zone.is_staged());
        Ok(zones)
    }

    async fn relist(&self, name: &str, id: &str) -> Result<ListedZone> {
        let is_local = zone_folder(self.damaged, id).join("objects").exists();
        let bucket = self.storage.bucket_url().filter(|_| !is_local);
        let root = OfflineRoot::open(self.storage).await?;
        let listed = async {
            let list = ZoneList::open(root.parts()).await?;
            list.relist(name, |zone| (zone.id, zone.bucket) = (id.into(), bucket))
                .await
        };
        let listed = listed.await;
        let mut listed = Arc::unwrap_or_clone(root.close_after(listed).await?);
        // The real creation time is unknown, and must not rule out any backup.
        listed.created = 0;
        Ok(listed)
    }

    fn copy(&self, zone: &str, from: &Path, to: &Path, prefix: &str) -> Result<()> {
        copy_files(from, to, prefix).or_else(|cause| {
            let detail = format!("{}/{prefix}* cannot be copied: {cause}", from.display());
            self.report(zone, FindingKind::Lost, &detail)
        })
    }

    fn report(&self, zone: &str, kind: FindingKind, detail: &str) -> Result<()> {
        (self.report)(Finding {
            zone,
            kind,
            path: None,
            detail,
        })
    }
}
