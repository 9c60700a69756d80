//! Tests for restoring from a backup in a cluster: one zone while the cluster runs, and all zones
//! after the cluster is lost.

use nexus_tests::{Cli, Cluster, Home};

use super::{Folder, assert_filled, fill, json, restored};

/// Runs a command and retries it on failure, because on a busy machine the leader may change during
/// the command.
#[track_caller]
fn with_retries(cli: &Cli, arguments: &[&str]) {
    if !(0..5).any(|_| cli.run(arguments).status.success()) {
        cli.ok(arguments);
    }
}

#[test]
fn a_cluster_gets_one_zone_back_while_it_runs_and_all_zones_after_it_is_lost() {
    let (home, folder) = (Home::new(), Folder::new());
    let single = home.start();
    let (tenant, key) = (fill(&single.cli()), single.key().to_owned());
    single.kill();
    let mut cluster = Cluster::founded_in(home, Some(&key));
    cluster.join(0);
    cluster.join(0);
    let (cli, acme) = (cluster.cli_at_any(), Cli::new(&cluster.url(), &tenant));
    let follower = cluster.cli((cluster.leader(0) + 1) % 3);
    let leaver = acme.ok("keys create leaver --rights read-write".split(' '));
    with_retries(&follower, &["backup", folder.name(), "--check"]);
    acme.ok(["keys", "revoke", "leaver"]);

    acme.ok(["rm", "/large"]);
    cli.ok(["write", "/later", "stays"]);
    let restore = [
        "zone",
        "restore",
        "acme",
        "--replace",
        "--from",
        folder.name(),
    ];
    with_retries(&follower, &restore);
    // Kill the member that imported the zone immediately. The other members must already have the
    // zone.
    cluster.take(cluster.leader(0)).kill();
    with_retries(&acme, &["verify"]);
    assert_filled(&acme, 2);
    Cli::new(&cluster.url(), leaver.trim()).fails(["cat", "/small"]);
    assert_eq!(cli.ok(["cat", "/later"]), "stays");
    acme.ok(["write", "/after", "written"]);
    let last = &json(&cli, &["backup", "status"])["last"];
    assert_eq!(last["destination"], folder.name());
    with_retries(&cli, &["backup", folder.name()]);
    drop(cluster);

    let mut new = Cluster::founded_in(restored(&key, &[], &[folder.name()]), Some(&key));
    new.join(0);
    let acme = Cli::new(&new.url(), &tenant);
    with_retries(&acme, &["verify"]);
    assert_filled(&new.cli_at_any(), 1);
    assert_filled(&acme, 2);
    assert_eq!(acme.ok(["cat", "/after"]), "written");
}
