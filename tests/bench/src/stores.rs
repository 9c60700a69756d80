//! Benchmarks storing file contents in an S3 bucket, with the bare SDK and a local folder as
//! baselines. The S3 server is a separate process on loopback.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_driver_s3::{S3Bucket, S3Config, S3Store};
use nexus_driver_tiered::{Acknowledge, TieredConfig, TieredStore};
use nexus_fs::{ListOptions, NewStoreMount};
use nexus_kernel::{Durability, ObjectKey, ObjectStore, PutMode, PutOptions};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_store_api::{ExternalStore, ListRequest, OpenExternal};
use nexus_test_s3::{ACCESS_KEY, BUCKET, SECRET};

use crate::http::Server;
use crate::report::{Report, rate, time};
use crate::sample::{concurrent, each};
use crate::zone::{TestZone, folder, noise};

mod sdk;

use sdk::Sdk;

const BLOB: usize = 64 << 10;
const WRITERS: usize = 32;
const FILE: usize = 20 << 10;
const FILES: usize = 10_000;
const LISTED: usize = 1_000_000;
const ROUNDS: usize = 5;
const PUT: PutOptions = PutOptions {
    mode: PutMode::IfAbsent,
    durability: Durability::Sync,
};

pub(crate) async fn run(report: &mut Report, mib: usize) -> Result<()> {
    let server = Server::bucket()?;
    let sdk = Sdk::new(server.address());
    let config = |prefix: &str| {
        S3Config::new(BUCKET)
            .prefix(prefix)
            .endpoint(format!("http://{}", server.address()))
            .keys(ACCESS_KEY, SECRET)
    };
    let store = Arc::new(S3Store::open(config("blobs"), Arc::new(SystemEntropy)).await?);
    blobs(report, &store, &sdk).await;
    streams(report, &store, &sdk, mib).await?;
    node(report, &config).await?;
    let mounted = S3Bucket::open(config("mounted"), Arc::new(SystemEntropy)).await?;
    listing(report, &mounted, &sdk).await;
    listing_in_a_zone(report, mounted, &sdk).await
}

fn key(name: &str) -> ObjectKey {
    ObjectKey::new(name).expect("a legal key")
}

async fn blobs(report: &mut Report, store: &Arc<S3Store>, sdk: &Sdk) {
    let (mut ours, mut bare) = (Vec::new(), Vec::new());
    let content = noise(0, BLOB);
    // In turns, for the machine's other work comes and goes.
    for round in 0..ROUNDS {
        let (sdk, bytes) = (sdk.clone(), content.clone());
        let put = move |i| {
            let (sdk, bytes) = (sdk.clone(), bytes.clone());
            async move { sdk.put(&format!("bare/{round}/{i}"), bytes).await }
        };
        bare.push(concurrent(1, WRITERS, 20, put).await);
        let (store, bytes) = (Arc::clone(store), content.clone());
        let put = move |i| {
            let (store, bytes) = (Arc::clone(&store), bytes.clone());
            async move {
                let body = stream::iter([Ok(bytes)]).boxed();
                let key = key(&format!("{round}/{i}"));
                let stored = store.put(&key, body, PUT).await;
                stored.expect("the server takes it");
            }
        };
        ours.push(concurrent(1, WRITERS, 20, put).await);
    }
    let (ours, bare) = (median(ours), median(bare));
    let ratio = ours / bare;
    report.row(
        "64 KiB blobs into a bucket, 32 writers",
        rate(ours),
        format!("the SDK {}", rate(bare)),
        Some(ratio),
        ">= 0.9",
        ratio >= 0.9,
    );
}

/// The median times of ours and of the baseline, in turns, for the machine's other work comes and goes.
async fn in_turns(time: impl AsyncFn(bool) -> Duration) -> [Duration; 2] {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        times[0].push(time(true).await);
        times[1].push(time(false).await);
    }
    times.map(|mut times| {
        times.sort_unstable();
        times[ROUNDS / 2]
    })
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_unstable_by(f64::total_cmp);
    rates[rates.len() / 2]
}

