//! Crash tests that cut the power at a random operation of either disk during a random workload.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::{StreamExt, poll};
use nexus_driver_local::Trouble;
use nexus_driver_tiered::Acknowledge;
use nexus_fs::{At, FeedQuery, MkdirOptions, MoveOptions};
use nexus_kernel::Durability;
use nexus_service_api::Context;
use nexus_test_model::ops::{Op, Write, noise};
use nexus_test_model::zone::{ManualClock, open, tight_config};
use nexus_testkit::widened;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::books::Violation;
use super::deeds::Deed;
use super::disks::{Disks, Lie};
use super::machine::{Machine, runtime};
use crate::bucket::Bucket;

/// The number of simulated machines, each with its own seed. Raise it for a longer search.
const MACHINES: u64 = 12;
/// The number of times that each machine starts successfully and serves requests.
const SERVICES: u32 = 10;

fn live(seed: u64, lie: Lie) -> Result<u64, Violation> {
    live_through(Machine::new(seed, lie))
}

fn live_on_disks_that_fail_late(seed: u64, lie: Lie) -> Result<u64, Violation> {
    live_through(Machine::new(seed, lie).with_disks_that_fail_late())
}

fn live_through(machine: Machine) -> Result<u64, Violation> {
    let lived = catch_unwind(AssertUnwindSafe(|| machine.live_through(SERVICES)));
    lived.unwrap_or_else(|_| Err("it panicked".into()))
}

