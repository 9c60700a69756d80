//! Tests large reads and writes through shared memory and through the node's buffer pool.

use std::fs;

use nexus_tests::{Home, Random};

use super::{Remote, requests};
use crate::sharing::ok;

#[test]
fn large_reads_and_writes_bypass_the_connection_also_below_a_mounted_zone() {
    let home = Home::new();
    let node = home.start();
    ok(&node.cli(), "zone create team --at /team");
    let content = Random::new(1).content((9 << 20) + 77).to_vec();
    let remote = Remote::mount_with(node.cli(), &["--shared-memory"]);
    for top in ["", "team/"] {
        let before = ["ReadShared", "WriteShared"].map(|method| requests(&node, &[method]));
        node.http()
            .write(&format!("/{top}theirs"), content.clone())
            .ok();
        assert!(fs::read(remote.path(&format!("{top}theirs"))).unwrap() == content);
        fs::write(remote.path(&format!("{top}ours")), &content).unwrap();
        assert!(node.http().read(&format!("/{top}ours")).ok().body == content);
        assert!(requests(&node, &["ReadShared"]) >= before[0] + 8);
        assert!(requests(&node, &["WriteShared"]) >= before[1] + 2);
    }
    remote.unmount();
}

#[test]
fn a_full_buffer_pool_overflows_to_the_heap_and_the_metrics_say_so() {
    let home = Home::new();
    let node = home.start_with(&[
        ("NEXUS_MEMORY_BUFFERS", "pool"),
        ("NEXUS_MEMORY_BUFFER_POOL", "9MiB"),
    ]);
    let content = Random::new(2).content(20 << 20).to_vec();
    node.http().write("/large", content.clone()).ok();
    assert!(node.http().read("/large").ok().body == content);
    let metrics = node.http().get("/metrics").ok().text();
    let value = |name: &str| {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().trim().parse::<f64>().unwrap() as u64
    };
    assert!(value("nexus_buffers_pooled_total") > 0);
    assert!(value("nexus_buffers_from_heap_total") > 0);
    assert!((8 << 20..=9 << 20).contains(&value("nexus_buffers_resident_bytes")));
}