async fn streams(report: &mut Report, store: &S3Store, sdk: &Sdk, mib: usize) -> Result<()> {
    let pieces: Vec<_> = (0..mib).map(|i| noise(i, 1 << 20)).collect();
    let per_second = |start: Instant| mib as f64 / start.elapsed().as_secs_f64();
    let start = Instant::now();
    sdk.put_in_parts("stream", &pieces).await;
    let bare_in = per_second(start);
    let start = Instant::now();
    let body = stream::iter(pieces.into_iter().map(Ok)).boxed();
    store.put(&key("stream"), body, PUT).await?;
    let ours_in = per_second(start);
    let start = Instant::now();
    assert_eq!(sdk.read("stream").await, mib << 20);
    let bare_out = per_second(start);
    let start = Instant::now();
    let body = store.get(&key("stream"), None).await?.body;
    let read = body.try_fold(0, async |read, piece| Ok(read + piece.len()));
    assert_eq!(read.await?, mib << 20);
    let ours_out = per_second(start);
    for (way, ours, bare, least) in [
        ("into", ours_in, bare_in, 0.8),
        ("out of", ours_out, bare_out, 0.9),
    ] {
        report.row(
            format!("stream {mib} MiB {way} a bucket"),
            format!("{ours:.0} MiB/s"),
            format!("the SDK {bare:.0} MiB/s"),
            Some(ours / bare),
            &format!(">= {least}"),
            ours / bare >= least,
        );
    }
    Ok(())
}

/// A node's store on the bucket, which acknowledges when this machine has the contents.
async fn tiered(folder: &Path, far: Arc<dyn ObjectStore>) -> Result<TieredStore> {
    let near = LocalConfig::new(folder.join("near"));
    let near = LocalObjectStore::open(near, Arc::new(SystemClock))?;
    let rows = RedbMetastore::open(&RedbConfig::new(folder.join("packs.redb")))?;
    let mut config = TieredConfig::default();
    config.acknowledge = Acknowledge::Near;
    let world = (Arc::new(SystemClock) as _, &SystemEntropy as _);
    Ok(TieredStore::open(Arc::new(near), far, rows, config, world).await?)
}

/// In turns, each with new stores; the round with the median ratio counts.
async fn node(report: &mut Report, config: &dyn Fn(&str) -> S3Config) -> Result<()> {
    let (mut rounds, mut last) = (Vec::new(), None);
    for round in 0..ROUNDS {
        drop(last.take());
        let plain = TestZone::new().await?;
        rustix::fs::sync();
        let start = Instant::now();
        plain.fill("/f", FILES, |i| noise(i, FILE)).await?;
        let on_folder = start.elapsed();
        let cache = folder()?;
        let far = S3Store::open(config(&format!("node{round}")), Arc::new(SystemEntropy)).await?;
        let store = Arc::new(tiered(cache.path(), Arc::new(far)).await?);
        let metastore = RedbMetastore::open(&RedbConfig::new(cache.path().join("metastore.redb")))?;
        let zone = TestZone::on(metastore, Arc::clone(&store) as _).await?;
        rustix::fs::sync();
        let start = Instant::now();
        zone.fill("/f", FILES, |i| noise(i, FILE)).await?;
        let ours = start.elapsed();
        while store.stats().waiting_blobs > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let uploaded = (start.elapsed(), store.stats().packs);
        rounds.push((ours.div_duration_f64(on_folder), ours, on_folder, uploaded));
        last = Some((store, plain, zone, cache));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ratio, ours, on_folder, (uploaded, packs)) = rounds[ROUNDS / 2];
    let (least, most) = (rounds[0].0, rounds[ROUNDS - 1].0);
    report.row(
        format!("{FILES} files of 20 KiB into a node on a bucket, `journal`"),
        time(ours),
        format!(
            "on a folder {}; rounds {least:.2} to {most:.2}",
            time(on_folder)
        ),
        Some(ratio),
        "<= 1.1",
        ratio <= 1.1,
    );
    let what = "the same, until the bucket has them";
    report.judged(
        what,
        time(uploaded),
        format!("{packs} objects"),
        None,
        "",
        None,
    );
    let (store, plain, _zone, _cache) = last.expect("there was a round");
    again(report, &*store, &*plain.objects).await
}

/// Reads blobs that both have on the disk.
async fn again(report: &mut Report, ours: &dyn ObjectStore, plain: &dyn ObjectStore) -> Result<()> {
    let blobs = plain.list("", None, 5_000).await?.objects;
    let read = |store, i: usize| {
        let key = &blobs[i % blobs.len()].key;
        async move {
            let store: &dyn ObjectStore = store;
            let blob = store.get(key, None).await.expect("it was stored");
            let read = blob
                .body
                .try_fold(0, async |read, piece| Ok(read + piece.len()));
            assert_eq!(read.await.expect("it is whole"), FILE);
        }
    };
    let [ours, plain] = in_turns(async |of_ours| {
        let store = if of_ours { ours } else { plain };
        each(5_000, |i| read(store, i)).await.p50()
    })
    .await;
    let ratio = plain.as_secs_f64() / ours.as_secs_f64();
    report.row(
        "read 20 KiB of a bucket again, from the cache on the disk, p50",
        time(ours),
        format!("the local driver {}", time(plain)),
        Some(ratio),
        ">= 0.9 of its rate",
        ratio >= 0.9,
    );
    Ok(())
}

