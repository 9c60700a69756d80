//! Tests crash recovery by simulating a crash of the node at each commit in turn, just before or
//! just after the commit is applied.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use async_trait::async_trait;
use nexus_api::{CreateWebhook, ask};
use nexus_kernel::{Entry, Result};
use nexus_testkit::metastore::{Call, Faults, FaultyMetastore, WatchedMetastore, Watcher};
use nexus_testkit::widened;

use crate::world::{Lasting, World, header, pass};

/// The workflow under test. It is parsed again at every restart, so it watches a directory instead
/// of a glob with a wildcard, which is slow to compile.
const WORKFLOW: &str = "
on: {files: in}
steps:
  - {retry: &again {attempts: 100, delay_max: 2s}, write: {path: first, append: true, content: '{{ event.name }} '}}
  - {retry: *again, http: {url: 'http://step/{{ event.name }}'}}
  - {retry: *again, move: {to: out/}}
  - {retry: *again, tag: {path: '{{ steps.move.path }}', add: done}}
  - {retry: *again, write: {path: last, append: true, content: '{{ event.name }} '}}";
/// The number of crashes per `World`, limited so that the files that the workflow appends to stay
/// short.
const KILLS: u64 = 50;

/// Counts down once before and once after each commit. When the count reaches zero, every call to
/// the metastore hangs.
struct Fuse(Arc<AtomicI64>);

impl Fuse {
    async fn burn(&self, call: Call<'_>) {
        let step = i64::from(matches!(call, Call::Commit(_)));
        if self.0.fetch_sub(step, Relaxed) - step <= 0 {
            std::future::pending::<()>().await;
        }
    }
}

#[async_trait]
impl Watcher for Fuse {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        self.burn(call).await;
        Ok(())
    }

    async fn after(&self, call: Call<'_>, _: &[Entry]) {
        self.burn(call).await;
    }
}

async fn prepared() -> Lasting {
    let world = World::new().await;
    world.enable("w", WORKFLOW).await;
    let webhook = ask!(CreateWebhook {
        name: "w".into(),
        url: "http://hook/".into(),
        paths: vec!["/in".into()],
        kinds: vec!["file_write".into()]
    });
    world
        .automation
        .webhooks
        .create(&world.admin, webhook)
        .await
        .unwrap();
    world.stop().await
}

async fn check(lasting: Lasting, files: usize) {
    let world = lasting.open().await;
    pass(300).await;
    for log in ["/first", "/last"] {
        let mut names: Vec<usize> = world
            .read(log)
            .await
            .split_whitespace()
            .map(|name| name.parse().unwrap())
            .collect();
        names.sort_unstable();
        assert_eq!(names, (0..files).collect::<Vec<_>>(), "{log}");
    }
    assert_eq!(
        world.states().await,
        vec![nexus_api::RunState::Succeeded; files]
    );
    for (address, key) in [
        ("http://step/", "idempotency-key"),
        ("http://hook/", "webhook-id"),
    ] {
        let heard = world.outside().heard.lock();
        let keys: BTreeSet<_> = heard
            .iter()
            .filter(|request| request.url.starts_with(address))
            .map(|request| header(request, key))
            .collect();
        assert_eq!(keys.len(), files, "{address}");
    }
    world.stop().await;
}

#[tokio::test(start_paused = true)]
async fn killed_at_every_commit_each_step_is_done_once_and_each_event_handled() {
    for seed in 0..widened(20) {
        let (mut lasting, mut files, mut kills) = (prepared().await, 0, 0);
        let mut is_idle = true;
        for life in 0.. {
            let left = Arc::new(AtomicI64::new(i64::MAX));
            let store = WatchedMetastore::new(
                Arc::clone(&lasting.stores.metastore),
                Fuse(Arc::clone(&left)),
            );
            let world = lasting.open_on(Arc::new(store)).await;
            for _ in (0..=seed % 3).filter(|_| is_idle) {
                world.write(&format!("/in/{files}"), "x").await;
                files += 1;
            }
            left.store(
                1 + (seed + life).cast_signed() % (3 + seed.cast_signed() % 16),
                Relaxed,
            );
            world.automation.start(None);
            pass(1).await;
            is_idle = left.load(Relaxed) > 0;
            lasting = world.stop().await;
            kills += u64::from(!is_idle);
            if kills == KILLS {
                break;
            }
        }
        check(lasting, files).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_fails_and_loses_answers_doubles_no_step() {
    for seed in 0..widened(10) {
        let lasting = prepared().await;
        let store = Arc::new(FaultyMetastore::new(
            Arc::clone(&lasting.stores.metastore),
            seed,
            Faults::OFF,
        ));
        let world = lasting.open_on(store.clone()).await;
        for number in 0..10 {
            world.write(&format!("/in/{number}"), "x").await;
        }
        store.set_faults(Faults {
            before_per_mille: 10,
            after_per_mille: 100,
            late_per_mille: 50,
        });
        world.automation.start(None);
        pass(120).await;
        assert!(store.injected() > 0);
        check(world.stop().await, 10).await;
    }
}
