//! Tests for zones that are spread over the members, with Raft and with a database.

use std::sync::atomic::{AtomicBool, Ordering};

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cli, Cluster, Polling, Process, Random, WAIT_MAX, run};
use rustix::process::Signal;

use super::{ask, patiently, signal};

#[track_caller]
fn wait_until_stored_on(cluster: &Cluster, expected: [bool; 4]) {
    let stores = |node| {
        std::fs::read_dir(cluster.home(node).data().join("zones"))
            .is_ok_and(|mut all| all.next().is_some())
    };
    let polling = Polling::by_process();
    while [0, 1, 2, 3].map(stores) != expected {
        assert!(polling.pause(), "{:?}", [0, 1, 2, 3].map(stores));
    }
}

/// Appends to a file through member `at` while `change` runs, and checks that each line is there once.
#[track_caller]
pub(super) fn appending_during(cluster: &Cluster, at: usize, key: &str, change: impl FnOnce()) {
    let (cli, is_done) = (
        Cli::new(&format!("http://{}", cluster.doors(at)), key),
        AtomicBool::new(false),
    );
    cli.ok(["write", "/log", ""]);
    let expected = std::thread::scope(|scope| {
        let lines = (0..)
            .take_while(|_| !is_done.load(Ordering::Relaxed))
            .map(|n| format!("{n},"));
        let writer = scope.spawn(|| {
            lines
                .inspect(|line| drop(cli.ok(["write", "--append", "/log", line])))
                .collect::<String>()
        });
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(change));
        is_done.store(true, Ordering::Relaxed);
        changed.and(writer.join()).unwrap()
    });
    assert_eq!(cli.ok(["cat", "/log"]), expected);
}

#[test]
fn a_zone_moves_while_it_is_written_and_outlives_its_nodes() {
    let (mut cluster, content) = (Cluster::of(4), Random::new(8).content(1 << 20));
    let key = patiently(&cluster.cli(0), "zone create team")
        .trim()
        .to_owned();
    let own = cluster.http(0).with_key(&key);
    cluster.move_zone("team", &[1, 0, 2]);
    let written = ask(&own, "PUT", "/api/v2/files/large", &content).ok();
    assert_ne!(
        written.header("x-nexus-leader"),
        written.header("x-nexus-node")
    );
    appending_during(&cluster, 0, &key, || cluster.move_zone("team", &[3, 1, 2]));
    wait_until_stored_on(&cluster, [false, true, true, true]);

    cluster.take(3).kill();
    assert!(ask(&own, "GET", "/api/v2/files/large", b"").ok().body == content);
    let refused = cluster
        .cli(0)
        .fails(["zone", "move", "team", "--to", &cluster.address(3)]);
    assert!(refused.contains("is down"), "{refused}");
    assert!(patiently(&cluster.cli(0), "zones placement").contains("fewer running replicas"));
    run(&mut cluster.command(0, &["remove", &cluster.address(3)]));
    cluster.take(1).kill();
    ask(&own, "PUT", "/api/v2/files/after", b"text").ok();
}

#[test]
fn every_node_on_a_database_works_and_none_is_needed() {
    let mut server = PostgresServer::start();
    let mut cluster = Cluster::on_database(&server.uri("nexus"), 3);
    let admin = cluster.cli(0);
    let key = admin
        .ok("zone create team --at /team".split(' '))
        .trim()
        .to_owned();
    let own = cluster.http(0).with_key(&key);
    cluster.move_zone("team", &[2]);
    appending_during(&cluster, 0, &key, || cluster.move_zone("team", &[1]));

    let watch = Process::start(
        &mut cluster
            .cli(2)
            .command("--zone team watch --after 0".split(' ')),
    );
    admin.ok("write /team/f old".split(' '));
    watch.wait_for_line("the write", WAIT_MAX, |line| line.find("/f"));

    let tree = Process::start(&mut cluster.cli(2).command("--json watch --mounts /".split(' ')));
    tree.wait_for_line("the first cursor", WAIT_MAX, |line| line.find("cursor"));
    let backups = tempfile::tempdir().unwrap();
    admin.ok(["backup", backups.path().to_str().unwrap(), "--check"]);
    cluster.move_zone("team", &[1]);

    // A paused leader loses its lease, and then answers nothing from before.
    signal(cluster.process(1), Signal::STOP);
    ask(&own, "PUT", "/api/v2/files/f", b"new").ok();
    signal(cluster.process(1), Signal::CONT);
    let read = |cluster: &Cluster, node| {
        ask(&cluster.http(node), "GET", "/api/v2/files/team/f", b"")
            .ok()
            .text()
    };
    assert_eq!(
        ask(
            &cluster.http(1).with_key(&key),
            "GET",
            "/api/v2/files/f",
            b""
        )
        .text(),
        "new"
    );

    server.kill();
    server.restart();
    assert_eq!(read(&cluster, 2), "new");
    cluster.take(0).kill();
    assert!(cluster.take(1).terminate().success());
    assert_eq!(read(&cluster, 2), "new");
    patiently(&cluster.cli(2), "write /team/last text");
    tree.wait_for_line("the last write", WAIT_MAX, |line| line.find("/team/last"));
    patiently(&cluster.cli(2), "zone unmount /team");
    patiently(&cluster.cli(2), "zone destroy team --confirm team");
    assert_eq!(
        server.psql("boss", "SELECT count(*) FROM nexus_store_zones"),
        "1"
    );
}

