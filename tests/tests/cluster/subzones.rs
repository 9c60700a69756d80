//! Tests splits and subzones while a member is down.

use nexus_tests::http::{Answer, file};
use nexus_tests::{Cluster, Polling};
use serde_json::{Value, json};

use super::{ask, patiently, read, write};

/// Repeats a request until the response shows that the root zone has served it.
#[track_caller]
fn post_until(
    cluster: &Cluster,
    target: &str,
    body: &Value,
    is_served: fn(&Answer) -> bool,
) -> Answer {
    let polling = Polling::by_request();
    loop {
        let answer = cluster.http(0).post(target, body);
        if is_served(&answer) {
            return answer;
        }
        assert!(polling.pause(), "{target}: {}", answer.text());
    }
}

#[test]
fn a_subzone_that_is_down_is_named_and_returns_with_the_new_roles() {
    let one_replica = [("NEXUS_CLUSTER_REPLICAS", "1")];
    let mut cluster = Cluster::of_with(3, &one_replica);
    let admin = cluster.cli(0);
    let keys = [
        "keys create ann --rights read-write",
        "--zone eng keys create eve --rights read-write",
    ];
    for line in [
        "write -p /co/eng/f old",
        "write /co/f old",
        "zones split /co/eng",
        "zones mount eng /twice",
        "snapshots create /co early",
    ] {
        patiently(&admin, line);
    }
    let [ann, eve] = keys.map(|line| cluster.http(0).with_key(patiently(&admin, line).trim()));
    let read_inside = || {
        [(&eve, "/f"), (&ann, "/twice/f"), (&ann, "/co/eng/f")]
            .map(|(http, path)| ask(http, "GET", &file(path), b"").status == 200)
    };
    assert_eq!(read_inside(), [true; 3]);
    write(&cluster, 0, "/co/f", b"new");
    cluster.move_zone("eng", &[2]);
    Polling::by_process().until("only one member has the subzone", || {
        [0, 1].into_iter().all(|node| {
            let zones = std::fs::read_dir(cluster.home(node).data().join("zones"));
            !zones.is_ok_and(|mut all| all.next().is_some())
        })
    });
    cluster.take(2).kill();

    let directory = json!({"path": "/co"});
    let refused = post_until(&cluster, "/api/v2/snapshots", &directory, |it| {
        it.status == 200 || it.text().contains("/co/eng")
    });
    assert!(
        refused.text().contains("no snapshot was created"),
        "{}",
        refused.text()
    );
    let restore = json!({"path": "/co", "at": "early"});
    assert_ne!(
        cluster.http(0).post("/api/v2/restore", &restore).status,
        200
    );
    assert_eq!(read(&cluster, 0, "/co/f"), b"new");
    let restricted = post_until(&cluster, "/api/v2/shares/restrict", &directory, |it| {
        it.status == 200
    });
    assert!(restricted.header("x-nexus-left-out").contains("/co"));

    cluster.start_with(2, &one_replica);
    assert_eq!(read_inside(), [false; 3]);
    assert_eq!(read(&cluster, 0, "/co/eng/f"), b"old");
}

#[test]
fn a_split_warns_of_a_member_whose_version_is_unknown() {
    let mut cluster = Cluster::of(3);
    cluster.take(2).kill();
    let (admin, polling) = (cluster.cli(0), Polling::by_process());
    // A split fails while the dead member is still expected to lead. Its outcome may be unknown.
    for number in 0..u32::MAX {
        admin.ok_patiently(["mkdir", "-p", &format!("/part{number}")]);
        let split = admin.run(["zones", "split", &format!("/part{number}")]);
        let said = String::from_utf8_lossy(&split.stderr);
        if split.status.success() {
            assert!(said.contains("which version"), "{said}");
            assert!(said.contains(&cluster.address(2)), "{said}");
            return;
        }
        assert!(polling.pause(), "{said}");
    }
}
