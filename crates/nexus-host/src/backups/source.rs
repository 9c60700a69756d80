//! Presents this node's zones as the source of a backup.

use async_trait::async_trait;
use nexus_api::{CutZones, ZoneCut};
use nexus_app::ServedZones;
use nexus_archive::{BlobName, Progress};
use nexus_backup::{Source, SourceZone};
use nexus_kernel::{ByteStream, Result, Timestamp};
use nexus_store_api::store_uri::is_same_place;
use parking_lot::Mutex;

use super::{NodeBackups, OwnBucket};

pub(super) struct NodeSource<'a> {
    backups: &'a NodeBackups,
    zones: &'a ServedZones,
    /// The node's own bucket, if it is the destination and the contents are not copied.
    own: Option<&'a OwnBucket>,
    /// Holds the states of the latest cut.
    cut: Mutex<Option<Box<dyn Send + Sync>>>,
}

impl<'a> NodeSource<'a> {
    pub(super) fn new(
        backups: &'a NodeBackups,
        zones: &'a ServedZones,
        own: Option<&'a OwnBucket>,
    ) -> Self {
        Self {
            backups,
            zones,
            own: own.filter(|own| !own.is_shared()),
            cut: Mutex::default(),
        }
    }

    /// Returns whether a zone's bucket is the destination. A zone that was created before the node
    /// had this bucket stores its contents elsewhere, so they must be copied.
    fn is_destination(&self, bucket: Option<&str>) -> bool {
        let bucket = bucket.and_then(|url| url.parse().ok());
        matches!((&bucket, self.own), (Some(bucket), Some(own)) if is_same_place(bucket, &own.uri))
    }
}

#[async_trait]
impl Source for NodeSource<'_> {
    async fn origin(&self) -> Result<Timestamp> {
        Ok(self.backups.origin)
    }

    async fn zones(&self) -> Result<Vec<SourceZone>> {
        let mut all = vec![SourceZone {
            id_in_bucket: self.own.map(|_| String::new()),
            ..SourceZone::root()
        }];
        for zone in self.zones.listed().await? {
            // Such a zone's garbage collection may run at another site, and ignores these backups.
            let ignores_backups = zone.is_shared() || zone.is_confined;
            let is_in_bucket = !ignores_backups && self.is_destination(zone.bucket.as_deref());
            let is_witness = zone.voter == Some(nexus_services::zones::Voter::Witness);
            if !zone.destroyed && !zone.unfinished && !is_witness {
                all.push(SourceZone {
                    name: zone.name.clone(),
                    description: zone.description.clone(),
                    quota: zone.quota,
                    storage_quota: zone.storage_quota,
                    id_in_bucket: is_in_bucket.then(|| zone.id.clone()),
                });
            }
        }
        Ok(all)
    }

    async fn cut(&self, request: CutZones) -> Result<ZoneCut> {
        let (cut, held) = self.zones.cut(request).await?;
        *self.cut.lock() = Some(held);
        Ok(cut)
    }

    async fn export(&self, zone: &SourceZone, cut: Option<String>) -> Result<ByteStream> {
        self.zones.export_cut(&zone.name, cut).await
    }

    async fn export_rest(
        &self,
        zone: &SourceZone,
        progress: Progress,
        blobs: Vec<BlobName>,
    ) -> Result<ByteStream> {
        self.zones.export_rest(&zone.name, progress, blobs).await
    }

    async fn confirm(&self) -> Result<()> {
        if self.own.is_none() {
            return Ok(());
        }
        let root = &self.backups.root_stores;
        root.upload_all().await?;
        for stores in self.backups.host.monitors().await {
            stores.upload_all().await?;
        }
        root.check_owner().await
    }
}
