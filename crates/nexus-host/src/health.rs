//! Tests the bucket and the disk that all zones of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_api::{Component, HealthProblem};
use nexus_kernel::{Error, ObjectStore, Result};
use nexus_platform::folders::disk_space;
use nexus_store_api::store_uri::StoreUri;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::storage::Storage;

/// How long a test waits for the bucket. The drivers would retry for much longer.
const BUCKET_WITHIN: Duration = Duration::from_secs(5);
/// Writes are refused before they reach the disk's reserve, so a full disk has a little more than that.
const MARGIN_BYTES: u64 = 64 << 20;

#[derive(Default)]
pub(crate) struct Probe {
    /// The connection to the bucket, for as long as it works.
    reader: Mutex<Option<Arc<dyn ObjectStore>>>,
    /// Whether the last test of a write failed. Writes are then tested until one works, because a
    /// member that has handed over its zones uploads nothing.
    cannot_write: AtomicBool,
}

impl Probe {
    pub(crate) async fn problems(
        &self,
        storage: &Storage,
        tests_writes: bool,
    ) -> Vec<HealthProblem> {
        let bucket = match self.bucket_failure(storage).await {
            Some(why) => Some(HealthProblem::unreadable_bucket(&why)),
            None if tests_writes || self.cannot_write.load(Ordering::Relaxed) => {
                self.write_problem(storage).await
            }
            None => None,
        };
        bucket.into_iter().chain(disk_problem(storage)).collect()
    }

    /// A driver that opens a bucket for writing stores and deletes a test object.
    async fn write_problem(&self, storage: &Storage) -> Option<HealthProblem> {
        let opening = storage.drivers.open_bucket(storage.bucket.as_ref()?, true);
        let failure = match timeout(BUCKET_WITHIN, opening).await {
            Ok(opened) => opened.err().as_ref().map(Error::to_string),
            Err(_) => Some(unanswered(storage)),
        };
        self.cannot_write
            .store(failure.is_some(), Ordering::Relaxed);
        let why = failure?;
        Some(HealthProblem::new(
            Component::Bucket,
            format!("The node cannot write to its bucket: {why}"),
            "check that the bucket has room, and that the node's credentials may write to it",
        ))
    }

    /// Returns why the bucket cannot be read now, if there is one. It writes nothing.
    pub(crate) async fn bucket_failure(&self, storage: &Storage) -> Option<String> {
        match timeout(BUCKET_WITHIN, self.list(storage, storage.bucket.as_ref()?)).await {
            Ok(listed) => listed.err().as_ref().map(Error::to_string),
            Err(_) => Some(unanswered(storage)),
        }
    }

    async fn list(&self, storage: &Storage, uri: &StoreUri) -> Result<()> {
        let kept = self.reader.lock().take();
        let bucket = match kept {
            Some(bucket) => bucket,
            None => storage
                .drivers
                .open_bucket(uri, false)
                .await?
                .ok_or_else(|| {
                    Error::invalid(
                        "this build has no driver for the bucket; use one with all features",
                    )
                    .with("bucket", uri)
                })?,
        };
        bucket.list("", None, 1).await?;
        *self.reader.lock() = Some(bucket);
        Ok(())
    }
}

fn unanswered(storage: &Storage) -> String {
    format!(
        "{} did not answer within {} seconds",
        storage.contents_store(),
        BUCKET_WITHIN.as_secs()
    )
}

fn disk_problem(storage: &Storage) -> Option<HealthProblem> {
    let (data, reserve) = (storage.data.as_ref()?, storage.disk_reserve_bytes);
    let (state, fix) = match disk_space(data) {
        Some((free, _)) if free >= reserve.saturating_add(MARGIN_BYTES) => return None,
        Some((free, _)) => (
            format!(
                "is full: {} MiB are free, and `disk.reserve` is {} MiB",
                free >> 20,
                reserve >> 20
            ),
            "free some space, or enlarge the disk",
        ),
        None => (
            "cannot be read".to_owned(),
            "check the disk, and restart the node",
        ),
    };
    Some(HealthProblem::new(
        Component::Disk,
        format!("The disk of {} {state}.", data.display()),
        fix,
    ))
}
