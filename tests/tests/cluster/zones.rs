//! Zones beside the root zone.

use std::time::Instant;

use nexus_tests::{Cluster, Home, Random, WAIT_MAX, run};

use super::{ask, patiently};

fn zones_on_disk(cluster: &Cluster, node: usize) -> usize {
    std::fs::read_dir(cluster.home(node).data().join("zones"))
        .unwrap()
        .count()
}

/// One zone is there before the cluster and one is made in it; both outlive that node, and one is destroyed on all.
#[test]
fn all_zones_outlive_the_node_that_they_began_on() {
    let (home, content) = (Home::new(), Random::new(4).content(2 << 20));
    let single = home.start();
    let own = single.cli().ok(["zone", "create", "old"]);
    single
        .http()
        .with_key(own.trim())
        .write("/f", content.clone())
        .ok();
    let key = single.key().to_owned();
    single.kill();

    let mut cluster = Cluster::founded_in(home, Some(&key));
    cluster.join(0);
    cluster.join(1);
    run(&mut cluster.command(2, &["transfer", &cluster.address(0)]));
    let cli = cluster.cli_at_any();
    cli.ok("zone create new --files 1".split(' '));
    cli.ok("write /zone:new/f of-new".split(' '));
    cluster.take(0).kill();

    let old = cluster.http(1).with_key(own.trim());
    assert!(ask(&old, "GET", "/api/v2/files/f", b"").ok().body == content);
    assert_eq!(cli.ok(["cat", "/zone:new/f"]), "of-new");
    assert!(
        cli.fails("write /zone:new/g more".split(' '))
            .contains("quota")
    );
    patiently(&cli, "zone destroy old --confirm old");
    cluster.start(0);
    let begin = Instant::now();
    while (0..3).any(|node| zones_on_disk(&cluster, node) != 1) {
        assert!(begin.elapsed() < WAIT_MAX, "a destroyed zone stays");
        cluster.wait_until_up_to_date(1, 0);
    }

    for node in [1, 2] {
        run(&mut cluster.command(0, &["remove", &cluster.address(node)]));
        cluster.take(node).kill();
    }
    assert_eq!(cli.ok(["cat", "/zone:new/f"]), "of-new");
}
