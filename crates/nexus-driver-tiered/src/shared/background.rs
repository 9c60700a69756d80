//! The task that moves a zone's old blobs to the bucket and sweeps it, and the metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{ObjectKey, ObjectMeta, Result};
use nexus_store_api::{Managed, Metric, metrics};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::Zone;
use super::objects::PAGE;
use super::recovery::Purge;

const MOVES_AT_A_TIME: usize = 8;
/// The interval at which a new metastore is checked for its zone.
const POLL: Duration = Duration::from_millis(100);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_secs(3600);

pub(super) struct Background {
    zone: Arc<Zone>,
    /// `None` on a follower.
    task: Option<JoinHandle<()>>,
}

impl Background {
    pub(super) fn start(zone: &Arc<Zone>) -> Self {
        Self {
            zone: Arc::clone(zone),
            task: (!zone.is_read_only).then(|| tokio::spawn(run(Arc::clone(zone)))),
        }
    }

    fn stop(&self) {
        self.task.iter().for_each(JoinHandle::abort);
        let mut root = self.zone.bucket.root.lock();
        if root.as_ptr() == Arc::as_ptr(&self.zone) {
            *root = std::sync::Weak::new();
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn run(zone: Arc<Zone>) {
    while !matches!(zone.exists().await, Ok(true)) {
        sleep(POLL).await;
    }
    loop {
        let pause = maintain(&zone).await.map_or_else(
            |error| {
                tracing::warn!(%error, "cannot claim, fill or sweep the bucket; retrying");
                PAUSE_AFTER_FAILURE
            },
            |()| zone.bucket.window().unwrap_or(PAUSE).min(PAUSE),
        );
        sleep(pause).await;
    }
}

async fn maintain(zone: &Arc<Zone>) -> Result<()> {
    if zone.objects.is_root() {
        zone.epoch().await?;
    }
    move_all(zone).await?;
    zone.purge(Purge::Expired).await?;
    zone.sweep_if_due().await
}

pub(super) async fn move_all(zone: &Arc<Zone>) -> Result<()> {
    let (mut after, mut more) = (None, true);
    while more {
        let page = zone.old.list("", after.as_ref(), PAGE).await?;
        after = page.objects.last().map(|last| last.key.clone()).or(after);
        more = page.more;
        zone.has_old.fetch_or(after.is_some(), Ordering::AcqRel);
        let move_one = |blob: ObjectMeta| move_one(zone, blob.key);
        let blobs = stream::iter(page.objects).map(Ok);
        blobs
            .try_for_each_concurrent(MOVES_AT_A_TIME, move_one)
            .await?;
    }
    if after.is_some() {
        let prefix = zone.objects.location();
        if !zone.old.list("", None, 1).await?.objects.is_empty() {
            tracing::error!(
                prefix,
                "damaged contents were not moved to the bucket; run `nexus verify`"
            );
            return Ok(());
        }
        tracing::info!(prefix, "all contents of the zone are in the bucket");
    }
    zone.has_old.store(false, Ordering::Release);
    Ok(())
}

async fn move_one(zone: &Arc<Zone>, key: ObjectKey) -> Result<()> {
    let (mover, name) = (Arc::clone(zone), key.to_string());
    let moved = async move {
        if mover.is_in_old(&key).await? {
            mover.move_blob(&key).await?;
        }
        Ok(())
    };
    zone.locks.run(&name, Box::pin(moved)).await
}

#[async_trait]
impl Managed for Background {
    fn metrics(&self) -> Vec<Metric> {
        let own = metrics! {
            "shared_bucket_moving" = Now(self.is_moving().into()), "1 while the zone has contents that are not in the bucket yet";
        };
        self.zone.bucket.metrics().into_iter().chain(own).collect()
    }

    fn has_failing_uploads(&self) -> bool {
        self.zone.objects.has_failing_uploads()
    }

    fn is_moving(&self) -> bool {
        self.task.is_some() && self.zone.old().is_some()
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        self.stop();
        Ok(())
    }
}
