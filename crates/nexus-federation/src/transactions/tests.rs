//! Transfers between accounts in three zones, which the root zone coordinates.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use nexus_api::{
    Batch, BatchStep, MountZone, Precondition, SetQuota, UnmountZone, WriteOptions, ask,
};
use nexus_dispatch::{AnyRequest, Caller, Dispatcher, Idempotency};
use nexus_fs::{At, Session, Zone};
use nexus_kernel::{Kind, Outcome, Result};
use nexus_service_api::Context;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use cluster::{Cluster, ZONES};

mod cluster;

/// The zone of each account, and its path in the root zone. The last zone decides.
const ACCOUNTS: [(&str, &str); 3] = [("a", "/a"), ("b", "/b"), ("c", "/b/c")];
const LONG: Duration = Duration::from_secs(20);

fn files(cluster: &Cluster, zone: &str) -> Session {
    cluster
        .zone(zone)
        .unwrap()
        .site
        .state
        .files(&Context::system())
}

/// Returns a cluster in which each account has had 0 transfers and has the balance 0.
async fn bank() -> Arc<Cluster> {
    let cluster = Arc::new(Cluster::default());
    cluster.start_all().await;
    for (zone, path) in ACCOUNTS {
        let mount = ask!(MountZone {
            source: zone.to_owned(),
            path: path.to_owned()
        });
        cluster
            .zone("root")
            .unwrap()
            .site
            .mount(Context::system(), mount)
            .await
            .unwrap();
        files(&cluster, zone)
            .write("/account", "0 0".into(), Default::default())
            .await
            .unwrap();
    }
    cluster
}

async fn copy_of(bank: &Cluster) -> Arc<Cluster> {
    let cluster = Arc::new(Cluster::default());
    cluster.disks.lock().clone_from(&bank.disks.lock());
    cluster.start_all().await;
    cluster
}

/// Returns an account's number of transfers, its balance and its etag.
fn read(zone: &Zone) -> BoxFuture<'_, Result<(i64, i64, String)>> {
    Box::pin(async move {
        let file = zone
            .session(Context::system())
            .read("/account", At::Latest)
            .await?;
        let (transfers, balance) = str::from_utf8(&file.bytes)
            .unwrap()
            .trim()
            .split_once(' ')
            .unwrap();
        Ok((
            transfers.parse().unwrap(),
            balance.parse().unwrap(),
            file.stat.etag.unwrap().to_string(),
        ))
    })
}

/// Returns the steps with which one account pays the others. The contents are blobs.
async fn transfer(cluster: &Cluster, payer: usize) -> Result<Vec<BatchStep>> {
    let mut steps = Vec::new();
    for (number, amount) in [(payer, -2), (payer + 1, 1), (payer + 2, 1)] {
        let (zone, path) = ACCOUNTS[number % 3];
        let (transfers, balance, etag) = read(&cluster.zone(zone)?.site.state.zone).await?;
        steps.push(BatchStep::Write {
            path: format!("{path}/account"),
            content: format!("{} {:<40}", transfers + 1, balance + amount).into(),
            options: WriteOptions {
                precondition: Precondition::Etag(etag),
                ..WriteOptions::default()
            },
        });
    }
    Ok(steps)
}

async fn send(cluster: &Cluster, steps: &[BatchStep], key: &str) -> Result<()> {
    let mut caller = Caller::new(Context::system());
    caller.idempotency = Some(Idempotency {
        key: key.to_owned(),
        request: Vec::new(),
    });
    let request = AnyRequest::new(ask!(Batch {
        steps: steps.to_vec()
    }));
    cluster
        .zone("root")?
        .site
        .dispatch(&caller, request)
        .await
        .map(drop)
}

