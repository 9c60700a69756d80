//! The backups in the bucket that also holds the node's file contents.
//!
//! A single node's backups contain only metadata. A blob therefore stays in the bucket for as long as
//! any backup refers to it, even after garbage collection or the destruction of its zone.
//!
//! The backups of a cluster or a database have their own copy of each blob, so the members collect
//! garbage without asking each other.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_api::{BackupInfo, PrunedBackups};
use nexus_archive::BlobName;
use nexus_backup::{DATA, Manifest};
use nexus_fs::RetainedContents;
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_platform::folders::ZONES;
use nexus_services::zones::ListedZone;
use nexus_store_api::store_uri::StoreUri;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::Destination;
use crate::storage::Drivers;

const PAGE: usize = 1_000;

/// The backups in the bucket that also holds the node's file contents.
pub struct OwnBucket {
    pub(super) uri: StoreUri,
    drivers: Arc<dyn Drivers>,
    /// If other nodes share the bucket, the name under which this one locks the backups.
    holder: Option<String>,
    destination: OnceCell<Destination>,
    /// Incremented at the start and end of each change to the backups, so it is odd during a
    /// change.
    version: AtomicU64,
    known: tokio::sync::Mutex<ManifestCache>,
    /// The zones with unused blobs that garbage collection kept because a backup needed them.
    withheld: Mutex<BTreeSet<String>>,
}

/// A cache of the backups' manifests and of the blobs that they refer to.
#[derive(Default)]
struct ManifestCache {
    version: Option<u64>,
    manifests: Vec<Manifest>,
    /// The referenced blobs, by zone name.
    blobs: HashMap<String, HashSet<BlobName>>,
}

/// A guard for a change to the backups. No blob is garbage-collected until it is dropped.
pub(super) struct Change<'a>(&'a AtomicU64);

impl Drop for Change<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

struct RetainedInZone {
    own: Arc<OwnBucket>,
    zone: String,
}

impl OwnBucket {
    /// Creates the handle. The bucket is opened on first use. `holder` names this node if others share it.
    pub fn new(uri: StoreUri, drivers: Arc<dyn Drivers>, holder: Option<String>) -> Self {
        Self {
            uri,
            drivers,
            holder,
            destination: OnceCell::new(),
            version: AtomicU64::new(0),
            known: tokio::sync::Mutex::default(),
            withheld: Mutex::default(),
        }
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.holder.is_some()
    }

    /// Returns the handle through which a zone's garbage collection checks whether a backup needs a
    /// blob.
    pub(crate) fn retained_of(self: &Arc<Self>, zone: &str) -> Arc<dyn RetainedContents> {
        Arc::new(RetainedInZone {
            own: Arc::clone(self),
            zone: zone.to_owned(),
        })
    }

    /// Returns whether any backup refers to the contents of the zone with this id.
    pub(crate) async fn refers_to(&self, id: &str) -> Result<bool> {
        Ok(!self.is_shared() && ids(&self.known().await?.manifests).contains(id))
    }

    pub(super) async fn destination(&self) -> Result<&Destination> {
        let open = || Destination::open(&*self.drivers, &self.uri, self.holder.as_deref(), true);
        self.destination.get_or_try_init(open).await
    }

    pub(super) async fn newest(&self, origin: Timestamp) -> Result<Option<BackupInfo>> {
        let repository = &self.destination().await?.repository;
        let newest = repository.newest_of(origin).await?;
        Ok(newest.map(|newest| repository.info(&newest)))
    }

    /// Marks the start of a change. The caller must make only one change at a time.
    pub(super) fn begin_change(&self) -> Change<'_> {
        self.version.fetch_add(1, Ordering::SeqCst);
        Change(&self.version)
    }

    /// Removes old backups. It also deletes the contents of destroyed or replaced zones that only
    /// those backups refer to.
    pub(super) async fn prune(
        &self,
        keep: usize,
        listed: &[Arc<ListedZone>],
        origin: Timestamp,
    ) -> Result<PrunedBackups> {
        let _changing = self.begin_change();
        let destination = self.destination().await?;
        let repository = &destination.repository;
        // If the backups belong to another node, its zones are not listed here, and this node must
        // not delete their contents.
        let manifests = match repository.newest_of(origin).await {
            Ok(_) => repository.manifests().await?,
            Err(error) if error.kind() == Kind::Conflict => Vec::new(),
            Err(error) => return Err(error),
        };
        let (old, kept) = manifests.split_at(manifests.len().saturating_sub(keep));
        let (mut unused, kept) = (ids(old), ids(kept));
        unused.retain(|id| {
            !id.is_empty() && !kept.contains(id) && listed.iter().all(|zone| zone.id != *id)
        });
        // Delete the contents first, because only the manifests record that these prefixes exist.
        for id in unused {
            remove_zone(destination, id).await?;
        }
        Box::pin(repository.prune(keep)).await
    }

    pub(super) fn take_withheld(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.withheld.lock())
    }

    async fn known(&self) -> Result<tokio::sync::MutexGuard<'_, ManifestCache>> {
        let mut known = self.known.lock().await;
        let version = Some(self.version.load(Ordering::SeqCst));
        if known.version != version {
            let repository = &self.destination().await?.repository;
            *known = ManifestCache {
                version,
                manifests: repository.manifests().await?,
                blobs: HashMap::new(),
            };
        }
        Ok(known)
    }

    /// Returns whether a backup refers to `blob`. A backup that starts after this call waits for
    /// the blob's deletion, and does not refer to it.
    async fn names(&self, zone: &str, blob: BlobName) -> Result<bool> {
        if !self.version.load(Ordering::SeqCst).is_multiple_of(2) {
            return Ok(true);
        }
        let mut known = self.known().await?;
        if !known.blobs.contains_key(zone) {
            let mut backups = Vec::new();
            for manifest in &known.manifests {
                backups.extend(manifest.zone(zone).ok());
            }
            backups.retain(|backup| backup.zone.id_in_bucket.is_some());
            let repository = &self.destination().await?.repository;
            let named = repository.blobs_named(&backups).await?;
            known.blobs.insert(zone.to_owned(), named);
        }
        Ok(known.blobs[zone].contains(&blob))
    }
}

#[async_trait]
impl RetainedContents for RetainedInZone {
    async fn is_needed(&self, blob: BlobName, dry_run: bool) -> Result<bool> {
        let is_needed = !self.own.is_shared() && self.own.names(&self.zone, blob).await?;
        if is_needed && !dry_run {
            self.own.withheld.lock().insert(self.zone.clone());
        }
        Ok(is_needed)
    }

    async fn has_backups(&self) -> Result<bool> {
        if !self.own.is_shared() {
            return Ok(true);
        }
        // Another member may have made them, so the cache cannot tell.
        let Some((_, store)) = &self.own.destination().await?.bucket else {
            return Ok(false);
        };
        Ok(!store.list(DATA, None, 1).await?.objects.is_empty())
    }
}

fn ids(manifests: &[Manifest]) -> BTreeSet<&str> {
    manifests.iter().flat_map(Manifest::ids_in_bucket).collect()
}

async fn remove_zone(destination: &Destination, id: &str) -> Result<()> {
    let Some((_, store)) = &destination.bucket else {
        return Ok(());
    };
    let (prefix, mut after) = (format!("{ZONES}/{id}/"), None);
    loop {
        let page = store.list(&prefix, after.as_ref(), PAGE).await?;
        for object in page.objects {
            store.delete(&object.key).await?;
            after = Some(object.key);
        }
        if !page.more {
            return Ok(());
        }
    }
}
