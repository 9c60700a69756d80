//! Tests a node with several zones: their isolation, creation, destruction and quotas.

use nexus_tests::Home;
use serde_json::json;

use crate::sharing::{key, ok, refused};

/// In every protocol, a key can access only its own zone. Root administrators can access all zones.
#[test]
fn zones_know_nothing_of_each_other() {
    let home = Home::new();
    let node = home.start();
    let keys = ["a", "b"].map(|zone| ok(&node.cli(), &format!("zone create {zone}")));
    ok(&node.cli(), "write /f of-root");
    ok(&node.cli_with(&keys[0]), "write /f of-a");
    ok(&node.cli(), "write /zone:b/g of-b");
    ok(&node.cli(), "mv /zone:b/g /zone:b/f");
    node.kill();

    let node = home.start();
    let (root, a, http) = (
        node.cli(),
        node.cli_with(&keys[0]),
        node.http().with_key(&keys[0]),
    );
    assert_eq!(ok(&a, "cat /f"), "of-a");
    assert_eq!(http.read("/f").ok().text(), "of-a");
    assert_eq!(
        http.rpc("stat", &json!({"path": "/f"}))["result"]["size"],
        4
    );
    assert!(
        !a.ok(["sql", "select actor from operations"])
            .contains("@root")
    );
    assert!(ok(&root, "log --zone b").contains("user:admin@root"));
    assert_eq!(
        node.http().get("/zone:b/api/v2/files/f").ok().text(),
        "of-b"
    );
    for zone in ["b", "root", "none"] {
        refused(&a, &format!("cat /zone:{zone}/f"), "another zone");
        assert_eq!(
            http.get(&format!("/zone:{zone}/api/v2/files/f")).status,
            403
        );
    }
    for other in ["", ".b", ".root", ".none"] {
        assert_eq!(
            http.with_key(&keys[0].replace(".a", other))
                .read("/f")
                .status,
            401
        );
    }
    refused(
        &node.cli_with(&key(&node, "ann")),
        "cat /zone:a/f",
        "another zone",
    );
    refused(&root, "write /zone:none/f x", "no such zone");
    refused(&root, "write /zone:a/f /zone:a/f", "ambiguous");
    refused(&a, "users add admin@root", "another name");
    refused(&root, "cp nx:/zone:a/f nx:/copy", "one zone");
}

#[test]
fn only_the_root_zone_makes_and_destroys_zones() {
    let home = Home::new();
    let node = home.start();
    let root = node.cli();
    let [key, _] = ["a", "b"].map(|zone| ok(&root, &format!("zone create {zone}")));
    let (a, http) = (node.cli_with(&key), node.http().with_key(&key));
    ok(&a, "write /f of-a");
    for line in [
        "zone list",
        "zone create c",
        "zone show b",
        "zone set a --files 0",
        "zone destroy a --confirm a",
    ] {
        refused(&a, line, "root zone");
    }
    for (name, words) in [
        ("a", "a zone with this name already exists"),
        ("../x", "lower-case letters"),
        ("root", "always exists"),
    ] {
        refused(&root, &format!("zone create {name}"), words);
    }

    refused(&root, "zone destroy a", "repeat its name");
    ok(&root, "zone destroy a --confirm a");
    assert_eq!(home.data().join("zones").read_dir().unwrap().count(), 1);
    let anew = node.cli_with(&ok(&root, "zone create a"));
    assert_eq!(
        (ok(&anew, "ls /"), http.read("/f").status),
        (String::new(), 401)
    );
    assert!(node.stop().success());
}

/// Writers that race end exactly at the quota, which holds after a kill, and a removal makes room.
#[test]
fn a_quota_is_kept_in_the_commit() {
    let home = Home::new();
    let node = home.start();
    let key = ok(&node.cli(), "zone create a --files 20 --bytes 1kB");
    let http = &node.http().with_key(&key);
    std::thread::scope(|scope| {
        for writer in 0..8 {
            scope.spawn(move || {
                (0..10).for_each(|i| _ = http.write(&format!("/{writer}-{i}"), "ten bytes."));
            });
        }
    });
    node.kill();

    let node = home.start();
    let (a, http) = (node.cli_with(&key), node.http().with_key(&key));
    let names = ok(&a, "ls /");
    assert_eq!(names.lines().count(), 20);
    assert!(ok(&a, "zone show").contains("20 of 20 files, 200 B"));
    refused(&a, "mkdir /more", "quota");
    ok(&a, &format!("rm {}", names.lines().next().unwrap()));
    assert!(
        http.write("/large", [0; 811])
            .text()
            .contains("quota_bytes")
    );
    http.write("/large", [0; 810]).ok();
    ok(&node.cli(), "zone set a --files 0 --bytes 10");
    ok(&a, "mkdir /more");
    http.write("/large", [0; 500]).ok();
    let link = ok(&a, "links create /large").replace(node.url(), "");
    ok(&node.cli(), "zone set a --rate 1");
    assert!((0..100).any(|_| http.without_key().get(&link).status == 429));
    assert!((0..100).any(|_| http.read("/large").status == 429));
    (0..10).for_each(|_| _ = node.http().get("/zone:a/api/v2/keys").ok());
    refused(&node.cli(), "zone export a", "takes a file");
}

#[test]
fn a_rate_limit_behind_a_mount_makes_clients_wait() {
    let (home, copy) = (Home::new(), tempfile::tempdir().unwrap());
    let node = home.start();
    ok(&node.cli(), "zone create a --at /a");
    ok(&node.cli(), "write -p /a/d/f text");
    ok(&node.cli(), "zone set a --rate 2");
    let refusal = (0..100)
        .map(|_| node.http().read("/a/d/f"))
        .find(|it| it.status != 200)
        .unwrap();
    assert_eq!((refusal.status, refusal.header("retry-after")), (429, "1"));
    ok(
        &node.cli(),
        &format!("cp -r nx:/a/d {}/d", copy.path().display()),
    );
    assert_eq!(std::fs::read(copy.path().join("d/f")).unwrap(), b"text");
}

#[test]
fn a_key_file_on_the_command_line_overrides_the_key_in_the_environment() {
    let (home, file) = (Home::new(), tempfile::NamedTempFile::new().unwrap());
    let node = home.start();
    std::fs::write(&file, ok(&node.cli(), "zone create other")).unwrap();
    let flag = format!("--key-file {}", file.path().display());
    for line in [format!("{flag} status"), format!("status {flag}")] {
        assert!(ok(&node.cli(), &line).contains("other"), "{line}");
    }
}

/// A zone whose folder is gone says so, and is not served empty.
#[test]
fn a_missing_folder_is_no_empty_zone() {
    let home = Home::new();
    let node = home.start();
    ok(&node.cli(), "zone create a");
    node.stop();
    std::fs::remove_dir_all(home.data().join("zones")).unwrap();
    let node = home.start();
    refused(&node.cli(), "ls /zone:a", "is missing");
    ok(&node.cli(), "zone destroy a --confirm a");
    assert_eq!(ok(&node.cli(), "zone list"), "");
}

#[test]
fn what_is_changed_in_a_fork_counts() {
    let home = Home::new();
    let node = home.start();
    let a = node.cli_with(&ok(&node.cli(), "zone create a --bytes 15"));
    ok(&a, "write -p /d/in/f ten-bytes.");
    ok(&a, "fork /d /fork");
    refused(&a, "write /fork/in/f other-ten.", "quota");
    ok(&node.cli(), "zone set a --files 1");
    ok(&a, "rm -r /fork/in");
}
