//! Tests the S3 driver with network faults.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use nexus_kernel::{Kind, ObjectStore, Outcome, PutOutcome};
use nexus_store_api::{Changed, Condition, ExternalStore};
use nexus_testkit::faults::{Fault, FaultyLink, ProxiedRequest};
use nexus_testkit::object_store::{IF_ABSENT, OVERWRITE, Store, body, collect, key, pattern};
use nexus_testkit::slow_line::{DEADLINE, SlowLine};

use super::*;

const BUSY: Fault = refused(503);
const BROKEN: Fault = refused(500);
const ALL: [Fault; 8] = [
    Fault::Delayed(Duration::from_millis(2)),
    BUSY,
    BROKEN,
    Fault::Lost,
    Fault::HalfAsked,
    Fault::AnswerLost,
    Fault::HalfAnswered,
    Fault::Twice,
];

const fn refused(status: u16) -> Fault {
    Fault::Refused {
        status,
        retry_after: None,
    }
}

/// Returns a store behind a faulty link. No faults are injected while the store is being opened.
async fn behind_a_link(part_bytes: usize) -> (S3Store, FaultyLink, Server) {
    let server = Server::start().await;
    let link = FaultyLink::to(server.address).await;
    let mut store = open(config(link.address())).await.unwrap();
    Arc::make_mut(&mut store.bucket).config.part_bytes = part_bytes;
    (store, link, server)
}

async fn read(store: &S3Store, name: &str) -> nexus_kernel::Result<Bytes> {
    collect(store.get(&key(name), None).await?.body).await
}

/// Whatever happens to the first attempt of a request, the next one does what was asked.
#[tokio::test]
async fn every_request_survives_every_fault() {
    let (store, link, server) = behind_a_link(1000).await;
    for (round, fault) in ALL.into_iter().enumerate() {
        let bytes = pattern(round as u8, 3500);
        for at in [0, 3, 5] {
            let fault_at = move || (0..=at).map(move |n| if n == at { fault } else { Fault::None });
            let name = format!("{round}/{at}");
            link.next(fault_at());
            let put = store.put(&key(&name), body(bytes.clone()), OVERWRITE).await;
            assert_eq!(
                put.unwrap(),
                PutOutcome::Stored { size: 3500 },
                "{fault:?} {at}"
            );
            link.next(fault_at());
            assert_eq!(read(&store, &name).await.unwrap(), bytes, "{fault:?}");
            link.next(fault_at());
            let copied = store.copy(&key(&name), &key("copy"), OVERWRITE).await;
            assert_eq!(copied.unwrap(), PutOutcome::Stored { size: 3500 });
            link.next(fault_at());
            assert_eq!(store.list(&name, None, 9).await.unwrap().objects.len(), 1);
            link.next(fault_at());
            assert!(store.delete(&key(&name)).await.unwrap(), "{fault:?}");
        }
    }
    assert_eq!(server.backend.keys().await, ["copy"]);
}

/// What makes an object visible: its only put, or the completion of its upload.
fn makes_visible(asked: &ProxiedRequest) -> bool {
    let in_parts = asked
        .uri
        .query()
        .is_some_and(|query| query.contains("uploadId"));
    asked.method == if in_parts { Method::POST } else { Method::PUT }
}

/// The next request that makes an object visible meets `fault`.
fn next_change(link: &FaultyLink, fault: Fault) {
    let mut faults = [fault].into_iter();
    link.choose(move |asked| match makes_visible(asked) {
        true => faults.next().unwrap_or(Fault::None),
        false => Fault::None,
    });
}

/// Who creates a blob is told so, also when the first answer was lost.
#[tokio::test]
async fn a_creator_whose_answer_was_lost_is_not_taken_for_another() {
    let (store, link, _server) = behind_a_link(1000).await;
    for (name, length) in [("small", 10), ("large", 3500)] {
        next_change(&link, Fault::AnswerLost);
        let key = key(name);
        let put = |seed| store.put(&key, body(pattern(seed, length)), IF_ABSENT);
        let size = length as u64;
        assert_eq!(put(1).await.unwrap(), PutOutcome::Stored { size });
        next_change(&link, Fault::AnswerLost);
        assert_eq!(put(2).await.unwrap(), PutOutcome::AlreadyExists);
        assert_eq!(read(&store, name).await.unwrap(), pattern(1, length));
    }
}

/// Nobody is told of a conflict with what they wrote themselves.
#[tokio::test]
async fn an_editor_has_no_conflict_with_an_own_attempt() {
    let (_, link, server) = behind_a_link(1000).await;
    let bucket = S3Bucket::open(config(link.address()), Arc::new(SystemEntropy)).await;
    let bucket = bucket.unwrap();
    let mut condition = Condition::Absent;
    for fault in [Fault::AnswerLost, Fault::Twice, Fault::AnswerLost] {
        next_change(&link, fault);
        let put = bucket.put("k", body("text"), &condition).await.unwrap();
        let Changed::Made(object) = put else {
            panic!("{fault:?}: {put:?}");
        };
        condition = Condition::Etag(object.etag);
    }
    assert_eq!(server.backend.keys().await, ["k"]);
}