#[test]
fn zones_on_different_members_form_one_tree_and_obey_the_root_zone() {
    let cluster = Cluster::of(3);
    let admin = cluster.cli(2);
    let ok = |line: &str| admin.ok(line.split(' ')).trim().to_owned();
    let own = ok("zone create outer --at /outer");
    cluster.move_zone("outer", &[1]);
    ok("write -p /outer/inner/f needle");
    ok("zone split /outer/inner");
    assert!(
        admin
            .ok(["--zone", "inner", "sql", "SELECT path FROM files"])
            .contains("/f")
    );
    cluster.move_zone("inner", &[2]);
    assert_eq!(ok("grep -l needle /"), "/outer/inner/f");
    assert!(
        admin
            .fails("zone destroy inner --confirm inner".split(' '))
            .contains("still mounted")
    );
    ok("zone update inner --files 1");
    assert!(
        admin
            .fails("write /outer/inner/g more".split(' '))
            .contains("quota")
    );

    let stranger = cluster
        .http(1)
        .with_key(&ok("keys create stranger --rights read-write"));
    assert_ne!(stranger.read("/outer/inner/f").status, 200);
    assert_eq!(stranger.get("/zone:inner/api/v2/files/f").status, 403);
    assert_eq!(
        cluster
            .http(1)
            .with_key(&own)
            .get("/api/v2/cluster/placement")
            .status,
        403
    );
    cluster.move_zone("inner", &[0]);
    crate::automation::until(&admin, "--zone inner refusals", |all| {
        all.contains("stranger")
    });
    // Only another member may say who is calling.
    let claiming = cluster
        .http(0)
        .without_key()
        .request("GET", "/zone:inner/api/v2/files/f");
    assert_eq!(
        claiming
            .header("x-nexus-member-caller", "e30")
            .send()
            .status,
        401
    );
    assert_eq!(
        cluster
            .http(1)
            .request("POST", "/member")
            .body("\"Drain\"\n")
            .send()
            .status,
        404
    );

    let visitor = Cli::new(&cluster.url(), &ok("keys create visitor --rights admin"));
    let watch = Process::start(
        &mut visitor.command("--zone inner watch".split(' ').chain(["--after", "0"])),
    );
    watch.wait_for_line("the file", WAIT_MAX, |line| line.find("/f"));
    ok("keys revoke visitor");
    assert!(visitor.fails(["cat", "/zone:inner/f"]).contains("revoked"));
    assert!(!watch.wait_for_end(WAIT_MAX).success());
}

#[test]
fn a_wait_for_a_lock_follows_its_zone() {
    let cluster = Cluster::of(2);
    let own = Cli::new(
        &cluster.url(),
        patiently(&cluster.cli(0), "zone create team").trim(),
    );
    cluster.move_zone("team", &[0]);
    let fence = own.ok("locks acquire name:job --ttl 1h".split(' '));
    let before = own.ok("--json locks list".split(' '));
    let waiter =
        Process::start(&mut own.command("locks run name:job --wait 1h -- true".split(' ')));
    crate::automation::until(&own, "--json locks list", |now| now != before);
    cluster.move_zone("team", &[1]);
    own.ok([
        "locks",
        "release",
        "name:job",
        fence.split(' ').next().unwrap(),
    ]);
    assert!(waiter.wait_for_end(WAIT_MAX).success());
}

#[test]
fn a_zone_that_the_survivor_of_a_cluster_lacks_says_so_and_can_be_destroyed() {
    let mut cluster = Cluster::of(4);
    let zones = ["a", "b", "c", "d"];
    for zone in zones {
        patiently(&cluster.cli(0), &format!("zone create {zone}"));
        cluster.move_zone(zone, &[1, 2, 3]);
    }
    wait_until_stored_on(&cluster, [false, true, true, true]);
    (0..4).for_each(|node| cluster.take(node).kill());
    run(&mut cluster.command(0, &["recover", "--apply"]));
    cluster.start(0);
    patiently(&cluster.cli(0), "ls /");
    for zone in zones {
        let said = cluster.cli(0).fails(["--zone", zone, "ls"]);
        assert!(said.contains("no member of the cluster has"), "{said}");
        cluster
            .cli(0)
            .ok(["zone", "destroy", zone, "--confirm", zone]);
    }
}
