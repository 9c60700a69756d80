//! Tests that members send changes through mounts without the leaders of the zones on the way.

use std::io::Write;

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::http::{Answer, file};
use nexus_tests::{Cluster, Http, Polling, Random};

use super::reads::{begin, head_of};
use super::{ask, patiently, read};

fn put(http: &Http, path: &str, content: &[u8]) -> Answer {
    ask(http, "PUT", &file(path), content)
}

/// Repeats a write until a follower relays it, and returns that follower and its response.
#[track_caller]
fn relayed(cluster: &Cluster, key: &str, path: &str, content: &[u8]) -> (usize, Answer) {
    let polling = Polling::by_request();
    loop {
        for node in [1, 0] {
            let answer = put(&cluster.http(node).with_key(key), path, content);
            if answer.header("x-nexus-cluster") == "follower" {
                return (node, answer);
            }
            assert!(polling.pause(), "nobody relays {path}: {}", answer.text());
        }
    }
}

/// Replaces the mount point with a directory after the follower has checked the upload's size beyond it.
fn check_upload_that_leaves_the_mount(cluster: &Cluster, key: &str) {
    let (admin, content) = (cluster.cli(0), vec![b'x'; 70_000]);
    let follower = cluster.doors(relayed(cluster, key, "/co/eng/f", b"text").0);
    let rest = "Content-Length: 70000\r\nExpect: 100-continue\r\n\r\n";
    let mut upload = begin(&follower, key, "PUT /api/v2/files/co/eng/late", rest);
    assert!(head_of(&mut upload).starts_with("HTTP/1.1 100"));
    patiently(&admin, "mv /co/eng /co/aside");
    patiently(&admin, "mkdir /co/eng");
    upload.get_mut().write_all(&content).unwrap();
    let head = head_of(&mut upload);
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
}

fn relayed_changes_follow_the_rules_above(cluster: &Cluster) {
    let (admin, large) = (cluster.cli(0), Random::new(3).content(1 << 20));
    for line in [
        "mkdir -p /co/eng/web",
        "zones split /co/eng",
        "zones split /co/eng/web",
        "ln -s ../out /co/eng/link",
        "write /co/out old",
    ] {
        patiently(&admin, line);
    }
    cluster.move_zone("eng", &[0]);
    cluster.move_zone("web", &[1]);
    let created = patiently(&admin, "keys create ann --rights read-write");
    let ann = created.trim();
    let relaying = || {
        let (node, _) = relayed(cluster, ann, "/co/eng/f", b"text");
        cluster.http(node).with_key(ann)
    };

    for path in ["/co/eng/large", "/co/eng/web/large"] {
        relayed(cluster, ann, path, &large).1.ok();
        assert!(read(cluster, 0, path) == large);
    }
    // The follower has read some of these bodies when it finds that they are for the leader.
    for content in [&b"small"[..], &large] {
        for (path, written) in [("/co/own", "/co/own"), ("/co/eng/link", "/co/out")] {
            put(&relaying(), path, content).ok();
            assert!(read(cluster, 0, written) == content);
        }
    }

    let follower = relaying();
    patiently(&admin, "share /co --with ann --as denied");
    assert_ne!(put(&follower, "/co/eng/web/f", b"text").status, 200);
    patiently(&admin, "unshare /co --with ann");
    patiently(&admin, "restrict /co");
    patiently(&admin, "share /co --with ann --as viewer");
    // The trail is a file of the leader, so an election can hide a refusal.
    Polling::by_process().until("the leader has a relayed refusal", || {
        let refused = relayed(cluster, ann, "/co/eng/web/refused", b"text").1;
        assert_eq!(refused.status, 403);
        let trail = ask(&cluster.http(0), "GET", "/api/v2/refusals", b"").text();
        trail.contains("/refused")
    });

    patiently(&admin, "share /co --with ann --as editor");
    patiently(&admin, "quota set /co --bytes 4500000");
    let refused = relayed(cluster, ann, "/co/eng/web/more", &large).1.text();
    assert!(refused.contains("quota"), "{refused}");

    let follower = relaying();
    patiently(&admin, "keys revoke ann");
    assert_eq!(put(&follower, "/co/eng/f", b"late").status, 401);
    assert_eq!(read(cluster, 0, "/co/eng/f"), b"text");

    check_upload_that_leaves_the_mount(cluster, cluster.key());
}

#[test]
fn a_follower_relays_changes() {
    relayed_changes_follow_the_rules_above(&Cluster::of(2));
}

#[test]
fn a_node_on_a_database_relays_changes() {
    let server = PostgresServer::start();
    relayed_changes_follow_the_rules_above(&Cluster::on_database(&server.uri("nexus"), 2));
}
