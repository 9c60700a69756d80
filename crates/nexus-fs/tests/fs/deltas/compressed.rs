//! Tests that compressed blobs, as whole contents, chunks and deltas, read like any others.

use std::sync::{Arc, OnceLock};

use nexus_fs::{At, Zone, ZoneConfig, is_intact_blob};
use nexus_kernel::{CommitObserver, Durability, Kind, Op, PutMode, PutOptions};
use nexus_testkit::authorizer::Open;
use nexus_testkit::metastore::{WatchedMetastore, Watcher};
use nexus_testkit::object_store::{body, read};

use super::{Bench, noise};

fn text(lines: usize) -> Vec<u8> {
    let lines = (0..lines).map(|line| format!("request {line} of {lines} was answered in time\n"));
    String::from_iter(lines).into()
}

async fn compressing() -> Bench {
    let bench = Bench::new(ZoneConfig::default()).await;
    bench.zone.compress_contents();
    bench
}

#[tokio::test]
async fn text_takes_less_space_and_is_read_with_compression_turned_off() {
    for lines in [1_000, 100_000] {
        let (mut bench, content, more) = (compressing().await, text(lines), text(500));
        bench.write("/f", &content).await;
        assert!(bench.traffic().0 < content.len() / 3);
        bench.append("/f", &more).await;
        assert!(bench.traffic().0 < more.len() / 3);
        bench.restart().await;
        bench.write("/same", &content).await;
        bench.assert_has("/same", &content).await;
        bench.assert_has("/f", &[content, more].concat()).await;
        bench.assert_sound().await;
    }
}

#[tokio::test]
async fn the_format_rises_only_with_the_first_compressed_blob() {
    let bench = compressing().await;
    let is_format_9 = async || {
        let rows = bench.rows(b"v").await;
        rows.iter().any(|row| row.value.bytes[..] == [8, 9, 16, 1])
    };
    bench.write("/inline", &text(100)).await;
    bench.write("/noise", &noise(0, 100_000)).await;
    assert_eq!((bench.traffic().0, is_format_9().await), (100_000, false));
    bench.write("/text", &text(1_000)).await;
    assert!(is_format_9().await);
}

#[tokio::test]
async fn damage_is_reported_and_the_next_write_repairs_it() {
    let (mut bench, content) = (compressing().await, text(5_000));
    bench.write("/f", &content).await;
    let key = bench.blobs().await.remove(0).key;
    let stored = read(&bench.stores.objects, key.as_str())
        .await
        .unwrap()
        .to_vec();
    assert!(is_intact_blob(&key, &stored));
    // A user can store a file that has the bytes of a compressed blob.
    bench.write("/raw", &stored).await;
    for at in [0, 5, 12, stored.len() - 1] {
        let mut damaged = stored.clone();
        damaged[at] ^= 1;
        assert!(!is_intact_blob(&key, &damaged));
        let (mode, durability) = (PutMode::Overwrite, Durability::Sync);
        let put = bench
            .stores
            .objects
            .put(&key, body(damaged), PutOptions { mode, durability });
        put.await.unwrap();
        bench.restart().await;
        let error = bench.files.read("/f", At::Latest).await.unwrap_err();
        assert_eq!(error.kind(), Kind::Corrupt);
        bench.write("/again", &content).await;
        bench.assert_has("/f", &content).await;
    }
    bench.assert_has("/raw", &stored).await;
}

#[tokio::test]
async fn a_reader_follows_a_zone_only_into_a_format_that_it_knows() {
    struct Observed(OnceLock<Arc<dyn CommitObserver>>);
    impl Watcher for Observed {
        fn observed_by(&self, observer: &Arc<dyn CommitObserver>) {
            self.0.get_or_init(|| Arc::clone(observer));
        }
    }
    let mut stores = compressing().await.stores.clone();
    let watched = Arc::new(WatchedMetastore::new(
        stores.metastore,
        Observed(OnceLock::new()),
    ));
    stores.metastore = watched.clone();
    let _reader = Zone::open_to_read(stores, Arc::new(Open), ZoneConfig::default())
        .await
        .unwrap();
    let follows = |format| {
        let raise = Op::Max("vformat".into(), vec![8, format, 16, 1].into());
        watched.0.get().unwrap().before(&[raise]).is_some()
    };
    assert_eq!([9, 100].map(follows), [true, false]);
}
