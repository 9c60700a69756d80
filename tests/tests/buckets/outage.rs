//! Tests for a node whose bucket is temporarily unreachable.

use std::sync::mpsc::{self, Receiver};
use std::thread;

use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_tests::{Home, Node, Polling, Random, WAIT_MAX};

use super::{CREDENTIALS, Files, S3, lose_cache, uri};
use crate::doctor::{risks, wait_for_risk};

/// A bucket behind a network link that the test can interrupt.
struct Distant {
    link: FaultyLink,
    _s3: S3,
}

impl Distant {
    fn start() -> Self {
        let s3 = S3::start();
        let link = s3.runtime.block_on(FaultyLink::to(s3.server.address));
        Self { link, _s3: s3 }
    }

    fn node<'home>(&self, home: &'home Home, durability: &str) -> Node<'home> {
        let store = uri(self.link.address(), "contents");
        let settings = [
            ("NEXUS_OBJECT_STORE", &*store),
            ("NEXUS_OBJECT_DURABILITY", durability),
        ];
        home.start_with(&[CREDENTIALS, settings].concat())
    }

    /// Drops all further requests, and returns a channel that receives a message for each dropped
    /// upload.
    fn go_away(&self) -> Receiver<()> {
        let (tell, lost) = mpsc::channel();
        self.link.choose(move |asked| {
            if asked.method == "PUT" {
                // The test may already have dropped the receiver.
                let _ = tell.send(());
            }
            Fault::Lost
        });
        lost
    }
}

/// While its bucket is away a node reads what it has on its disk, and a write waits until the bucket is
/// back and has it.
#[test]
fn a_write_waits_for_a_bucket_that_is_away() {
    let (bucket, home) = (Distant::start(), Home::new());
    let node = bucket.node(&home, "remote");
    let files = Files::write_to(&node);
    // So that nothing is in memory.
    assert!(node.stop().success());
    let node = bucket.node(&home, "remote");

    let lost = bucket.go_away();
    let content = Random::new(99).content(20_000);
    let (http, sent) = (node.http(), content.clone());
    let write = thread::spawn(move || http.write("/late", sent).ok());
    lost.recv_timeout(WAIT_MAX).expect("the node tries");
    files.assert_on(&node);
    assert!(!write.is_finished());
    bucket.link.heal();
    write.join().expect("the write succeeds");

    node.kill();
    lose_cache(&home);
    let node = bucket.node(&home, "remote");
    files.assert_on(&node);
    assert!(node.http().read("/late").ok().body == content);
}

/// A node that acknowledges by its journal goes on while its bucket is away, and uploads afterwards, also
/// if it was killed in between.
#[test]
fn what_was_written_while_a_bucket_was_away_reaches_it() {
    let (bucket, home) = (Distant::start(), Home::new());
    let node = bucket.node(&home, "journal");
    bucket.link.choose(|asked| match asked.method == "PUT" {
        true => Fault::Refused {
            status: 403,
            retry_after: None,
        },
        false => Fault::None,
    });
    node.http()
        .write("/refused", Random::new(99).content(20_000))
        .ok();
    wait_for_risk(&node.cli(), "bucket", "Uploads to the bucket fail");
    bucket.link.heal();
    Polling::by_request().until("uploads work again", || {
        !node
            .http()
            .get("/api/v2/problems")
            .ok()
            .text()
            .contains("Uploads")
    });

    let lost = bucket.go_away();
    let files = Files::write_to(&node);
    lost.recv_timeout(WAIT_MAX).expect("the node tries");
    files.assert_on(&node);
    let found = risks(&node.cli(), "backup,settings");
    let problem = found[0]["problem"].to_string();
    assert!(problem.contains("cannot read its bucket"), "{problem}");
    node.kill();

    bucket.link.heal();
    let node = bucket.node(&home, "journal");
    let metrics = || node.http().get("/metrics").ok().text();
    let polling = Polling::by_request();
    while !metrics().contains("bucket_waiting_blobs 0.0\n") {
        assert!(polling.pause(), "{}", metrics());
    }
    node.kill();
    lose_cache(&home);
    files.assert_on(&bucket.node(&home, "journal"));
}