/// After a power loss at any moment, including during startup, no durable change is lost and no
/// change is partly applied. This tests the whole filesystem on both stores of one machine.
#[test]
fn nothing_promised_is_lost_and_nothing_is_half_done() {
    let mut power_losses = 0;
    for seed in 0..widened(MACHINES) {
        let lived = live(seed, Lie::None);
        power_losses += lived.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
    // Each service ends with one, and half of the starts are interrupted by more.
    assert!(power_losses >= MACHINES * u64::from(SERVICES));
}

/// What was acknowledged as durable survives, also where a disk could not store what it was given, said so
/// once, and the node was started again on the same machine.
#[test]
fn nothing_promised_is_lost_on_disks_that_fail_late() {
    for seed in 0..widened(MACHINES / 2) {
        let lived = live_on_disks_that_fail_late(seed, Lie::None);
        lived.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

/// With contents on S3 a power loss takes nothing that was promised, whoever acknowledged it.
#[test]
fn nothing_promised_is_lost_beside_a_bucket() {
    for seed in 1..=widened(2) {
        let acknowledge = [Acknowledge::Near, Acknowledge::Far][seed as usize / 2 % 2];
        let machine = Machine::new(seed, Lie::None).with_contents_in(Bucket::start(acknowledge));
        live_through(machine).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn a_metastore_that_believes_the_cache_is_caught() {
    let caught = (0..5 * MACHINES).any(|seed| {
        let lived = live_on_disks_that_fail_late(seed, Lie::OfTheCache);
        lived.is_err()
    });
    assert!(
        caught,
        "no disk lost anything, so these tests prove nothing"
    );
}

#[test]
fn a_story_survives_power_loss_at_every_single_operation() {
    let story = story();
    for operations in 0.. {
        let machine = Machine::new(operations, Lie::None);
        let followed = machine.follow(&story, operations);
        let was_longer = followed
            .unwrap_or_else(|violation| panic!("after {operations} operations: {violation}"));
        if !was_longer {
            assert!(operations > 150, "the story took {operations} operations");
            return;
        }
    }
}

/// Contents of each kind come, move, are shared and go; a tree is moved, copied and removed.
fn story() -> Vec<Deed> {
    const BOTH: [Durability; 2] = [Durability::Sync, Durability::Relaxed];
    let write = |path: &str, bytes: usize| {
        let content = noise(bytes as u64, bytes);
        Op::Write(path.to_owned(), Write::whole(content.into()))
    };
    let to = |from: &str, to: &str| (from.to_owned(), to.to_owned(), MoveOptions::default());
    let renamed = |(from, to, options)| Op::Rename(from, to, options);
    let copied = |(from, to, options)| Op::Copy(from, to, options);
    let mkdir = |path: &str| Op::Mkdir(path.to_owned(), MkdirOptions::default());
    let removed = |path: &str| Op::Remove {
        path: path.to_owned(),
        recursive: true,
        only_directory: false,
    };
    let ops = [
        mkdir("/a"),
        mkdir("/a/b"),
        write("/a/inline", 10),
        write("/a/b/journaled", 25),
        write("/a/staged", 45),
        write("/a/b/chunks", 1_500_000),
        Op::Batch(vec![
            write("/a/x", 40),
            mkdir("/a/c"),
            renamed(to("/a/b/journaled", "/a/c/y")),
            removed("/a/staged"),
        ]),
        Op::Append("/a/b/chunks".into(), Write::whole(noise(1, 30).into())),
        renamed(to("/a", "/tree")),
        Op::Rollback("/tree/b/chunks".into(), 1),
        copied(to("/tree", "/copy")),
        removed("/tree"),
        removed("/copy/b"),
    ];
    let changes = ops.into_iter().zip(BOTH.into_iter().cycle());
    let mut story: Vec<Deed> = changes.map(|(op, how)| Deed::Change(op, how)).collect();
    story.insert(10, Deed::Gc);
    story.insert(8, Deed::Sync);
    story.push(Deed::Gc);
    story
}

#[test]
fn a_disk_that_lies_about_metadata_is_caught() {
    check_caught(Lie::OfTheMetadata, "");
}

#[test]
fn a_disk_that_lies_about_objects_is_caught() {
    for trouble in [
        Trouble::SyncLies,
        Trouble::SyncDirLies,
        Trouble::SyncAllLies,
    ] {
        check_caught(Lie::OfTheObjects(trouble), "stored content is missing");
    }
}

#[test]
fn a_store_that_makes_commits_durable_before_their_contents_is_caught() {
    check_caught(Lie::OfTheOrder, "stored content is missing");
}

/// These tests prove nothing if they find nothing where there is something.
fn check_caught(lie: Lie, finding: &str) {
    const LIARS: u64 = 12;
    let violations = (0..LIARS).filter_map(|seed| live(seed, lie).err());
    let caught = violations.filter(|violation| violation.contains(finding));
    let caught = caught.take(6).count();
    assert!(caught > 5, "{lie:?} was noticed {caught} times of {LIARS}");
}

/// Who is told that a directory is there, durably, has it after a power loss, whoever made it.
#[test]
fn a_durable_change_that_finds_all_done_keeps_what_it_found() {
    for seed in 0..10 {
        let mut random = StdRng::seed_from_u64(seed);
        let disks = Disks::new(&mut random, Lie::None);
        let mkdir = |durability| MkdirOptions {
            exist_ok: true,
            durability,
            ..MkdirOptions::default()
        };
        let clock = Arc::<ManualClock>::default();
        runtime().block_on(async {
            let stores = disks.stores(clock.clone()).unwrap();
            let zone = open(&stores, &tight_config(clock.clone())).await.unwrap();
            let files = zone.session(Context::system());
            for durability in [Durability::Relaxed, Durability::Sync] {
                files.mkdir("/a", mkdir(durability)).await.unwrap();
            }
            disks.power.off();
        });
        let disks = disks.after_power_loss(&mut random);
        runtime().block_on(async {
            let stores = disks.stores(clock.clone()).unwrap();
            let zone = open(&stores, &tight_config(clock.clone())).await.unwrap();
            let files = zone.session(Context::system());
            let exists = files.exists("/a", At::Latest).await;
            assert!(exists.unwrap(), "seed {seed}");
        });
    }
}

/// Who watches from a change that a power loss took back is told of every one since, and of no
/// other: its revision is not given to another change.
#[test]
fn a_watch_goes_on_from_a_revision_that_was_lost() {
    let mut lost = 0;
    for seed in 0..10 {
        let mut random = StdRng::seed_from_u64(seed);
        let disks = Disks::new(&mut random, Lie::None);
        let relaxed = MkdirOptions {
            durability: Durability::Relaxed,
            ..MkdirOptions::default()
        };
        let clock = Arc::<ManualClock>::default();
        let seen = runtime().block_on(async {
            let stores = disks.stores(clock.clone()).unwrap();
            let zone = open(&stores, &tight_config(clock.clone())).await.unwrap();
            let files = zone.session(Context::system());
            for path in ["/a", "/b", "/c"] {
                files.mkdir(path, relaxed).await.unwrap();
            }
            disks.power.off();
            files.revision().await.unwrap()
        });
        let disks = disks.after_power_loss(&mut random);
        runtime().block_on(async {
            let stores = disks.stores(clock.clone()).unwrap();
            let zone = open(&stores, &tight_config(clock.clone())).await.unwrap();
            let files = zone.session(Context::system());
            lost += u32::from(!files.exists("/c", At::Latest).await.unwrap());
            let mut watch = files.watch(FeedQuery {
                start: seen.into(),
                ..FeedQuery::default()
            });
            assert!(poll!(watch.next()).is_pending(), "seed {seed}");
            for path in ["/d", "/e"] {
                files.mkdir(path, relaxed).await.unwrap();
                let told = watch.next().await.unwrap().unwrap();
                assert_eq!(told.changes[0].path, path, "seed {seed}");
                assert!(told.revision > seen, "seed {seed}");
            }
        });
    }
    assert!(lost > 5, "only {lost} were lost");
}