/// Readers that fail if an account lacks a transfer that any reader has seen before.
#[derive(Default)]
struct Readers {
    newest: AtomicI64,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Readers {
    /// Reads every account at its leader and at its follower.
    fn start(self: &Arc<Self>, cluster: &Cluster) {
        for running in ACCOUNTS
            .iter()
            .rev()
            .filter_map(|(zone, _)| cluster.zone(zone).ok())
        {
            for zone in [running.site.state.zone.clone(), running.follower] {
                let (this, seen) = (Arc::clone(self), self.newest.load(Ordering::Relaxed));
                self.tasks.lock().push(tokio::spawn(async move {
                    match read(&zone).await {
                        Ok((transfers, ..)) => {
                            assert!(transfers >= seen, "a reader saw half of transfer {seen}");
                            this.newest.fetch_max(transfers, Ordering::Relaxed);
                        }
                        Err(error) => assert_eq!(error.kind(), Kind::Unavailable, "{error:?}"),
                    }
                }));
            }
        }
    }

    /// Lets the cluster recover by itself, checks the accounts, and returns the number of transfers.
    async fn audit(self: &Arc<Self>, cluster: &Arc<Cluster>, case: &str) -> i64 {
        cluster.start_all().await;
        self.start(cluster);
        sleep(LONG).await;
        let tasks = std::mem::take(&mut *self.tasks.lock());
        assert!(join_all(tasks).await.iter().all(Result::is_ok), "{case}");
        let mut accounts = Vec::new();
        for (name, _) in ACCOUNTS {
            let running = cluster.zone(name).unwrap();
            let zone = &running.site.state.zone;
            assert_eq!(zone.transactions().prepared(), None, "{case}");
            let account = read(zone).await.expect(case);
            assert_eq!(
                read(&running.follower).await.expect(case),
                account,
                "{case}"
            );
            let stat = files(cluster, name)
                .stat("/account", At::Latest)
                .await
                .unwrap();
            assert_eq!(
                (stat.version as i64, zone.meter().unwrap().used().1),
                (account.0 + 1, stat.size),
                "{case}"
            );
            accounts.push(account);
        }
        let transfers = accounts[0].0;
        assert!(
            accounts.iter().all(|it| it.0 == transfers),
            "{case}: {accounts:?}"
        );
        assert_eq!(accounts.iter().map(|it| it.1).sum::<i64>(), 0, "{case}");
        assert!(
            transfers >= self.newest.load(Ordering::Relaxed),
            "{case}: a transfer was undone"
        );
        transfers
    }
}

/// Kills `victims` at each step of a transfer in turn. Without victims, the step stalls instead.
async fn disturb_every_step(bank: &Cluster, victims: &'static [&'static str]) {
    let mut outcomes = [0; 2];
    for step in 0.. {
        let (cluster, case) = (copy_of(bank).await, format!("{victims:?} at step {step}"));
        let (readers, count) = (Arc::new(Readers::default()), Arc::new(AtomicUsize::new(0)));
        let (watching, counting) = (Arc::clone(&readers), Arc::clone(&count));
        *cluster.at_step.lock() = Some(Box::new(move |cluster| {
            let is_now = counting.fetch_add(1, Ordering::Relaxed) == step;
            victims
                .iter()
                .filter(|_| is_now)
                .for_each(|name| cluster.kill(name));
            watching.start(cluster);
            LONG * u32::from(is_now && victims.is_empty())
        }));
        let steps = transfer(&cluster, 0).await.unwrap();
        let sent = send(&cluster, &steps, "once").await;
        let is_last = count.fetch_add(step + 1, Ordering::Relaxed) <= step;
        victims.iter().for_each(|name| cluster.kill(name));
        let transfers = readers.audit(&cluster, &case).await;
        match sent {
            Ok(()) => assert_eq!(transfers, 1, "{case}"),
            Err(error) => assert!(
                !is_last && (transfers == 0 || error.outcome() == Outcome::Unknown),
                "{case}: {error:?}"
            ),
        }
        outcomes[transfers as usize] += 1;
        *cluster.at_step.lock() = None;
        send(&cluster, &steps, "once").await.expect(&case);
        assert_eq!(readers.audit(&cluster, &case).await, 1, "{case}");
        if is_last {
            return assert!(
                outcomes.iter().all(|cases| *cases > 3),
                "{case}: {outcomes:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_reader_sees_half_when_any_zone_is_killed_at_any_step() {
    let bank = bank().await;
    for victims in [&["root"][..], &["a"], &["b"], &["c"], &ZONES] {
        Box::pin(disturb_every_step(&bank, victims)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_stalls_at_any_step_never_commits_after_it_was_aborted() {
    Box::pin(disturb_every_step(&*bank().await, &[])).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_transfers_keep_the_total_while_zones_are_killed_at_random() {
    let (bank, mut total) = (bank().await, 0);
    for seed in 0..nexus_testkit::widened(5) {
        let (cluster, readers) = (copy_of(&bank).await, Arc::new(Readers::default()));
        let (watching, mut state) = (Arc::clone(&readers), seed << 32);
        *cluster.at_step.lock() = Some(Box::new(move |cluster| {
            state += 1;
            let [kill, delay, ..] = *blake3::hash(&state.to_le_bytes()).as_bytes();
            if let Some(name) = ZONES.get(usize::from(kill)) {
                cluster.kill(name);
            }
            watching.start(cluster);
            Duration::from_millis(u64::from(delay % 8))
        }));
        let (mut applied, mut unknown) = (0, 0);
        for round in 0..8 {
            let pay = async |payer| {
                send(
                    &cluster,
                    &transfer(&cluster, payer).await?,
                    &format!("{round}-{payer}"),
                )
                .await
            };
            for paid in join_all((0..3).map(|payer| Box::pin(pay(payer)))).await {
                applied += i64::from(paid.is_ok());
                unknown += i64::from(paid.is_err_and(|error| error.outcome() == Outcome::Unknown));
            }
            cluster.start_all().await;
        }
        *cluster.at_step.lock() = None;
        let transfers = readers.audit(&cluster, &format!("seed {seed}")).await;
        assert!(
            (applied..=applied + unknown).contains(&transfers),
            "seed {seed}"
        );
        total += transfers;
    }
    assert!(total > 5, "only {total} transfers were committed");
}

#[tokio::test(start_paused = true)]
async fn batches_in_opposite_orders_do_not_deadlock_and_flush_once_in_each_zone() {
    let cluster = copy_of(&*bank().await).await;
    let write = |path: &str| BatchStep::Write {
        path: path.to_owned(),
        content: "x".into(),
        options: WriteOptions::default(),
    };
    let [one, other] = [["/a/f", "/b/f"], ["/b/f", "/a/f"]].map(|paths| paths.map(write));
    let (begun, flushes) = (Instant::now(), cluster.flushes());
    tokio::try_join!(send(&cluster, &one, "one"), send(&cluster, &other, "other")).unwrap();
    assert!(begun.elapsed() < Duration::from_secs(1));
    assert_eq!(cluster.flushes() - flushes, 4);
}

#[tokio::test(start_paused = true)]
async fn without_its_decider_a_part_blocks_only_its_files_and_only_for_a_bounded_time() {
    let cluster = copy_of(&*bank().await).await;
    let quota = ask!(SetQuota {
        path: "/".to_owned(),
        bytes: Some(100)
    });
    files(&cluster, "a").set_quota(quota).await.unwrap();
    let flushes = cluster.flushes();
    *cluster.at_step.lock() = Some(Box::new(move |cluster| {
        if cluster.flushes() == flushes + 3 {
            cluster.kill("c");
        }
        Duration::ZERO
    }));
    let sent = send(&cluster, &transfer(&cluster, 0).await.unwrap(), "once").await;
    assert_eq!(sent.unwrap_err().outcome(), Outcome::Unknown);
    *cluster.at_step.lock() = None;

    let (a, begun) = (files(&cluster, "a"), Instant::now());
    a.mkdir("/other", Default::default()).await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(1));
    let blocked = tokio::join!(
        a.write("/account", "7 7".into(), Default::default()),
        a.rename("/other", "/moved", Default::default()),
        a.export_zone(Default::default()),
    );
    for error in [blocked.0.err(), blocked.1.err(), blocked.2.err()].map(Option::unwrap) {
        assert_eq!(
            (error.kind(), error.outcome()),
            (Kind::Unavailable, Outcome::NotApplied)
        );
    }
    assert!(begun.elapsed() < LONG);
    let snapshot = a.create_snapshot("/", Default::default()).await;
    assert_eq!(snapshot.err().map(|it| it.kind()), Some(Kind::Unavailable));
    assert_eq!(
        Arc::new(Readers::default())
            .audit(&cluster, "after the outage")
            .await,
        1
    );
    let too_much = a
        .write("/more", vec![0; 70].into(), Default::default())
        .await;
    assert_eq!(too_much.unwrap_err().kind(), Kind::LimitExceeded);
}

#[tokio::test(start_paused = true)]
async fn a_deciding_zone_can_be_destroyed_only_when_its_decisions_are_no_longer_needed() {
    let cluster = copy_of(&*bank().await).await;
    send(&cluster, &transfer(&cluster, 0).await.unwrap(), "once")
        .await
        .unwrap();
    let unmount = ask!(UnmountZone {
        path: "/b/c".to_owned()
    });
    cluster
        .zone("root")
        .unwrap()
        .site
        .unmount(Context::system(), unmount)
        .await
        .unwrap();
    cluster.kill("a");
    let decider = cluster.zone("c").unwrap().site;
    assert_eq!(
        decider
            .prepare_destroy()
            .await
            .err()
            .unwrap()
            .fact("held_by"),
        Some("a")
    );
    cluster.start_all().await;
    decider.prepare_destroy().await.unwrap();
    cluster.kill("a");
    cluster.start_all().await;
    cluster.kill("c");
    assert_eq!(
        read(&cluster.zone("a").unwrap().site.state.zone)
            .await
            .unwrap()
            .1,
        -2
    );
}
