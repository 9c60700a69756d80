//! Checks that a cluster loses no acknowledged write when writeback fails on a member's disk.

use std::collections::BTreeMap;
use std::time::Instant;

use nexus_tests::http::file;
use nexus_tests::{Cluster, Home, Random, WAIT_MAX, run};

use super::disk::ThinDisk;

/// Writes a file through the first member, and records it in `kept` if the write is acknowledged.
fn write(cluster: &Cluster, kept: &mut BTreeMap<String, Vec<u8>>, path: String) -> bool {
    let content = Random::new(kept.len() as u64).content(300_000).to_vec();
    let answer = cluster
        .http(0)
        .request("PUT", &file(&path))
        .body(content.clone())
        .try_send();
    let is_acknowledged = answer.is_ok_and(|answer| answer.status < 300);
    kept.extend(is_acknowledged.then_some((path, content)));
    is_acknowledged
}

fn insist(cluster: &Cluster, kept: &mut BTreeMap<String, Vec<u8>>, path: &str) {
    let begin = Instant::now();
    while !write(cluster, kept, path.to_owned()) {
        assert!(begin.elapsed() < WAIT_MAX, "{}", cluster.process(0).log());
    }
}

/// The leader's disk fails during writes, and the leader stops. The other members are removed at
/// the end, so the final reads all come from that disk.
fn nothing_acknowledged_is_lost(nodes: usize) {
    let (disk, home, mut kept) = (ThinDisk::promising(800 << 20), Home::new(), BTreeMap::new());
    let data = disk.files().join("data");
    std::fs::create_dir(&data).expect("there is room");
    std::os::unix::fs::symlink(data, home.data()).expect("the home is empty");
    let mut cluster = Cluster::founded_in(home, None);
    (1..nodes).for_each(|_| _ = cluster.join(0));
    insist(&cluster, &mut kept, "/before");

    disk.fill();
    assert!((0..100).any(|number| !write(&cluster, &mut kept, format!("/full-{number}"))));
    assert!(!cluster.take(0).wait_for_end(WAIT_MAX).success());
    disk.free();
    disk.remount();
    cluster.start(0);
    insist(&cluster, &mut kept, "/after");
    cluster.wait_until_up_to_date(0, 0);
    for other in 1..nodes {
        run(&mut cluster.command(0, &["remove", &cluster.address(other)]));
    }

    (0..nodes).for_each(|node| cluster.take(node).kill());
    disk.remount();
    cluster.start(0);
    insist(&cluster, &mut kept, "/last");
    for (path, content) in kept {
        assert!(cluster.http(0).read(&path).ok().body == content, "{path}");
    }
}

#[test]
fn what_one_member_acknowledged_survives_a_write_that_fails_late() {
    nothing_acknowledged_is_lost(1);
}

#[test]
fn what_three_members_acknowledged_survives_a_write_that_fails_late() {
    nothing_acknowledged_is_lost(3);
}
