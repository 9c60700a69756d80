//! Tests the quotas of directories and the storage quota.

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_api::{SetQuota, ask};
use nexus_fs::{
    At, BatchStep, MoveOptions, RemoveOptions, Replace, Session, UndoOptions, UndoWhat,
    WriteOptions,
};
use nexus_kernel::{Durability, Result, Revision};
use nexus_service_api::Context;
use nexus_test_model::zone::purged;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::forks::fork;
use crate::support::{fresh, memory_stores, open, put};

async fn limit(files: &Session, path: &str, bytes: u64) {
    let (path, bytes) = (path.to_owned(), Some(bytes));
    files
        .set_quota(ask!(SetQuota { path, bytes }))
        .await
        .unwrap();
}

async fn used(files: &Session, path: &str) -> u64 {
    let quotas = files.quotas(path).await.unwrap();
    quotas.iter().find(|it| it.path == path).unwrap().used
}

async fn write(files: &Session, path: &str, size: usize) -> Result<()> {
    let options = WriteOptions {
        parents: true,
        ..WriteOptions::default()
    };
    files
        .write(path, vec![7; size].into(), options)
        .await
        .map(drop)
}

async fn remove(files: &Session, path: &str) -> Result<Revision> {
    let options = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    Ok(files.remove(path, options).await?.revision)
}

async fn undo(files: &Session, revision: Revision) -> Result<()> {
    let options = UndoOptions::new(UndoWhat::Operation(revision));
    files.undo(options).await.map(drop)
}

#[track_caller]
fn assert_refused<T>(result: Result<T>) {
    let error = result.err().unwrap();
    assert!(error.fact("quota_bytes").is_some(), "{error}");
}

