//! Tests what outlasts a split, a split that is killed, and the reuse of a zone's name.

use std::process::Stdio;

use nexus_tests::{Home, Node, Polling};

use crate::sharing::{key, ok, refused};

#[test]
fn idempotency_keys_and_versions_survive_and_a_lease_refuses_the_split() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), key(&node, "ann"));
    let append = |node: &Node<'_>, name: &str| {
        let http = node.http().with_key(&ann);
        let request = http.request("POST", "/api/v2/files/a/b/ledger");
        let request = request.header("idempotency-key", name).body(name);
        request.send().ok().json()
    };
    ok(&admin, "write -p /a/b/ledger 0");
    let first = append(&node, "1");
    ok(&admin, "locks acquire /a/b/ledger --ttl 1h");
    refused(&admin, "zones split /a", "a lock is held");
    ok(&admin, "locks force-unlock /a/b/ledger");
    ok(&admin, "zones split /a");
    let second = append(&node, "2");
    ok(&admin, "zones split /a/b --independent");
    assert!(node.stop().success());

    let node = home.start();
    assert_eq!([append(&node, "1"), append(&node, "2")], [first, second]);
    assert_eq!(ok(&node.cli(), "cat /a/b/ledger --version 3"), "012");
    assert_eq!(ok(&node.cli(), "cat /a/b/ledger"), "012");
}

/// Kills a node while a split waits for a lock. Returns `false` if the split had already given up, and
/// removed its zone.
fn kill_during_split(home: &Home, name: &str) -> bool {
    let node = home.start();
    let (admin, http) = (node.cli(), node.http());
    let mut split = admin.command(["zones", "split", &format!("/{name}")]);
    let mut split = split.stderr(Stdio::null()).spawn().unwrap();
    Polling::by_request().until("the file is copied", || {
        http.get(&format!("/zone:{name}/api/v2/files/f")).status == 200
            || split.try_wait().unwrap().is_some()
    });
    node.kill();
    split.kill().unwrap();
    split.wait().unwrap();
    let node = home.start();
    let top = node.http().get(&format!("/zone:{name}/api/v2/stat?path=/"));
    node.kill();
    top.status == 200
}

#[test]
fn a_killed_split_runs_again_but_destroys_no_other_zone() {
    let (home, names) = (Home::new(), ["left", "used", "other"]);
    let node = home.start();
    for name in names {
        ok(&node.cli(), &format!("write -p /{name}/f {name}"));
        ok(&node.cli(), &format!("locks acquire /{name}/f --ttl 1h"));
    }
    assert!(node.stop().success());
    for name in names {
        assert!((0..10).any(|_| kill_during_split(&home, name)), "{name}");
    }
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "write /zone:used/mine kept");
    ok(&admin, "zones destroy other --confirm other");
    ok(&admin, "zones create other");
    refused(&admin, "zones split /used", "changed since");
    refused(&admin, "zones split /other", "exists");
    assert_eq!(ok(&admin, "cat /zone:used/mine"), "kept");
    ok(&admin, "locks force-unlock /left/f");
    ok(&admin, "zones split /left");
    ok(&admin, "zones unmount /left");
    ok(&admin, "mkdir /left");
    refused(&admin, "zones split /left", "exists");
    assert_eq!(ok(&admin, "cat /zone:left/f"), "left");
}

#[test]
fn a_new_zone_gets_no_role_of_a_destroyed_one() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    for line in [
        "zones create library",
        "zones create trial",
        "--zone library mkdir /offer",
        "--zone library share /offer --with user:@trial/ann",
        "--zone library share /offer --with user:@root/bob",
        "zones destroy trial --confirm trial",
        "zones create trial",
    ] {
        ok(&admin, line);
    }
    let roles = ok(&admin, "--zone library who /offer");
    assert!(roles.contains("bob") && !roles.contains("ann"), "{roles}");
}