/// A transfer that takes longer than the deadline succeeds as long as bytes move.
#[tokio::test]
async fn a_slow_line_carries_everything() {
    let server = Server::start().await;
    let line = SlowLine::to(server.address);
    let mut store = open(config(line.address())).await.unwrap();
    Arc::make_mut(&mut store.bucket).calls.deadline = DEADLINE;
    line.check(&(Arc::new(store) as Store)).await;
}

/// A store that says when to come back is left alone until then.
#[tokio::test]
async fn a_busy_store_is_asked_again_when_it_says() {
    let (store, link, _server) = behind_a_link(1000).await;
    link.next([Fault::Refused {
        status: 503,
        retry_after: Some(1),
    }]);
    let begin = Instant::now();
    store.list("", None, 1).await.unwrap();
    assert!(begin.elapsed() >= Duration::from_secs(1));
}

/// A reader whose connection ends goes on where it was, and never mixes two contents.
#[tokio::test]
async fn a_read_goes_on_where_it_was_cut() {
    let (store, link, _server) = behind_a_link(8 << 20).await;
    let bytes = pattern(1, 3 << 20);
    let k = key("k");
    let put = |bytes: Bytes| store.put(&k, body(bytes), OVERWRITE);
    put(bytes.clone()).await.unwrap();
    link.next([Fault::HalfAnswered, Fault::HalfAnswered, Fault::Lost]);
    let open = store.get(&key("k"), Some(1..3_000_000)).await.unwrap();
    assert!(collect(open.body).await.unwrap() == bytes[1..3_000_000]);
    link.next([Fault::HalfAnswered]);
    let open = store.get(&key("k"), None).await.unwrap();
    put(pattern(2, 3 << 20)).await.unwrap();
    let replaced = collect(open.body).await.unwrap_err();
    assert!(replaced.message().contains("replaced"), "{replaced}");
}

/// A store that went away is told in time, and a change that it may have made is told as that.
#[tokio::test]
async fn a_store_that_went_away_is_told_and_comes_back() {
    let (mut store, link, _server) = behind_a_link(8 << 20).await;
    Arc::make_mut(&mut store.bucket).calls.deadline = Duration::from_millis(200);
    for fault in [Fault::AnswerLost, Fault::Unanswered, BUSY] {
        link.choose(move |_| fault);
        let put = store.put(&key("k"), body("text"), OVERWRITE).await;
        let failed = put.unwrap_err();
        assert_eq!(failed.kind(), Kind::Unavailable);
        let maybe_made = fault != BUSY;
        assert_eq!(
            failed.outcome() == Outcome::Unknown,
            maybe_made,
            "{fault:?}"
        );
        assert_eq!(
            store.head(&key("k")).await.unwrap_err().kind(),
            Kind::Unavailable
        );
        link.heal();
        store.put(&key("k"), body("text"), OVERWRITE).await.unwrap();
    }
}

/// Whatever is lost on the way, nothing that was acknowledged is missing and nothing half is visible.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_missing_and_nothing_half_is_visible() {
    for seed in 0..3 {
        let (store, link, server) = behind_a_link(2000).await;
        link.at_random(seed, 4, &ALL);
        let changes = (0..24).map(|at| change(&store, seed, at));
        let expected: Vec<Option<Expected>> = join_all(changes).await;
        link.heal();
        let expected: Vec<Expected> = expected.into_iter().flatten().collect();
        for (name, bytes) in &expected {
            assert_eq!(
                read(&store, name).await.unwrap(),
                bytes,
                "seed {seed}: {name}"
            );
        }
        let names: Vec<String> = expected.into_iter().map(|(name, _)| name).collect();
        assert_eq!(server.backend.keys().await, names, "seed {seed}");
    }
}

type Expected = (String, Bytes);

/// Creates a blob, replaces every second and removes every third. Tells what should be there.
async fn change(store: &S3Store, seed: u64, at: usize) -> Option<Expected> {
    let name = format!("blob/{at:02}");
    let bytes = |version: usize| pattern(seed as u8 ^ version as u8, at * 400 + version);
    let key = key(&name);
    let put = |bytes, options| store.put(&key, body(bytes), options);
    let created = put(bytes(1), IF_ABSENT).await.unwrap();
    assert_ne!(created, PutOutcome::Stored { size: 0 });
    let mut version = 1;
    if at.is_multiple_of(2) {
        put(bytes(2), OVERWRITE).await.unwrap();
        version = 2;
    }
    if at.is_multiple_of(3) {
        assert!(store.delete(&key).await.unwrap(), "{name}");
        return None;
    }
    Some((name, bytes(version)))
}
