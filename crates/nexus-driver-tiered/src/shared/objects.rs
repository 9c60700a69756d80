//! The names of one zone's objects, and the requests to the bucket.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{Blob, Kind, ObjectKey, ObjectMeta, ObjectStore, PutMode, PutOptions, Result};
use nexus_service_api::helpers::none_if;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::unreachable;
use super::{SharedBucket, count};

/// The folder of the blobs, which are named `EPOCH-COMMITS-RANDOM`.
pub(super) const BLOBS: &str = "blobs/";
/// The folder of the empty writer records, which are named `EPOCH-TOKEN`.
pub(super) const WRITERS: &str = "writers/";
/// The folder, in the root zone, of the empty objects that name recently destroyed zones.
pub(super) const DESTROYED: &str = "destroyed/";
/// The same for destroyed zones whose objects are still kept.
pub(super) const RETIRED_ZONES: &str = "retired/";

pub(super) const PAGE: usize = 1_000;
const DELETES_AT_A_TIME: usize = 16;
/// A failed upload is not repeated, so in an idle zone only time can end its report.
const FAILURE_REPORTED_FOR: Duration = Duration::from_secs(60);

/// Returns the start of the name of a blob that is uploaded after `commits` commits of `epoch`.
pub(super) fn blobs_at(epoch: u64, commits: u64) -> String {
    format!("{BLOBS}{epoch:016x}-{commits:016x}")
}

/// Returns the epoch in the name of a blob or a writer record.
pub(super) fn epoch_of(name: &str) -> Option<u64> {
    let (epoch, _) = name.split_once('/')?.1.split_once('-')?;
    u64::from_str_radix(epoch, 16)
        .ok()
        .filter(|_| epoch.len() == 16)
}

/// The objects of one zone. All names are relative to the zone's folder.
pub(super) struct Objects {
    bucket: Arc<SharedBucket>,
    folder: String,
    /// When the latest upload ended, if it failed.
    failed_at: Mutex<Option<Instant>>,
}

impl Objects {
    pub(super) fn of(bucket: &Arc<SharedBucket>, id: &str) -> Self {
        Self {
            bucket: Arc::clone(bucket),
            failed_at: Mutex::default(),
            folder: match id {
                "" => String::new(),
                _ => format!("zones/{id}/"),
            },
        }
    }

    pub(super) fn is_root(&self) -> bool {
        self.folder.is_empty()
    }

    /// Returns whether another zone had this one's name. An id has the form `NAME-RANDOM`.
    pub(super) fn is_namesake_of(&self, id: &str) -> bool {
        let own = self.folder.trim_start_matches("zones/");
        let [own, other] = [own, id].map(|id| id.rsplit_once('-').map(|(name, _)| name));
        own == other
    }

    pub(super) fn location(&self) -> String {
        let (location, folder) = (&self.bucket.config.location, &self.folder);
        match self.is_root() {
            true => location.clone(),
            false => format!("{folder} in {location}"),
        }
    }

    pub(super) async fn store(&self) -> Result<&Arc<dyn ObjectStore>> {
        let connect = &self.bucket.config.connect;
        let connected = self.bucket.connected.get_or_try_init(connect).await;
        // Connecting includes a test upload.
        self.checked(connected.inspect_err(|_| *self.failed_at.lock() = Some(Instant::now())))
    }

    pub(super) async fn put(&self, name: &str, bytes: Bytes, mode: PutMode) -> Result<()> {
        let (key, body) = (self.key(name)?, stream::iter([Ok(bytes)]).boxed());
        let options = PutOptions {
            mode,
            ..PutOptions::default()
        };
        let outcome = self.store().await?.put(&key, body, options).await;
        *self.failed_at.lock() = outcome.is_err().then(Instant::now);
        self.checked(outcome.map(drop))
    }

    pub(super) fn has_failing_uploads(&self) -> bool {
        self.failed_at
            .lock()
            .is_some_and(|it| it.elapsed() < FAILURE_REPORTED_FOR)
    }

    pub(super) async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Option<Blob>> {
        let blob = self.store().await?.get(&self.key(name)?, range).await;
        self.checked(none_if(Kind::NotFound, blob))
    }

    pub(super) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let Some(blob) = self.get(name, None).await? else {
            return Ok(None);
        };
        let pieces: Vec<Bytes> = self.checked(blob.body.try_collect().await)?;
        Ok(Some(pieces.concat()))
    }

    pub(super) async fn head(&self, name: &str) -> Result<Option<ObjectMeta>> {
        let meta = self.store().await?.head(&self.key(name)?).await;
        self.checked(none_if(Kind::NotFound, meta))
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        self.checked(self.store().await?.delete(&self.key(name)?).await.map(drop))
    }

    pub(super) async fn delete_all(&self, names: Vec<String>) -> Result<()> {
        let delete = |name: String| async move { self.delete(&name).await };
        let names = stream::iter(names).map(Ok);
        names
            .try_for_each_concurrent(DELETES_AT_A_TIME, delete)
            .await
    }

    pub(super) async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>> {
        let after = after.map(|name| self.key(name)).transpose()?;
        let prefix = format!("{}{prefix}", self.folder);
        let page = self.checked(
            self.store()
                .await?
                .list(&prefix, after.as_ref(), limit)
                .await,
        )?;
        let name = |object: &ObjectMeta| object.key.as_str()[self.folder.len()..].to_owned();
        Ok(page.objects.iter().map(name).collect())
    }

    fn key(&self, name: &str) -> Result<ObjectKey> {
        ObjectKey::new(format!("{}{name}", self.folder))
    }

    /// Reports every failure as `Unavailable` and not applied. A client must not take the bucket's
    /// refusal for a refusal of its own request, and an object has no effect until it is indexed.
    fn checked<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|why| {
            count(&self.bucket.counts.failures, 1);
            unreachable().with("cause", &why).because(why)
        })
    }
}
