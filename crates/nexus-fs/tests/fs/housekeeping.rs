//! Tests what automatic garbage collection deletes and spares, and that long passes can resume.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_archive::BlobName;
use nexus_fs::{
    At, Checkpoint, ChunkSizes, ExportOptions, GcProgress, Housekeeper, Housekeeping,
    HousekeepingConfig, RetainedContents, RetentionLimits, Session, Stores, WriteOptions, Zone,
    ZoneConfig,
};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Context;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use tokio::sync::oneshot;

use crate::support::{memory_stores, open_with};

/// A zone with small chunks that keeps one version of each file.
struct Kept {
    stores: Stores,
    zone: Zone,
    files: Session,
    work: Housekeeping,
}

fn keeper() -> Arc<Housekeeper> {
    let mut config = HousekeepingConfig::default();
    (config.every, config.share) = (Some(Duration::from_hours(1)), 100);
    Housekeeper::new(config).unwrap()
}

fn noise(seed: u64, bytes: usize) -> Bytes {
    let mut noise = vec![0; bytes];
    StdRng::seed_from_u64(seed).fill_bytes(&mut noise);
    noise.into()
}

impl Kept {
    async fn new() -> Self {
        let kept = Self::on(memory_stores(), keeper()).await;
        let one = RetentionLimits {
            max_age: None,
            max_versions: Some(1),
        };
        kept.files.set_retention("/**", one).await.unwrap();
        kept
    }

    async fn on(stores: Stores, keeper: Arc<Housekeeper>) -> Self {
        let config = ZoneConfig {
            chunks: ChunkSizes {
                whole_bytes_max: 1024,
                bytes_min: 64,
                bytes_average: 256,
                bytes_max: 1024,
            },
            inline_bytes_max: 0,
            ..ZoneConfig::default()
        };
        let zone = open_with(&stores, config).await;
        zone.set_housekeeper(keeper, "root").await.unwrap();
        let (files, work) = (
            zone.session(Context::system()),
            zone.housekeeping().unwrap(),
        );
        Self {
            stores,
            zone,
            files,
            work,
        }
    }

    /// Replaces the file, and lets retention remove its previous version.
    async fn replace(&self, content: Bytes) {
        self.files
            .write("/f", content, WriteOptions::default())
            .await
            .unwrap();
        assert!(self.zone.finish_work().await.unwrap());
    }

    async fn collect(&self) -> u64 {
        self.work.collect(&()).await.unwrap().bytes
    }

    async fn stored(&self) -> u64 {
        let page = self.stores.objects.list("", None, 10_000).await.unwrap();
        page.objects.iter().map(|blob| blob.size).sum()
    }
}

/// The chunks of a write stay while it runs, and are deleted when it has broken off.
#[tokio::test]
async fn a_write_keeps_its_chunks_only_while_it_runs() {
    let kept = Kept::new().await;
    let ((reached, has_reached), (end, ended)) = (oneshot::channel(), oneshot::channel::<()>());
    let body = stream::iter([Ok(noise(1, 50_000))]).chain(stream::once(async move {
        reached.send(()).unwrap();
        _ = ended.await;
        Err(Error::unavailable("the client went away"))
    }));
    let write = kept
        .files
        .write_stream("/g", body.boxed(), WriteOptions::default());
    let (written, ()) = tokio::join!(write, async {
        has_reached.await.unwrap();
        assert!(kept.stored().await > 0 && !kept.work.has_garbage().await.unwrap());
        kept.replace(noise(2, 20_000)).await;
        kept.replace(Bytes::new()).await;
        assert_eq!(kept.collect().await, 20_000, "other garbage does not wait");
        drop(end);
    });
    written.unwrap_err();
    assert!(kept.work.has_garbage().await.unwrap());
    kept.collect().await;
    assert_eq!(kept.stored().await, 0);
}

/// A download ends well although retention removes its version meanwhile.
#[tokio::test]
async fn a_version_stays_while_it_is_streamed() {
    for appended in [Bytes::new(), noise(2, 100)] {
        let kept = Kept::new().await;
        kept.replace(noise(1, 100_000)).await;
        kept.files
            .append("/f", appended.clone(), WriteOptions::default())
            .await
            .unwrap();
        let opened = kept.files.open("/f", At::Latest, None).await.unwrap();
        kept.replace(Bytes::new()).await;
        assert_eq!(kept.collect().await, 0);
        let pieces: Vec<_> = opened.body.try_collect().await.unwrap();
        assert_eq!(pieces.concat(), [noise(1, 100_000), appended].concat());
        kept.collect().await;
        assert_eq!(kept.stored().await, 0);
    }
}