/// The median times of a listing and of the SDK's, call by call in turns.
async fn beside_the_sdk(
    sdk: &Sdk,
    calls: usize,
    list: impl AsyncFn(usize),
) -> (Duration, Duration) {
    let (mut ours, mut bare) = (Vec::new(), Vec::new());
    for i in 0..calls {
        let start = Instant::now();
        list(i).await;
        ours.push(start.elapsed().as_secs_f64());
        let start = Instant::now();
        assert_eq!(sdk.list("mounted/").await, 1_000);
        bare.push(start.elapsed().as_secs_f64());
    }
    [ours, bare]
        .map(|times| Duration::from_secs_f64(median(times)))
        .into()
}

async fn listing(report: &mut Report, mounted: &S3Bucket, sdk: &Sdk) {
    let ask = ListRequest {
        limit: 1_000,
        ..ListRequest::default()
    };
    let by_driver = async |_| {
        let page = mounted.list(&ask).await.expect("the server answers");
        assert_eq!(page.objects.len(), 1_000);
    };
    let (ours, bare) = beside_the_sdk(sdk, 100, by_driver).await;
    let ratio = ours.as_secs_f64() / bare.as_secs_f64();
    report.row(
        format!("list 1,000 of {LISTED} objects of a bucket, by the driver, p50"),
        time(ours),
        format!("the SDK {}", time(bare)),
        Some(ratio),
        "<= 1.2",
        ratio <= 1.2,
    );
}

struct OneBucket(Arc<dyn ExternalStore>);

#[async_trait]
impl OpenExternal for OneBucket {
    fn check(&self, _: &str) -> nexus_kernel::Result<()> {
        Ok(())
    }

    async fn open(&self, _: &str, _: bool) -> nexus_kernel::Result<Arc<dyn ExternalStore>> {
        Ok(Arc::clone(&self.0))
    }
}

async fn listing_in_a_zone(report: &mut Report, bucket: S3Bucket, sdk: &Sdk) -> Result<()> {
    const MOUNTS: usize = 20;
    let zone = TestZone::new().await?;
    let bucket = Arc::new(OneBucket(Arc::new(bucket)));
    zone.zone.serve_external(bucket).await?;
    for i in 0..MOUNTS {
        for (top, fresh) in [("fresh", 3600), ("stale", 0)] {
            let mut mount = NewStoreMount::new("s3://a-bucket/mounted");
            mount.fresh = Duration::from_secs(fresh);
            zone.files
                .mount_store(&format!("/{top}/{i}"), mount)
                .await?;
        }
    }
    let list = async |top: &str, i: usize| {
        let options = ListOptions {
            limit: 1_000,
            ..ListOptions::default()
        };
        let page = zone.files.list(&format!("/{top}/{i}"), options).await;
        assert_eq!(page.expect("the server answers").entries.len(), 1_000);
    };
    for i in 0..MOUNTS {
        list("stale", i).await;
    }
    let first = beside_the_sdk(sdk, MOUNTS, async |i| list("fresh", i).await).await;
    let fresh = beside_the_sdk(sdk, 100, async |i| list("fresh", i % MOUNTS).await).await;
    let stale = beside_the_sdk(sdk, 100, async |i| list("stale", i % MOUNTS).await).await;
    for (when, (ours, bare)) in [
        ("the first time", first),
        ("while fresh", fresh),
        ("asking the bucket again", stale),
    ] {
        let ratio = ours.as_secs_f64() / bare.as_secs_f64();
        report.row(
            format!("the same, mounted, {when}"),
            time(ours),
            format!("the SDK {}", time(bare)),
            Some(ratio),
            "<= 1.2",
            ratio <= 1.2,
        );
    }
    Ok(())
}

/// Serves the bucket until killed.
pub(crate) async fn serve() -> Result<()> {
    let server = nexus_test_s3::Server::start().await;
    for i in 0..LISTED {
        let key = format!("mounted/f{i:06}");
        server.backend.seed(&key, "ten bytes.".into()).await;
    }
    println!("listening on http://{}", server.address);
    std::future::pending().await
}