#[tokio::test]
async fn nothing_enters_a_directory_beyond_its_quota() {
    let ((_zone, files), plain) = (fresh().await, MoveOptions::default());
    write(&files, "/q/old/a", 60).await.unwrap();
    write(&files, "/out/deep/b", 50).await.unwrap();
    limit(&files, "/q", 100).await;
    assert_refused(write(&files, "/q/old/b", 41).await);
    assert_refused(files.rename("/out", "/q/in", plain).await);
    assert_refused(files.rename("/out/deep/b", "/q/b", plain).await);
    assert_refused(files.copy("/out", "/q/in", plain).await);
    assert_refused(
        files
            .hard_link("/out/deep/b", "/q/b", Durability::Sync)
            .await,
    );
    files
        .hard_link("/q/old/a", "/q/old/again", Durability::Sync)
        .await
        .unwrap();
    fork(&files, "/out", "/q/fork").await;
    assert_refused(write(&files, "/q/fork/deep/b", 49).await);
    assert_eq!(used(&files, "/q").await, 60);

    let removed = remove(&files, "/q/old").await.unwrap();
    files.rename("/out", "/q/in", plain).await.unwrap();
    assert_refused(undo(&files, removed).await);
    limit(&files, "/q", 1).await;
    files.rename("/q/in", "/q/within", plain).await.unwrap();
    remove(&files, "/q/fork/deep/b").await.unwrap();
    limit(&files, "/q", 110).await;
    undo(&files, removed).await.unwrap();

    files.rename("/q", "/moved", plain).await.unwrap();
    undo(&files, remove(&files, "/moved").await.unwrap())
        .await
        .unwrap();
    assert_eq!(used(&files, "/moved").await, 110);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_writers_end_exactly_at_the_quota() {
    let (_zone, files) = fresh().await;
    put(&files, "/q/d/empty", "").await;
    limit(&files, "/q", 200).await;
    let writers = (0..50).map(|number| {
        let files = files.clone();
        tokio::spawn(async move { write(&files, &format!("/q/d/{number}"), 10).await })
    });
    futures::future::join_all(writers).await;
    assert_eq!(files.usage("/q", At::Latest).await.unwrap().bytes, 200);
}

#[tokio::test]
async fn an_endless_stream_is_stopped() {
    let (_zone, files) = fresh().await;
    limit(&files, "/", 100_000).await;
    let body = stream::iter(0..).map(|number| {
        assert!(number <= 100, "the stream was read beyond the quota");
        Ok(Bytes::from_static(&[1; 1_000]))
    });
    assert_refused(
        files
            .write_stream("/f", body.boxed(), WriteOptions::default())
            .await,
    );
}

#[tokio::test]
async fn a_repeated_write_is_recognised_although_it_would_no_longer_fit() {
    let (_zone, files) = fresh().await;
    let (path, storage) = ("/".to_owned(), Some(100_000));
    files
        .set_quota(ask!(SetQuota { path, storage }))
        .await
        .unwrap();
    for _ in 0..2 {
        write(&files.once("key", b""), "/f", 60_000).await.unwrap();
    }
    assert_refused(write(&files, "/f", 60_001).await);
    assert_refused(
        files
            .append("/g", vec![1; 60_000].into(), WriteOptions::default())
            .await,
    );
}

fn random_path(random: &mut StdRng) -> String {
    let depth = random.random_range(1..=3);
    (0..depth)
        .map(|_| *["/a", "/b", "/c"].choose(random).unwrap())
        .collect()
}

/// Makes changes of all kinds, many of which are refused.
async fn change_at_random(files: Session, seed: u64) {
    let (mut random, sync) = (StdRng::seed_from_u64(seed), Durability::Sync);
    for _ in 0..100 {
        tokio::task::yield_now().await;
        let [one, two, three] = [(); 3].map(|()| random_path(&mut random));
        let (file, other) = (format!("{one}/f"), format!("{two}/f"));
        let replace = *[Replace::Refuse, Replace::Exchange]
            .choose(&mut random)
            .unwrap();
        let options = MoveOptions {
            replace,
            parents: true,
            ..MoveOptions::default()
        };
        let recent = files.revision().await.unwrap().0;
        let recent = Revision(recent.saturating_sub(random.random_range(0..8)));
        match random.random_range(0..18) {
            0..4 => drop(write(&files, &file, random.random_range(1..12_000)).await),
            4 | 5 => drop(files.rename(&one, &two, options).await),
            6 => drop(files.rename(&file, &other, options).await),
            7 => drop(files.copy(&one, &two, options).await),
            8 => drop(files.hard_link(&file, &format!("{two}/link"), sync).await),
            9 => drop(files.fork(&one, &two, Default::default()).await),
            10 => drop(remove(&files, &one).await),
            11 => drop(remove(&files, &file).await),
            12 => drop(undo(&files, recent).await),
            13 => drop(files.erase(&file, None, None).await),
            14 => drop(files.merge(&one, Default::default()).await),
            15 => {
                let step = |from, to| BatchStep::Rename { from, to, options };
                let steps = vec![step(one, two.clone()), step(format!("{two}/a"), three)];
                drop(files.batch(steps, sync).await);
            }
            _ => {
                let most = Some(1 << 30);
                drop(
                    files
                        .set_quota(ask!(SetQuota {
                            path: one,
                            files: most,
                            bytes: most
                        }))
                        .await,
                );
            }
        }
    }
}

#[tokio::test]
async fn directories_are_tracked_as_a_new_count_finds_them() {
    for seed in 0..8 {
        let stores = memory_stores();
        let zone = open(&stores).await;
        let files = zone.session(Context::system());
        let writers = [0, 1].map(|it| tokio::spawn(change_at_random(files.clone(), 2 * seed + it)));
        limit(&files, "/", 1 << 40).await;
        futures::future::try_join_all(writers).await.unwrap();
        purged(&stores).await;
        // A new quota waits for the commits in flight, such as the last one of the purge.
        put(&files, "/last/f", "").await;
        limit(&files, "/last", 1).await;
        let again = open(&stores).await.session(Context::system());
        let counted = again.quotas("/").await.unwrap();
        assert_eq!(files.quotas("/").await.unwrap(), counted, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn storage_is_tracked_as_a_new_count_finds_it() {
    let (zone, files) = fresh().await;
    write(&files, "/before", 20_000).await.unwrap();
    zone.impose_storage_quota(Some(1 << 30));
    assert!(used(&files, "/").await > 20_000);
    change_at_random(files.clone(), 0).await;
    // The paused clock advances only when all background work has ended.
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    files.gc(false).await.unwrap();
    let usage = files.storage_usage("/").await.unwrap();
    assert_eq!(zone.storage_used(), Some(usage.bytes));
}