struct Backup(AtomicBool);

#[async_trait]
impl RetainedContents for Backup {
    async fn is_needed(&self, _: BlobName, _: bool) -> Result<bool> {
        Ok(self.0.load(Ordering::Relaxed))
    }
}

/// A content stays between the two requests of a backup, and while a backup refers to it.
#[tokio::test]
async fn a_content_stays_for_exports_and_backups() {
    let kept = Kept::new().await;
    kept.replace(noise(1, 100)).await;
    kept.replace(noise(2, 200)).await;
    let export = kept.files.export_zone(ExportOptions::default()).await;
    export.unwrap().count().await;
    kept.replace(noise(3, 400)).await;
    assert_eq!(kept.collect().await, 100, "this one is not in the export");

    let backup = Arc::new(Backup(true.into()));
    kept.zone.retain_contents(backup.clone()).unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(6)).await;
    assert_eq!(kept.collect().await, 0);
    backup.0.store(false, Ordering::Relaxed);
    assert_eq!(kept.collect().await, 200);
}

/// Garbage from before a restart is found, but a zone that was closed clean is not scanned again.
#[tokio::test]
async fn a_zone_is_swept_once_after_a_restart() {
    let (kept, keeper) = (Kept::new().await, keeper());
    kept.replace(noise(1, 5_000)).await;
    kept.replace(noise(2, 700)).await;
    let kept = Kept::on(kept.stores, keeper.clone()).await;
    kept.work.hurry().await.unwrap();
    assert_eq!((kept.collect().await, kept.stored().await), (5_000, 700));
    kept.zone.close().await.unwrap();
    assert!(Kept::on(kept.stores, keeper).await.work.is_clean());
}

/// A node that starts without its metastore does not delete the contents by itself.
#[tokio::test]
async fn the_contents_of_a_lost_metastore_stay() {
    let kept = Kept::new().await;
    kept.replace(noise(1, 700)).await;
    let stores = Stores {
        objects: kept.stores.objects,
        ..memory_stores()
    };
    let kept = Kept::on(stores, keeper()).await;
    kept.work.hurry().await.unwrap();
    assert_eq!((kept.collect().await, kept.stored().await), (0, 700));
}

struct StopAt(u64);

#[async_trait]
impl Checkpoint<GcProgress> for StopAt {
    async fn reached(&self, so_far: &GcProgress) -> Result<()> {
        match so_far.checked_blobs == self.0 {
            true => Err(Error::unavailable(so_far.cursor())),
            false => Ok(()),
        }
    }
}

#[tokio::test]
async fn collection_and_verification_resume_from_their_cursors() {
    let kept = Kept::new().await;
    kept.replace(noise(1, 5_000)).await;
    kept.replace(noise(2, 5_000)).await;
    let stopped = kept.files.gc_with(false, &StopAt(10)).await.unwrap_err();
    let resumed = kept
        .files
        .gc_from(false, Some(stopped.message()), &StopAt(0));
    assert_eq!(resumed.await.unwrap().bytes, 5_000);
    let invalid = kept.files.gc_from(false, Some("?"), &()).await;
    assert_eq!(invalid.unwrap_err().kind(), Kind::InvalidArgument);

    let first = kept.stores.objects.list("", None, 1).await.unwrap();
    kept.stores
        .objects
        .delete(&first.objects[0].key)
        .await
        .unwrap();
    let all: Vec<_> = kept.files.verify_from(None).try_collect().await.unwrap();
    for (report, cursor) in all.iter().filter(|(_, cursor)| cursor.is_some()) {
        let rest: Vec<_> = kept
            .work
            .scrub(cursor.as_deref())
            .try_collect()
            .await
            .unwrap();
        let problems = rest.iter().filter(|(it, _)| it.problem.is_some());
        assert_eq!(problems.count(), usize::from(!report.done));
        assert_eq!(rest.last(), all.last());
    }
}
